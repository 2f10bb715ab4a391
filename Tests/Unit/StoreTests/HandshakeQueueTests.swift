// SPDX-License-Identifier: Apache-2.0
import Testing

@testable import Store

struct HandshakeQueueTests {
    private static let millisecond: UInt64 = 1_000_000
    private var queue = HandshakeQueue<String>(now: 0)

    init() { for name in ["dead", "b", "c", "leader"] { queue.add(name) } }

    private mutating func started(at milliseconds: UInt64) -> [String] {
        var names: [String] = []
        while let name = queue.next(now: milliseconds * Self.millisecond, isUrgent: { $0 == "leader" }) {
            names.append(name)
        }
        return names
    }

    @Test mutating func `other peers wait five seconds for an election, and a silent one loses its slot`() {
        let rounds = [0, 4999, 5000, 5020].map { started(at: $0) }
        #expect(rounds == [["leader"], [], ["dead", "b"], ["c"]])
    }

    @Test(arguments: [(10, 10), (300, 2300), (4000, 9000)] as [(UInt64, UInt64)])
    mutating func `a slow handshake delays the next ones`(took: UInt64, resumed: UInt64) {
        _ = started(at: 0)
        _ = queue.noteLeader()
        queue.connected("leader", now: 0)
        queue.completed("leader", now: took * Self.millisecond)
        let rounds = [resumed - 1, resumed].map { started(at: $0) }
        #expect(rounds == [[], ["dead", "b"]])
    }
}
