// SPDX-License-Identifier: Apache-2.0

/// Links by name and by index. An update touches only its own link.
package struct LinkTable: Sendable, Equatable {
    /// Ordered by index.
    package private(set) var all: [RouteNetlink.Link]
    private var indexOfName: [String: Int32]

    package init(_ links: [RouteNetlink.Link]) {
        all = links.sorted { $0.index < $1.index }
        indexOfName = Dictionary(links.lazy.map { ($0.name, $0.index) }) { _, last in last }
    }

    package subscript(_ name: String) -> RouteNetlink.Link? { indexOfName[name].flatMap { self[$0] } }

    package subscript(_ index: Int32) -> RouteNetlink.Link? {
        get { all[place(of: index)].first }
        set {
            // The old name may belong to another link by now.
            if let name = self[index]?.name, name != newValue?.name, indexOfName[name] == index {
                indexOfName[name] = nil
            }
            all.replaceSubrange(place(of: index), with: newValue.map { [$0] } ?? [])
            if let name = newValue?.name, indexOfName[name] != index { indexOfName[name] = index }
        }
    }

    /// Empty if there is no such link.
    private func place(of index: Int32) -> Range<Int> {
        var (low, high) = (0, all.count)
        while low < high {
            let middle = (low + high) / 2
            if all[middle].index < index { low = middle + 1 } else { high = middle }
        }
        return low..<(low < all.count && all[low].index == index ? low + 1 : low)
    }
}
