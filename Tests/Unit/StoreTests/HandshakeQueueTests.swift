// SPDX-License-Identifier: Apache-2.0
import Testing

@testable import Store

struct HandshakeQueueTests {
    @Test func `voters go first, two at a time, and a silent peer loses its slot`() {
        var queue = HandshakeQueue<String>()
        for name in ["dead", "b", "c", "voter"] { queue.add(name, isUrgent: name == "voter") }
        func started(at now: UInt64) -> [String] { Array(AnyIterator { queue.next(now: now) }) }
        #expect(started(at: 0) == ["voter", "dead"])
        queue.connected("voter", now: 1)
        let later = queue.deadline ?? 0
        #expect(started(at: later) == ["b"])
        queue.ended("voter")
        #expect(started(at: later) == ["c"])
        #expect(queue.deadline == nil)
    }
}
