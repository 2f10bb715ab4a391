// SPDX-License-Identifier: Apache-2.0

extension Range<Int> {
    /// Binary search: the first index that isn't before the wanted one, or `upperBound`. Indices that are before it must all
    /// come first.
    @inlinable @inline(__always)
    public func partitionPoint(_ isBefore: (Int) -> Bool) -> Int {
        var (low, high) = (lowerBound, upperBound)
        while low < high {
            let middle = (low + high) / 2
            if isBefore(middle) { low = middle + 1 } else { high = middle }
        }
        return low
    }
}

extension Dictionary where Value == Int {
    /// Subtracts one from a key's count, and removes the key at zero.
    @inlinable
    public mutating func countDown(_ key: Key) {
        let left = self[key, default: 0] - 1
        self[key] = left > 0 ? left : nil
    }
}
