// SPDX-License-Identifier: Apache-2.0
import Store
import TestSupport
import Testing

struct AlarmBoardTests {
    @Test func `an alarm is logged when it begins and ends, not when its figures change`() {
        let log = CapturedLog()
        let board = AlarmBoard(log: log.logger("alarm"))
        board.raise(Alarm(.disk, "12 MB are left", remedy: "free some"))
        board.raise(Alarm(.disk, "7 MB are left", remedy: "free some"))
        #expect(board.all.map(\.text) == ["7 MB are left: free some"])
        board.clear(.disk)
        board.clear(.disk)
        #expect(
            log.lines == [
                "T error alarm: 12 MB are left: free some kind=disk", "T info alarm: cleared: 7 MB are left kind=disk",
            ])
    }

    @Test(arguments: [("n2", "n3"), ("192.0.2.1", "192.0.2.2"), ("2001:db8::1", "2001:db8::2")])
    func `an alarm is logged again when it names another host`(first: String, second: String) {
        let log = CapturedLog()
        let board = AlarmBoard(log: log.logger())
        for host in [first, second] { board.raise(Alarm(.leader, "no reply from \(host)", remedy: "start it")) }
        #expect(log.lines.count == 2)
    }

    @Test(arguments: [1, 100])
    func `one tenant's alarms hide no other tenant's`(others: Int) {
        let subjects = (0..<1000).map { "a/p\($0)" } + (0..<others).map { "z\($0)/p" }
        let board = AlarmBoard()
        board.set(.pool, subjects.map { Alarm(.pool, about: $0, "no member", remedy: "add one") })
        #expect(board.all.count { $0.subject.hasPrefix("z") } == others)
        #expect(board.all.count == max(AlarmBoard.mostOfKind, others + 1))
    }

    @Test func `alarms of one kind are limited, and don't displace other kinds`() {
        let board = AlarmBoard()
        board.set(.pool, (0..<1000).map { Alarm(.pool, about: "t/p\($0)", "no member", remedy: "add one") })
        board.raise(Alarm(.leader, "no leader", remedy: "start the voters"))
        #expect(board.all.count == AlarmBoard.mostOfKind + 1)
        board.set(.pool, nil)
        #expect(board.all.map(\.kind) == [.leader])
    }
}
