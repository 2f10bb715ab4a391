// SPDX-License-Identifier: Apache-2.0

/// Memory of a compiled program, which the simulation reads through plain pointers, without counting references. The pointers are
/// valid as long as the arena exists.
final class Arena {
    private var blocks: [UnsafeMutableRawPointer] = []

    /// Copies a list into the arena. Elements must be plain values: they are never deinitialized.
    func keep<Element>(_ list: [Element]) -> UnsafePointer<Element> {
        // Thousands of pools have empty lists, which are never read.
        if list.isEmpty, let any = blocks.first { return UnsafePointer(any.assumingMemoryBound(to: Element.self)) }
        let pointer = UnsafeMutablePointer<Element>.allocate(capacity: max(1, list.count))
        pointer.initialize(from: list, count: list.count)
        blocks.append(UnsafeMutableRawPointer(pointer))
        return UnsafePointer(pointer)
    }

    deinit { for block in blocks { block.deallocate() } }
}
