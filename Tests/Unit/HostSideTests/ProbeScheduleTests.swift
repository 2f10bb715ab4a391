// SPDX-License-Identifier: Apache-2.0
import HostStack
import Testing

struct ProbeScheduleTests {
    private var schedule = ProbeSchedule<Int, String>()

    /// Returns the number of probes that ran.
    @discardableResult
    private mutating func round(hasChanged: Bool = false, failing: Set<Int> = []) -> Int {
        schedule.beginRound(Array(0..<500), hasChanged: hasChanged)
        var count = 0
        while let probe = schedule.next(hasTime: true) {
            schedule.record(failing.contains(probe) ? "dropped" : nil, of: probe)
            count += 1
        }
        return count
    }

    @Test mutating func `all probes run after a change, and few otherwise`() {
        let counts = [round(), round(), round(), round(), round(hasChanged: true)]
        #expect(counts == [500, 0, 0, 8, 500])
    }

    @Test mutating func `a cause is reported once, after the same probe has failed twice`() {
        var reported: [Int] = []
        for failing: Set<Int> in [[7, 300], [7, 300], [300], [300], []] {
            round(failing: failing)
            reported.append(schedule.failures.count)
        }
        #expect(reported == [0, 1, 0, 1, 0])
    }
}
