// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Wire

/// The addresses and ports of first fragments, which later fragments lack.
///
/// A full table forgets its older half, and never refuses. The fragments of a packet arrive within milliseconds, and a node
/// can't process half a table of other packets in that time. So no tenant can displace another's fragments.
struct FirstFragments {
    private struct Key: Hashable {
        var name: FragmentName
        var zone: Tag
    }

    private var recent: [Key: ConnectionTuple] = [:]
    private var older: [Key: ConnectionTuple] = [:]
    private var recentSince: UInt64 = 0

    /// Returns whether the packet is new.
    mutating func add(_ name: FragmentName, zone: Tag, _ tuple: ConnectionTuple, now: UInt64) -> Bool {
        if recent.count >= StateLimits.fragments / 2 { rotate(now) }
        return recent.updateValue(tuple, forKey: Key(name: name, zone: zone)) != tuple
    }

    func tuple(of name: FragmentName, zone: Tag) -> ConnectionTuple? {
        let key = Key(name: name, zone: zone)
        return recent[key] ?? older[key]
    }

    mutating func expire(now: UInt64) {
        if now >= recentSince + StateLimits.fragmentNanoseconds { rotate(now) }
    }

    private mutating func rotate(_ now: UInt64) { (older, recent, recentSince) = (recent, [:], now) }
}
