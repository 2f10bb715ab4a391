// SPDX-License-Identifier: Apache-2.0

/// These take the place of the standard library's methods wherever `Wire` is imported, and give the same results. They sort
/// positions, not elements. So the compiler makes the merge sort once, where it would make it again for each type and each order,
/// and large elements are moved only once.
extension Sequence {
    @inlinable package func sorted(by areInOrder: (Element, Element) throws -> Bool) rethrows -> [Element] {
        let elements = Array(self)
        if elements.count < 2 { return elements }
        return try sortedPositions(elements.count) { try areInOrder(elements[$0], elements[$1]) }.map { elements[$0] }
    }

    @inlinable package func sorted() -> [Element] where Element: Comparable { sorted(by: <) }
}

@usableFromInline @inline(never)
package func sortedPositions(_ count: Int, _ areInOrder: (Int, Int) throws -> Bool) rethrows -> [Int] {
    var positions = Array(0..<count)
    try positions.sort(by: areInOrder)
    return positions
}
