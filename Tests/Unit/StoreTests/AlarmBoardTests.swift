// SPDX-License-Identifier: Apache-2.0
import Store
import Synchronization
import Testing

struct AlarmBoardTests {
    private final class Log: Sendable {
        let lines = Mutex<[String]>([])
    }

    @Test func `an alarm is logged when it begins and ends, not when its figures change`() {
        let log = Log()
        let board = AlarmBoard { line in log.lines.withLock { $0.append(line) } }
        board.raise(Alarm(.disk, "12 MB are left", remedy: "free some"))
        board.raise(Alarm(.disk, "7 MB are left", remedy: "free some"))
        #expect(board.all.map(\.text) == ["7 MB are left: free some"])
        board.clear(.disk)
        board.clear(.disk)
        #expect(log.lines.withLock { $0 } == ["alarm: 12 MB are left: free some", "no longer so: 7 MB are left"])
    }

    @Test func `alarms of one kind are limited, and don't displace other kinds`() {
        let board = AlarmBoard { _ in }
        board.set(.pool, (0..<1000).map { Alarm(.pool, about: "t/p\($0)", "no member", remedy: "add one") })
        board.raise(Alarm(.leader, "no leader", remedy: "start the voters"))
        #expect(board.all.count == AlarmBoard.mostOfKind + 1)
        board.set(.pool, nil)
        #expect(board.all.map(\.kind) == [.leader])
    }
}
