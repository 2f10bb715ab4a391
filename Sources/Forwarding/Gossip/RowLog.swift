// SPDX-License-Identifier: Apache-2.0

/// Log of a node's changed rows, in the order of the changes. An entry tells where the row is, but not its contents. A row that
/// changes again gets a new entry, and is always sent in its current version.
///
/// The log keeps the latest `limit` entries. Peers that miss older ones compare tables.
struct RowLog: Sendable {
    /// Handles of rows, in a ring indexed by the entry's number.
    private var handles: [UInt64] = []
    /// Whether the row is for all hosts, or only for those to which it was pushed. Same index.
    private var shared: [Bool] = []
    private let limit: Int
    /// Number of the first entry that is kept.
    private(set) var first: UInt64 = 1
    /// Number of the next entry.
    private(set) var end: UInt64 = 1

    init(limit: Int) {
        precondition(limit & (limit - 1) == 0, "a power of two")
        self.limit = limit
    }

    @inline(__always)
    private func place(_ number: UInt64) -> Int { Int(truncatingIfNeeded: number) & (limit - 1) }

    mutating func append(_ handle: UInt64, isShared: Bool) -> UInt64 {
        let number = end
        let place = place(number)
        // Grow on demand until the ring is full.
        while handles.count <= place {
            handles.append(0)
            shared.append(false)
        }
        handles[place] = handle
        shared[place] = isShared
        end += 1
        if end - first > UInt64(limit) { first = end - UInt64(limit) }
        return number
    }

    func handle(_ number: UInt64) -> UInt64? { number >= first && number < end ? handles[place(number)] : nil }
    func isShared(_ number: UInt64) -> Bool { number >= first && number < end && shared[place(number)] }
}
