// SPDX-License-Identifier: Apache-2.0

extension Dictionary {
    /// Releases the storage that a burst has left behind. A dictionary never shrinks by itself.
    @inlinable
    public mutating func trim() {
        if capacity > 1024, count < capacity / 16 {
            self = Dictionary(uniqueKeysWithValues: lazy.map { ($0.key, $0.value) })
        }
    }
}
