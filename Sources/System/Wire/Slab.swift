// SPDX-License-Identifier: Apache-2.0

/// Memory for many values of one type, at places that never move. It grows by chunks and reuses freed places.
///
/// The caller initializes a place before reading it, and deinitializes it before freeing it or the slab. Plain records need
/// neither: assign them.
@frozen
public struct Slab<Element>: ~Copyable {
    @inlinable static var chunkSize: Int { 1024 }
    @usableFromInline var chunks: [UnsafeMutablePointer<Element>] = []
    @usableFromInline var free: [Int32] = []
    @usableFromInline var used = 0
    /// The most values that ``trim()`` has seen since it last released memory.
    @usableFromInline var peak = 0
    /// Memory of the groups: chunks that share large pages.
    @usableFromInline var groups: [UnsafeMutableRawPointer] = []

    /// Number of chunks that are allocated one by one. Slabs that need more are large, so they get groups.
    @inlinable static var smallChunks: Int { 4 }
    @inlinable static var chunkBytes: Int { chunkSize * MemoryLayout<Element>.stride }
    /// Number of chunks in a group.
    @inlinable static var groupSize: Int { max(1, LargePages.size / chunkBytes) }
    /// Bytes of a group, rounded up to whole large pages.
    @inlinable static var groupBytes: Int { (groupSize * chunkBytes + LargePages.size - 1) & -LargePages.size }

    @inlinable
    public init() {}

    @inlinable
    deinit {
        for chunk in chunks.prefix(Slab.smallChunks) { chunk.deallocate() }
        for group in groups { LargePages.give(back: group, Slab.groupBytes) }
    }

    /// Allocates a place. Its contents are undefined.
    @inlinable
    public mutating func take() -> Int32 {
        if let place = free.popLast() { return place }
        if used == chunks.count * Slab.chunkSize { grow() }
        used += 1
        return Int32(used - 1)
    }

    @inlinable
    mutating func grow() {
        guard chunks.count >= Slab.smallChunks else { return chunks.append(.allocate(capacity: Slab.chunkSize)) }
        let group = LargePages.take(Slab.groupBytes)
        groups.append(group)
        for chunk in 0..<Slab.groupSize {
            let start = group + chunk * Slab.chunkBytes
            chunks.append(start.bindMemory(to: Element.self, capacity: Slab.chunkSize))
        }
    }

    /// Frees a place.
    @inlinable
    public mutating func give(back place: Int32) { free.append(place) }

    /// Releases the memory of empty chunks once half of the values are gone, and fills the lowest places first from then on.
    /// Free places may read as zeros afterwards. Call it regularly; most calls do nothing.
    public mutating func trim() {
        let live = used - free.count
        peak = max(peak, live)
        guard peak - live >= max(live, Slab.chunkSize / 4) else { return }
        peak = live
        var isFree = [Bool](repeating: false, count: used)
        for place in free { isFree[Int(place)] = true }
        for (number, group) in groups.enumerated() {
            let first = Slab.smallChunks + number * Slab.groupSize
            let empty = (first..<first + Slab.groupSize).filter {
                !isFree.dropFirst($0 * Slab.chunkSize).prefix(Slab.chunkSize).contains(false)
            }
            let isWhole = empty.count == Slab.groupSize
            LargePages.allow(isWhole || empty.isEmpty, group, Slab.groupBytes)
            if isWhole {
                LargePages.discard(group, Slab.groupBytes)
            } else {
                for chunk in empty { LargePages.discard(chunks[chunk], Slab.chunkBytes) }
            }
        }
        used = isFree.lastIndex(of: false).map { $0 + 1 } ?? 0
        free = (0..<Int32(used)).reversed().filter { isFree[Int($0)] }
    }

    @inlinable @inline(__always)
    public subscript(_ place: Int32) -> UnsafeMutablePointer<Element> {
        chunks[Int(place) / Slab.chunkSize] + Int(place) % Slab.chunkSize
    }

    /// All places in use are below this one.
    @inlinable public var end: Int32 { Int32(used) }
}
