// SPDX-License-Identifier: Apache-2.0
import Glibc

/// Zeroed memory in large pages, if the system has them. Each lookup in a big table hits another page. With small pages,
/// finding the page would cost as much as reading the entry.
@usableFromInline
enum LargePages {
    /// Bytes of a large page.
    @usableFromInline static var size: Int { 2 << 20 }

    /// Allocates `bytes`, a multiple of the page size and at least one large page, aligned to large pages. Ends the process if
    /// there is no memory.
    @usableFromInline
    static func take(_ bytes: Int) -> UnsafeMutableRawPointer {
        let room = bytes + size
        let flags = MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE
        guard let memory = mmap(nil, room, PROT_READ | PROT_WRITE, flags, -1, 0), memory != MAP_FAILED else {
            fatalError("out of memory")
        }
        // Release the rest before and after the aligned part.
        let before = -Int(bitPattern: memory) & (size - 1)
        let start = memory + before
        if before > 0 { munmap(memory, before) }
        if before < size { munmap(start + bytes, size - before) }
        madvise(start, bytes, MADV_HUGEPAGE)
        return start
    }

    /// Returns the whole pages in a range to the system. They stay mapped, and read as zeros.
    static func discard(_ start: UnsafeMutableRawPointer, _ bytes: Int) {
        let page = Int(getpagesize())
        let skipped = -Int(bitPattern: start) & (page - 1)
        if bytes - skipped >= page { madvise(start + skipped, (bytes - skipped) & -page, MADV_DONTNEED) }
    }

    /// Where large pages are allowed, the kernel fills a partly discarded one again.
    static func allow(_ isAllowed: Bool, _ start: UnsafeMutableRawPointer, _ bytes: Int) {
        madvise(start, bytes, isAllowed ? MADV_HUGEPAGE : MADV_NOHUGEPAGE)
    }

    /// Frees what ``take(_:)`` allocated.
    @usableFromInline
    static func give(back start: UnsafeMutableRawPointer, _ bytes: Int) { munmap(start, bytes) }
}
