// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Topology
import Wire

/// A NetworkPolicy.
package struct NetworkPolicy: Sendable, Equatable {
    enum Direction: String, CaseIterable { case ingress, egress }

    enum Peer: Sendable, Equatable {
        case anyone
        case pods(PodSelection)
        case networks(Set<Prefix>)
        /// Only ClusterNetworkPolicies have these two, and only for egress.
        case nodes(LabelSelector)
        case domains(Set<DomainPattern>)
    }

    enum Ports: Sendable, Equatable {
        case all
        /// An empty set stands for all ports of the protocol.
        case numbered(PublishedPort.Transport, Set<PortRange>)
        case named(PublishedPort.Transport, String)
    }

    struct Rule: Sendable, Equatable {
        var peers: [Peer]
        var ports: [Ports]
    }

    package let uid: String
    let created: String
    private(set) var target: PodSelection
    /// The directions in which it isolates.
    let directions: [Direction]
    private(set) var rules: [Direction: [Rule]] = [:]
    /// If set, the policy has no rules. If its own selector is at fault, it selects its whole namespace.
    private(set) var defect: Explanation?

    private static let maxExceptions = 1024

    package init(_ value: Value) {
        let (spec, namespace) = (value["spec"] ?? .null, ResourceName(of: value).namespace)
        (uid, created, target) = (value.uid, value.created, PodSelection(scope: .namespace(namespace)))
        let types = spec.list("policyTypes").compactMap { $0.text?.lowercased() }
        directions = Direction.allCases.filter {
            types.isEmpty ? $0 == .ingress || !spec.list("egress").isEmpty : types.contains($0.rawValue)
        }
        do throws(Explanation) {
            target.pods = try LabelSelector(spec["podSelector"] ?? .null)
            for direction in directions {
                for item in spec.list(direction.rawValue) {
                    var peers: [Peer] = []
                    for peer in item.list(direction == .ingress ? "from" : "to") {
                        peers.append(try Self.peer(peer, in: namespace))
                    }
                    rules[direction, default: []].append(
                        Rule(peers: peers.isEmpty ? [.anyone] : peers, ports: try Self.ports(item.list("ports"))))
                }
            }
        } catch { (rules, defect) = ([:], error) }
    }

    var namesPorts: Bool {
        rules.values.joined().flatMap(\.ports).contains { if case .named = $0 { true } else { false } }
    }

    private static func peer(_ value: Value, in namespace: String) throws(Explanation) -> Peer {
        // A later Kubernetes may have keys that narrow a peer.
        let keys = value.members.filter { !$0.value.isNull }.map(\.key)
        guard !keys.isEmpty, keys.allSatisfy(["ipBlock", "podSelector", "namespaceSelector"].contains) else {
            throw Explanation("a peer is neither an ipBlock nor a selector")
        }
        guard keys.contains("ipBlock"), let block = value["ipBlock"] else {
            let scope: PodSelection.Scope =
                keys.contains("namespaceSelector")
                ? .matching(try LabelSelector(value["namespaceSelector"] ?? .null)) : .namespace(namespace)
            return .pods(PodSelection(scope: scope, pods: try LabelSelector(value["podSelector"] ?? .null)))
        }
        let exceptions = block.list("except").map(\.network)
        guard let network = block["cidr"]?.network, !exceptions.contains(nil), exceptions.count <= maxExceptions else {
            throw Explanation("an ipBlock has an invalid network, or more than \(maxExceptions) exceptions")
        }
        return .networks(Set(network.subtracting(exceptions.compactMap(\.self))))
    }

    private static func ports(_ items: [Value]) throws(Explanation) -> [Ports] {
        if items.isEmpty { return [.all] }
        var (others, ranges): ([Ports], [PublishedPort.Transport: Set<PortRange>]) = ([], [:])
        for item in items {
            guard let transport = item.transport else {
                throw Explanation("a port's protocol isn't TCP, UDP or SCTP")
            }
            if let first = item["port"]?.port {
                ranges[transport, default: []].insert(PortRange(first, max(first, item["endPort"]?.port ?? first)))
            } else {
                others.append(item["port"]?.text.map { .named(transport, $0) } ?? .numbered(transport, []))
            }
        }
        return PublishedPort.Transport.allCases.compactMap { transport in
            ranges[transport].map { .numbered(transport, $0) }
        } + others
    }
}

extension Prefix {
    /// The fewest networks that cover the rest of this one.
    fileprivate func subtracting(_ holes: [Prefix]) -> [Prefix] {
        let inside = holes.filter(overlaps)
        if inside.isEmpty { return [self] }
        if inside.contains(where: { $0.length <= length }) { return [] }
        return [address, last].flatMap { InterfaceAddress($0, length: length + 1).network.subtracting(inside) }
    }
}
