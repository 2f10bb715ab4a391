// SPDX-License-Identifier: Apache-2.0
import Wire

/// An entry of a ``ProbingTable``.
package protocol ProbingSlot: BitwiseCopyable, Sendable, Equatable {
    /// Content of an unused place.
    static var free: Self { get }
    var isFree: Bool { get }
    /// Hash that gives the place where a search for the entry starts.
    var home: Int { get }
}

/// A hash table with linear probing: at most half full, no tombstones, in pages that copies share. Several entries
/// may have the same key, in no particular order.
package struct ProbingTable<Slot: ProbingSlot>: Sendable {
    private var slots = PlainPages<Slot>(repeating: .free, count: 8)
    private var mask = 7
    private(set) var count = 0

    mutating func insert(_ slot: Slot) {
        reserve(count + 1)
        store(slot)
        count += 1
    }

    private mutating func store(_ slot: Slot) {
        var at = slot.home & mask
        while !slots[at].isFree { at = (at + 1) & mask }
        slots[at] = slot
    }

    mutating func remove(_ slot: Slot) {
        var at = slot.home & mask
        while slots[at] != slot {
            if slots[at].isFree { return }
            at = (at + 1) & mask
        }
        count -= 1
        // Move entries back into the gap if their search passed it.
        var next = (at + 1) & mask
        while !slots[next].isFree {
            let home = slots[next].home & mask
            if (next - home) & mask >= (next - at) & mask {
                slots[at] = slots[next]
                at = next
            }
            next = (next + 1) & mask
        }
        slots[at] = .free
    }

    /// Makes room for `wanted` entries.
    mutating func reserve(_ wanted: Int) {
        guard wanted * 2 > slots.count else { return }
        let old = slots
        var size = slots.count
        while size < wanted * 2 { size *= 2 }
        slots = PlainPages(repeating: .free, count: size)
        mask = size - 1
        for at in 0..<old.count where !old[at].isFree { store(old[at]) }
    }
}

/// The index of a record, under a key of 64 bits.
package struct IndexSlot: ProbingSlot {
    var key: UInt64
    var value: Int32

    package static var free: Self { Self(key: 0, value: -1) }
    package var isFree: Bool { value < 0 }
    package var home: Int { Int(truncatingIfNeeded: mix(key ^ 0x9e37_79b9_7f4a_7c15, 0xe703_7ed1_a0b4_28db)) }
}

extension ProbingTable<IndexSlot> {
    /// A value of a key that meets a condition.
    @inline(__always)
    package func first(_ key: UInt64, where isMeant: (Int32) -> Bool = { _ in true }) -> Int32? {
        var at = IndexSlot(key: key, value: 0).home & mask
        while !slots[at].isFree {
            if slots[at].key == key, isMeant(slots[at].value) { return slots[at].value }
            at = (at + 1) & mask
        }
        return nil
    }

    mutating func insert(_ key: UInt64, _ value: Int32) { insert(IndexSlot(key: key, value: value)) }
    mutating func remove(_ key: UInt64, _ value: Int32) { remove(IndexSlot(key: key, value: value)) }
}

/// The location of a MAC or an address, under a hash of that and the bridge. It holds neither, so that it takes 16 bytes: callers
/// compare with the owner's port.
struct StationSlot: ProbingSlot {
    var hash: UInt32
    var vlan: UInt16
    /// The bridge port that leads there.
    var port: Int32
    /// The port whose MAC or address it is.
    var owner: Int32

    static var free: Self { Self(hash: 0, vlan: 0, port: -1, owner: -1) }
    var isFree: Bool { port < 0 }
    var home: Int { Int(hash) }
}

extension ProbingTable<StationSlot> {
    /// The next slot with a hash, in any VLAN; `nil` after the last one.
    @inline(__always)
    func next(_ hash: UInt32, _ place: inout Int) -> StationSlot? {
        while true {
            let slot = slots[place & mask]
            if slot.isFree { return nil }
            place += 1
            if slot.hash == hash { return slot }
        }
    }

    /// The next slot with a hash and VLAN; `nil` after the last one.
    ///
    /// - Parameter place: position from which to search; the hash itself at first.
    @inline(__always)
    func next(_ hash: UInt32, _ vlan: UInt16, _ place: inout Int) -> StationSlot? {
        while true {
            let slot = slots[place & mask]
            if slot.isFree { return nil }
            place += 1
            if slot.hash == hash, slot.vlan == vlan { return slot }
        }
    }
}
