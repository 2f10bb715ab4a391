// SPDX-License-Identifier: Apache-2.0
import Node
import Testing

struct HostAlarmsTests {
    private let second: UInt64 = 1_000_000_000

    @Test func `an alarm is shown for an hour after the last time, then ends once`() {
        var alarms = HostAlarms()
        #expect(
            alarms.update([("chains", "nft did it")], now: second, time: "12:00") == ["chains": "nft did it (12:00)"])
        #expect(alarms.update([], now: 3600 * second, time: "13:00") == [:])
        #expect(
            alarms.update([("chains", "nft did it")], now: 3600 * second, time: "13:00") == [
                "chains": "nft did it (13:00)"
            ])
        #expect(alarms.update([], now: 7199 * second, time: "14:00") == [:])
        #expect(alarms.update([], now: 7200 * second, time: "14:00") == ["chains": nil])
        #expect(alarms.update([], now: 7201 * second, time: "14:00") == [:])
    }

    @Test func `what fails each second is one alarm, which keeps its time`() {
        var alarms = HostAlarms()
        _ = alarms.update([("datapath", "it can't be made again")], now: 0, time: "12:00")
        for now in 1...100 {
            #expect(
                alarms.update([("datapath", "it can't be made again")], now: UInt64(now) * second, time: "12:01") == [:]
            )
        }
        // Another text is news at once, and so is another alarm.
        let changes = alarms.update(
            [("datapath", "it was made again"), ("ports", "va")], now: 101 * second, time: "12:02")
        #expect(changes == ["datapath": "it was made again (12:02)", "ports": "va (12:02)"])
    }
}
