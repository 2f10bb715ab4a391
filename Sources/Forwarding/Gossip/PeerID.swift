// SPDX-License-Identifier: Apache-2.0

/// Identifies a node in replication and membership. The value is that of the node's id in the cluster's log.
package struct PeerID: Hashable, Sendable, Comparable, CustomStringConvertible {
    package let value: UInt64

    package init(_ value: UInt64) { self.value = value }

    package static func < (a: PeerID, b: PeerID) -> Bool { a.value < b.value }

    /// Sixteen hexadecimal digits.
    package var description: String {
        let digits = String(value, radix: 16)
        return String(repeating: "0", count: 16 - digits.count) + digits
    }
}
