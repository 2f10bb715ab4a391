// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// The traffic that must pass after a proposed change.
package struct TrafficCheck: Sendable {
    package var tenant: String
    /// These must still reach each server that they reach now.
    package var observed: [ConnectionAttempt]
    /// These must arrive, and no rule may drop them, whichever route or pool member they get.
    package var wanted: [ConnectionAttempt]

    private static let maxFailures = 20

    package init(of tenant: String, observed: [ConnectionAttempt] = [], wanted: [ConnectionAttempt] = []) {
        self.tenant = tenant
        self.observed = observed
        self.wanted = wanted
    }

    /// Says what the change fails to do; empty if it is safe to apply.
    package func failures(from before: Topology, to after: Topology, viewer: String?) -> [String] {
        let addresses = Set((observed + wanted).flatMap { [$0.source, $0.destination] })
        let new = Replay(after, earlier: before, tenant: tenant, addresses: addresses, viewer: viewer)
        var found = lostMembers(from: before, to: after)
        for attempt in wanted {
            let outcome = new.send(attempt)
            if outcome.isDenied || outcome.deliveries.isEmpty { found.append(attempt.summary + outcome.obstacle) }
        }
        if !observed.isEmpty {
            let old = Replay(before, tenant: tenant, addresses: addresses, viewer: viewer)
            for attempt in observed {
                let outcome = new.send(attempt)
                if !old.send(attempt).deliveries.isSubset(of: outcome.deliveries) {
                    found.append(attempt.summary + outcome.obstacle)
                }
            }
            if old.isExhausted || new.isExhausted { return ["the traffic is too varied to replay"] }
        }
        let surplus = found.count - Self.maxFailures
        return found.prefix(Self.maxFailures) + (surplus > 0 ? ["\(surplus) more connections fail"] : [])
    }

    private func lostMembers(from before: Topology, to after: Topology) -> [String] {
        let servers = before.serversAwaitingLeases
        let (old, new) = (before.prepared(servers: servers), after.prepared(servers: servers))
        return old.pools.values(of: tenant).sorted { $0.path < $1.path }.compactMap { pool in
            let kept = Set(new.pools[pool.path]?.members.map(\.name) ?? [])
            return pool.members.first { !kept.contains($0.name) }.map {
                "pool \(pool.path) loses the member \($0.name)"
            }
        }
    }
}
