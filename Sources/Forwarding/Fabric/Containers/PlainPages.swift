// SPDX-License-Identifier: Apache-2.0

/// A list of plain records in pages. A copy that changes few records shares the other pages. Reading a record touches no
/// reference count.
struct PlainPages<Element: Sendable>: Sendable {
    static var pageSize: Int { 256 }

    // `@unchecked`: written only through `PlainPages`, and only while nothing else holds the page.
    private final class Page: @unchecked Sendable {
        let elements = UnsafeMutablePointer<Element>.allocate(capacity: PlainPages.pageSize)

        init(filledWith element: Element) {
            precondition(_isPOD(Element.self), "pages don't release their elements")
            elements.initialize(repeating: element, count: PlainPages.pageSize)
        }
        init(copying other: Page) { elements.initialize(from: other.elements, count: PlainPages.pageSize) }
        deinit { elements.deallocate() }
    }

    private var pages: [Page] = []
    /// Positions of the pages' records, so that reading a record needs no reference to its page. Valid as long as `pages`.
    private(set) nonisolated(unsafe) var bases: [UnsafeMutablePointer<Element>] = []
    private(set) var count = 0

    init() {}

    /// All pages are the same one until they are written.
    init(repeating element: Element, count: Int) {
        pages = Array(repeating: Page(filledWith: element), count: (count + Self.pageSize - 1) / Self.pageSize)
        bases = pages.map { $0.elements }
        self.count = count
    }

    @inline(__always)
    subscript(_ index: Int) -> Element {
        get { bases[index >> Self.pageSize.trailingZeroBitCount][index & (Self.pageSize - 1)] }
        set {
            let page = index / Self.pageSize
            if !isKnownUniquelyReferenced(&pages[page]) {
                pages[page] = Page(copying: pages[page])
                bases[page] = pages[page].elements
            }
            bases[page][index % Self.pageSize] = newValue
        }
    }

    mutating func append(_ element: Element) {
        if count % Self.pageSize == 0 {
            let page = Page(filledWith: element)
            pages.append(page)
            bases.append(page.elements)
        }
        count += 1
        self[count - 1] = element
    }
}
