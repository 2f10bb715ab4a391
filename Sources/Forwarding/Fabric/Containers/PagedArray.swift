// SPDX-License-Identifier: Apache-2.0

/// An array in pages. A copy that changes few elements shares the other pages. For elements that are costly to copy.
package struct PagedArray<Element: Sendable>: Sendable {
    private static var pageSize: Int { 128 }
    private var pages: [[Element]] = []
    package private(set) var count = 0

    package subscript(_ index: Int) -> Element {
        get { pages[index / Self.pageSize][index % Self.pageSize] }
        set { pages[index / Self.pageSize][index % Self.pageSize] = newValue }
    }

    mutating func append(_ element: Element) {
        if count % Self.pageSize == 0 { pages.append([]) }
        pages[count / Self.pageSize].append(element)
        count += 1
    }
}
