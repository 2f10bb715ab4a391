// SPDX-License-Identifier: Apache-2.0
import Testing
import Wire

struct SlabTests {
    @Test func `trimming keeps the live values, releases empty chunks, and reuses the lowest places`() {
        var slab = Slab<InlineArray<16, Int>>()
        for number in 1...50_000 { slab[slab.take()].initialize(to: .init(repeating: number)) }
        slab.trim()
        let kept: [Int32] = [0, 10_239, 20_480, 30_000]
        for place in 0..<50_000 as Range<Int32> where !kept.contains(place) { slab.give(back: place) }
        slab.trim()
        let values = (kept + [15_000]).map { slab[$0].pointee[15] }
        let places = [slab.end, slab.take(), slab.take()]
        #expect(values == [1, 10_240, 20_481, 30_001, 0])
        #expect(places == [30_001, 1, 2])
    }
}
