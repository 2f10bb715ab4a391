// SPDX-License-Identifier: Apache-2.0
import Testing

@testable import Store

@Suite struct RoundSizeTests {
    private func size(afterRound count: Int, waiting: Int) -> RoundSize {
        var size = RoundSize()
        size.began(with: count)
        size.ended(waiting: waiting)
        return size
    }

    @Test func `a few clients never wait for each other`() {
        #expect(size(afterRound: 1, waiting: 0).wanted == 0)
        #expect(size(afterRound: 3, waiting: 4).wanted == 0)
    }

    @Test func `a round waits for half of a crowd, also when fewer show for a while`() {
        var size = size(afterRound: 20, waiting: 44)
        #expect(size.wanted == 32)
        size.began(with: 44)
        size.ended(waiting: 0)
        #expect(size.wanted == 32)
    }

    @Test func `clients of the last round that come again are not counted twice`() {
        var size = size(afterRound: 10, waiting: 0)
        size.ended(waiting: 10)
        #expect(size.wanted == 5)
    }

    @Test(arguments: [0, 1]) func `after one round that waited in vain the crowd is forgotten`(left: Int) {
        var size = size(afterRound: 32, waiting: 32)
        size.began(with: left)
        size.ended(waiting: 0)
        #expect(size.wanted == 0)
    }
}
