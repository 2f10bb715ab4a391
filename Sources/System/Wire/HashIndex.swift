// SPDX-License-Identifier: Apache-2.0
import Glibc

/// A hash table with 64-bit keys and values: open addressing, at most half full, no tombstones. It doesn't hash its keys: they
/// must be well-mixed already. That makes it several times faster than a dictionary. Keys 0 and 1 are the same key.
@frozen
public struct HashIndex: ~Copyable {
    @frozen @usableFromInline
    struct Slot {
        /// 0: free.
        @usableFromInline var key: UInt64
        @usableFromInline var value: UInt64
    }

    @usableFromInline var slots: UnsafeMutablePointer<Slot>
    @usableFromInline var mask: Int
    public private(set) var count = 0

    public init() {
        slots = HashIndex.zeroed(16)
        mask = 15
    }

    deinit { HashIndex.release(slots, mask + 1) }

    private static func zeroed(_ count: Int) -> UnsafeMutablePointer<Slot> {
        let size = count * MemoryLayout<Slot>.stride
        if size >= LargePages.size { return LargePages.take(size).bindMemory(to: Slot.self, capacity: count) }
        guard let memory = calloc(1, size) else { fatalError("out of memory") }
        return memory.bindMemory(to: Slot.self, capacity: count)
    }

    private static func release(_ slots: UnsafeMutablePointer<Slot>, _ count: Int) {
        let size = count * MemoryLayout<Slot>.stride
        if size >= LargePages.size { LargePages.give(back: slots, size) } else { free(slots) }
    }

    @inlinable @inline(__always)
    func position(_ key: UInt64) -> Int {
        var at = Int(truncatingIfNeeded: key) & mask
        while slots[at].key != 0, slots[at].key != key { at = (at + 1) & mask }
        return at
    }

    /// The value of a key; setting `nil` removes it.
    public subscript(_ key: UInt64) -> UInt64? {
        @inlinable get {
            let slot = slots[position(key == 0 ? 1 : key)]
            return slot.key == 0 ? nil : slot.value
        }
        set {
            let key = key == 0 ? 1 : key
            let at = position(key)
            if let newValue {
                if slots[at].key == 0 {
                    count += 1
                    slots[at].key = key
                    slots[at].value = newValue
                    if count * 2 > mask { resize(to: (mask + 1) * 2) }
                } else {
                    slots[at].value = newValue
                }
            } else if slots[at].key != 0 {
                count -= 1
                removeSlot(at: at)
            }
        }
    }

    /// Adds to the value of a key and returns the sum, which is at least 0. A missing key counts as 0; a key that reaches 0 is
    /// removed.
    @discardableResult
    public mutating func add(_ change: Int, to key: UInt64) -> UInt64 {
        let key = key == 0 ? 1 : key
        let at = position(key)
        if slots[at].key == 0 {
            guard change > 0 else { return 0 }
            self[key] = UInt64(change)
            return UInt64(change)
        }
        let value = UInt64(max(0, Int(slots[at].value) + change))
        slots[at].value = value
        if value == 0 {
            count -= 1
            removeSlot(at: at)
        }
        return value
    }

    /// Frees a slot and moves later entries of the same probe sequence back, so that lookups still find them.
    private mutating func removeSlot(at position: Int) {
        var hole = position
        var at = (hole + 1) & mask
        while slots[at].key != 0 {
            let home = Int(truncatingIfNeeded: slots[at].key) & mask
            // An entry may fill the hole unless its home slot lies between the hole and the entry.
            if (at &- home) & mask >= (at &- hole) & mask {
                slots[hole] = slots[at]
                hole = at
            }
            at = (at + 1) & mask
        }
        slots[hole].key = 0
        if mask > 4096, count * 32 < mask { resize(to: (mask + 1) / 8) }
    }

    private mutating func resize(to capacity: Int) {
        let old = slots
        let oldCount = mask + 1
        mask = capacity - 1
        slots = HashIndex.zeroed(capacity)
        for index in 0..<oldCount where old[index].key != 0 { slots[position(old[index].key)] = old[index] }
        HashIndex.release(old, oldCount)
    }

    /// Calls `body` for every value, in no particular order.
    public func forEachValue(_ body: (UInt64) -> Void) {
        for index in 0...mask where slots[index].key != 0 { body(slots[index].value) }
    }
}
