// SPDX-License-Identifier: Apache-2.0
import Consensus
import Fields
import Store
import Topology

/// The ConfigMap by which pods find their cluster. The pod that creates it bootstraps the cluster, and the leader updates it.
struct ClusterInfo: Sendable, Equatable {
    static let name = "selvage-cluster"
    private static let mostRemoved = 1000

    var resourceVersion: String?
    var cluster: String
    /// The fingerprint of the CA.
    var authority = ""
    /// The voters' API addresses.
    var addresses: [String] = []
    /// IDs of removed members. One that was down during its removal learns of it here.
    var removed: [String] = []
    /// Hosts that have or had a Node. Others were added by an operator, and are never removed automatically.
    var hosts: [String] = []
    /// The Nodes that vote or soon will. With `restrictWorkers`, the admission policy lets only these write.
    var voters: [String] = []
    /// Since when all members support a newer format than the cluster writes, in seconds of the Unix epoch.
    var upgradableSince: Int64?

    init(cluster: String) { self.cluster = cluster }

    init(_ configMap: Value) {
        func text(_ key: String) -> String { configMap["data"]?[key]?.text ?? "" }
        func list(_ key: String) -> [String] { text(key).split(separator: " ").map(String.init) }
        resourceVersion = configMap["metadata"]?["resourceVersion"]?.text
        (cluster, authority) = (text("cluster"), text("authority"))
        (addresses, removed, hosts) = (list("addresses"), list("removed"), list("hosts"))
        voters = list("voters")
        upgradableSince = Int64(text("upgradableSince"))
    }

    var configMap: Value {
        func list(_ items: [String]) -> Value { .string(items.joined(separator: " ")) }
        return [
            "metadata": ["name": .string(Self.name), "resourceVersion": .string(resourceVersion ?? "")],
            "data": [
                "cluster": .string(cluster), "authority": .string(authority), "addresses": list(addresses),
                "removed": list(removed), "hosts": list(hosts), "voters": list(voters),
                "upgradableSince": .string(upgradableSince?.description ?? ""),
            ],
        ]
    }

    mutating func update(from state: ClusterState, nodes: [String], now: Int64) {
        authority = state.activeAuthority?.fingerprint ?? authority
        addresses = state.nodes.values.filter { $0.role == .voter }.map(\.apiAddress).sorted()
        removed = state.removed.values.sorted { ($0.at, $0.id) < ($1.at, $1.id) }.suffix(Self.mostRemoved).map(
            \.id.description)
        hosts = Set(hosts + nodes).filter { state.topology.hosts[$0] != nil }.sorted()
        let isUpgradable =
            state.format < Transaction.format && state.nodes(without: Transaction.format).isEmpty
            && Set(state.nodes.values.map(\.version)).count == 1
        upgradableSince = isUpgradable ? min(upgradableSince ?? now, now) : nil
    }
}
