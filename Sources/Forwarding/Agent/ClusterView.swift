// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Facts about the cluster's nodes that the topology doesn't have, and that the host's boundary depends on.
package struct ClusterView: Sendable, Equatable {
    /// This node's addresses for other nodes.
    package var own: Set<IPAddress> = []
    /// Addresses of the other nodes, and of the routers of a routed underlay.
    package var peers: Set<IPAddress> = []
    /// Hosts whose node was removed from the cluster.
    package var removed: Set<String> = []
    /// The address that the packets of a host behind NAT arrive from, by host.
    package var translated: [String: IPv4Address] = [:]

    package init() {}

    /// The sources whose clear tunnel packets count at `host`.
    package func tunnelSources(at host: String, in topology: Topology) -> Set<IPv4Address> {
        // A node's connections may come by the network that encryption distrusts.
        let trustsNAT = !topology.zones.values.contains { $0.step == .on }
        var sources: Set<IPv4Address> = []
        for other in topology.hosts.values where other.name != host && !removed.contains(other.name) {
            let clear = other.tunnelAddresses.filter { topology.zones[$0.key]?.step != .on }
            if clear.isEmpty { continue }
            sources.formUnion(clear.values.compactMap(\.v4))
            if trustsNAT, let address = translated[other.name] { sources.insert(address) }
        }
        return sources
    }

    /// The addresses that `host` must keep, and those that it must reach.
    func lifelines(of host: String, in topology: Topology) -> (own: Set<IPAddress>, peers: Set<IPAddress>) {
        let others = topology.hosts.values.filter { $0.name != host }.flatMap(\.tunnelAddresses.values)
        return (own.union((topology.hosts[host]?.tunnelAddresses ?? [:]).values), peers.union(others))
    }
}
