// SPDX-License-Identifier: Apache-2.0
import Wire

/// The outer sources whose tunnel packets count: a hash table of addresses with open addressing, which is at most a quarter full.
package struct SourceCheck: Sendable {
    /// Addresses in host order; 0 marks a free slot. Empty if all sources count.
    private var slots: [UInt32] = []
    /// 32 less the bits of a slot's number.
    private var shift: UInt32 = 0

    /// - Parameter sources: `nil` admits all.
    package init(_ sources: Set<IPv4Address>?) {
        guard let sources else { return }
        let bits = max(2, Int.bitWidth - (4 * sources.count).leadingZeroBitCount)
        shift = UInt32(32 - bits)
        slots = [UInt32](repeating: 0, count: 1 << bits)
        for source in sources { slots[slot(for: source.bits)] = source.bits }
    }

    @inline(__always)
    package func admits(_ source: UInt32) -> Bool { slots.isEmpty || slots[slot(for: source)] != 0 }

    /// The slot that has an address, or the free one where it belongs.
    @inline(__always)
    private func slot(for source: UInt32) -> Int {
        var slot = Int((source &* 0x9e37_79b1) &>> shift)
        while slots[slot] != source, slots[slot] != 0 { slot = (slot &+ 1) & (slots.count &- 1) }
        return slot
    }
}
