// SPDX-License-Identifier: Apache-2.0
import Wire

/// Maps 64-bit keys to small numbers: open addressing, at most half full, no tombstones, one flat array that is copied as a
/// block. A key may have several values, in no particular order.
package struct IndexTable: Sendable {
    private struct Slot {
        var key: UInt64
        /// -1: the slot is free.
        var value: Int32
    }
    private var slots: [Slot] = Array(repeating: Slot(key: 0, value: -1), count: 8)
    private var mask = 7
    package private(set) var count = 0

    @inline(__always)
    private static func hash(_ key: UInt64) -> Int {
        Int(truncatingIfNeeded: mix(key ^ 0x9e37_79b9_7f4a_7c15, 0xe703_7ed1_a0b4_28db))
    }

    /// A value of a key.
    @inline(__always)
    package func first(_ key: UInt64) -> Int32? {
        var at = Self.hash(key) & mask
        while slots[at].value >= 0 {
            if slots[at].key == key { return slots[at].value }
            at = (at + 1) & mask
        }
        return nil
    }

    /// A value of a key that meets a condition.
    package func first(_ key: UInt64, where isMeant: (Int32) -> Bool) -> Int32? {
        var at = Self.hash(key) & mask
        while slots[at].value >= 0 {
            if slots[at].key == key, isMeant(slots[at].value) { return slots[at].value }
            at = (at + 1) & mask
        }
        return nil
    }

    mutating func insert(_ key: UInt64, _ value: Int32) {
        reserve(count + 1)
        var at = Self.hash(key) & mask
        while slots[at].value >= 0 { at = (at + 1) & mask }
        slots[at] = Slot(key: key, value: value)
        count += 1
    }

    mutating func remove(_ key: UInt64, _ value: Int32) {
        var at = Self.hash(key) & mask
        while slots[at].value >= 0 {
            if slots[at].key == key, slots[at].value == value { break }
            at = (at + 1) & mask
        }
        guard slots[at].value >= 0 else { return }
        count -= 1
        // Move entries back into the gap if their search passed it.
        var next = (at + 1) & mask
        while slots[next].value >= 0 {
            let home = Self.hash(slots[next].key) & mask
            if (next - home) & mask >= (next - at) & mask {
                slots[at] = slots[next]
                at = next
            }
            next = (next + 1) & mask
        }
        slots[at].value = -1
    }

    /// Makes room for `wanted` entries.
    mutating func reserve(_ wanted: Int) {
        guard wanted * 2 > slots.count else { return }
        let old = slots
        var size = slots.count
        while size < wanted * 2 { size *= 2 }
        slots = Array(repeating: Slot(key: 0, value: -1), count: size)
        mask = size - 1
        for slot in old where slot.value >= 0 {
            var at = Self.hash(slot.key) & mask
            while slots[at].value >= 0 { at = (at + 1) & mask }
            slots[at] = slot
        }
    }
}

/// Locations of MACs or addresses, found by a hash of bridge and MAC or address. Slots hold no names, so that they take 16 bytes.
/// Callers compare the name with that of the owner's port.
struct StationTable: Sendable {
    struct Slot {
        var hash: UInt32
        var vlan: UInt16
        /// The bridge port that leads there; -1: the slot is free.
        var port: Int32
        /// The port whose MAC or address it is.
        var owner: Int32
    }
    private var slots: [Slot] = Array(repeating: free, count: 8)
    private var mask = 7
    private(set) var count = 0
    private static let free = Slot(hash: 0, vlan: 0, port: -1, owner: -1)

    /// The next slot with a hash and VLAN; `nil` after the last one.
    ///
    /// - Parameter place: position from which to search; the hash itself at first.
    @inline(__always)
    func next(_ hash: UInt32, _ vlan: UInt16, _ place: inout Int) -> Slot? {
        while true {
            let slot = slots[place & mask]
            if slot.port < 0 { return nil }
            place += 1
            if slot.hash == hash, slot.vlan == vlan { return slot }
        }
    }

    mutating func insert(_ slot: Slot) {
        reserve(count + 1)
        var at = Int(slot.hash) & mask
        while slots[at].port >= 0 { at = (at + 1) & mask }
        slots[at] = slot
        count += 1
    }

    mutating func remove(_ hash: UInt32, _ vlan: UInt16, where isMeant: (Slot) -> Bool) {
        var at = Int(hash) & mask
        while slots[at].port >= 0 {
            if slots[at].hash == hash, slots[at].vlan == vlan, isMeant(slots[at]) { break }
            at = (at + 1) & mask
        }
        guard slots[at].port >= 0 else { return }
        count -= 1
        // Move entries back into the gap if their search passed it.
        var next = (at + 1) & mask
        while slots[next].port >= 0 {
            let home = Int(slots[next].hash) & mask
            if (next - home) & mask >= (next - at) & mask {
                slots[at] = slots[next]
                at = next
            }
            next = (next + 1) & mask
        }
        slots[at] = StationTable.free
    }

    /// Makes room for `wanted` entries.
    mutating func reserve(_ wanted: Int) {
        guard wanted * 2 > slots.count else { return }
        let old = slots
        var size = slots.count
        while size < wanted * 2 { size *= 2 }
        slots = Array(repeating: StationTable.free, count: size)
        mask = size - 1
        for slot in old where slot.port >= 0 {
            var at = Int(slot.hash) & mask
            while slots[at].port >= 0 { at = (at + 1) & mask }
            slots[at] = slot
        }
    }
}
