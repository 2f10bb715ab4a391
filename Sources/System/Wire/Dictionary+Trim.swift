// SPDX-License-Identifier: Apache-2.0

extension Dictionary {
    /// Releases the storage that a burst has left behind. A dictionary never shrinks by itself.
    ///
    /// - Parameter smallCapacity: up to this capacity, the storage isn't worth releasing.
    @inlinable
    public mutating func trim(above smallCapacity: Int = 1024) {
        if capacity > smallCapacity, count < capacity / 16 {
            self = Dictionary(uniqueKeysWithValues: lazy.map { ($0.key, $0.value) })
        }
    }
}
