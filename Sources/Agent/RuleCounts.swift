// SPDX-License-Identifier: Apache-2.0
import Fabric

/// Packets and bytes by rule. Flows whose packets match the same rules share one entry. Counters of the datapath's
/// flows are added when they are read, packets that caused an upcall at once.
struct RuleCounts {
    /// Maximum number of entries. Packets that match other combinations of rules aren't counted.
    private static let limit = 65_536

    /// A combination of rules that packets match, and the packets that matched it.
    private struct MatchedRules {
        var rules: [RuleName]
        var packets: UInt64 = 0
        var bytes: UInt64 = 0
    }
    private var entries: [MatchedRules] = []
    /// Places in `entries` by rules, as the current fabric numbers these.
    private var places: [[RuleReference]: Int32] = [:]

    /// Forgets the numbers of rules, because a new fabric changes them.
    mutating func forgetPlaces() { places.removeAll(keepingCapacity: true) }

    /// The place of the entry for these rules; -1: there are none, or no room.
    mutating func place(of rules: [RuleReference], _ fabric: Fabric) -> Int32 {
        if rules.isEmpty { return -1 }
        if let known = places[rules] { return known }
        guard entries.count < RuleCounts.limit else { return -1 }
        let place = Int32(entries.count)
        entries.append(MatchedRules(rules: rules.compactMap(fabric.name)))
        places[rules] = place
        return place
    }

    /// - Parameter place: from ``place(of:_:)``.
    mutating func count(_ place: Int32, packets: UInt64, bytes: UInt64) {
        guard place >= 0 else { return }
        entries[Int(place)].packets &+= packets
        entries[Int(place)].bytes &+= bytes
    }

    var sums: [RuleName: (packets: UInt64, bytes: UInt64)] {
        var sums: [RuleName: (packets: UInt64, bytes: UInt64)] = [:]
        for entry in entries {
            for rule in entry.rules {
                let before = sums[rule] ?? (0, 0)
                sums[rule] = (before.packets &+ entry.packets, before.bytes &+ entry.bytes)
            }
        }
        return sums
    }
}

/// Packets and bytes that a rule matched on this host.
package struct RuleReport: Sendable {
    package var name: RuleName
    package var packets: UInt64
    package var bytes: UInt64
}
