// SPDX-License-Identifier: Apache-2.0
import Fabric
import Topology
import Wire

/// A resource of another program that a tenant has objects for, such as `service:default/web`. See ``Ownership/origin``.
package struct OriginName: Hashable, Sendable, CustomStringConvertible {
    /// `nil` in a name that a user typed without one.
    package var tenant: String?
    package var origin: String

    /// The kinds that kubectl abbreviates or writes with a slash. Other kinds work as `KIND:NAME`.
    private static let kinds: [Substring: String] = [
        "pod": "pod", "po": "pod", "service": "service", "svc": "service", "namespace": "namespace", "ns": "namespace",
        "networkpolicy": "networkpolicy", "netpol": "networkpolicy", "node": "node",
        "clusternetworkpolicy": "clusternetworkpolicy", "cnp": "clusternetworkpolicy",
    ]
    package static let namespacedKinds = ["pod", "service", "networkpolicy"]

    /// All readings of `KIND:NAME`, `KIND/NAME` or `NAMESPACE/NAME`, each with or without `TENANT/` in front.
    ///
    /// - Parameter implied: the kinds that a name without one may have.
    package static func readings(of text: String, implying implied: [String] = namespacedKinds) -> [OriginName] {
        func origins(_ text: Substring) -> [String] {
            guard let place = text.firstIndex(where: { $0 == ":" || $0 == "/" }) else { return [] }
            let (first, rest) = (text[..<place], text[place...].dropFirst())
            let isInDefault = !rest.contains("/") && kinds[first].map(namespacedKinds.contains) == true
            let name = isInDefault ? "default/\(rest)" : rest
            if text[place] == ":" { return ["\(kinds[first] ?? String(first)):\(name)"] }
            return (kinds[first].map { ["\($0):\(name)"] } ?? []) + implied.map { "\($0):\(text)" }
        }
        let tenant = text.prefix { $0 != "/" }
        return origins(text[...]).map { OriginName(origin: $0) }
            + origins(text.dropFirst(tenant.count + 1)).map { OriginName(tenant: String(tenant), origin: $0) }
    }

    /// The origin of the namespace that a resource is in.
    package static func namespace(of origin: String) -> String? {
        guard let colon = origin.firstIndex(of: ":"), let slash = origin[colon...].firstIndex(of: "/") else {
            return nil
        }
        return "namespace" + origin[colon..<slash]
    }

    /// Whether an origin is this resource, or is in this namespace.
    package func covers(_ other: String?) -> Bool {
        other == origin || origin.hasPrefix("namespace:") && other.flatMap(Self.namespace) == origin
    }

    package var description: String { tenant.map { "\($0)/\(origin)" } ?? origin }
}

extension Chain {
    private var namespace: Substring? {
        ownership.origin.flatMap { $0.hasPrefix("namespace:") ? $0.dropFirst("namespace:".count) : nil }
    }

    /// Whether it has the rules of one tier of ClusterNetworkPolicies. Each rule's description is its policy's name.
    package var isPolicyTier: Bool { ownership.origin?.hasPrefix("tier:") == true }

    /// A rule's ID for reports. In a tier, it is the name of the policy's rule, without the suffix that makes it unique.
    package func displayName(ofRule id: String) -> String { isPolicyTier ? String(id.prefix { $0 != "_" }) : id }

    /// Policies with the port groups of their pods. A namespace's chain ends with a drop rule for each policy, which has the
    /// policy's name.
    package var isolatingPolicies: [(origin: String, group: String)] {
        if isPolicyTier {
            return rules.compactMap { rule in
                let subject =
                    path.name.hasSuffix("ingress") ? rule.condition.outPortGroup : rule.condition.ingressPortGroup
                guard let policy = rule.comment, let subject else { return nil }
                return ("clusternetworkpolicy:\(policy)", subject.value)
            }
        }
        guard let namespace else { return [] }
        return rules.compactMap { rule in
            guard rule.action == .drop, let group = rule.condition.outPortGroup ?? rule.condition.ingressPortGroup
            else { return nil }
            return ("networkpolicy:\(namespace)/\(rule.id)", group.value)
        }
    }

    /// The policies that decided about a packet which matched a rule.
    ///
    /// - Parameter port: where the packet was dropped, if it was.
    package func policies(behind id: String, droppedAt port: Port?) -> [String] {
        guard let origin = ownership.origin else { return [] }
        if isPolicyTier { return rules.first { $0.id == id }?.comment.map { ["clusternetworkpolicy:\($0)"] } ?? [] }
        if namespace == nil { return [origin] }
        guard let port, rules.last(where: { $0.id == id })?.action == .drop else { return [] }
        return isolatingPolicies.filter { port.groups.contains($0.group) }.map(\.origin)
    }
}

extension Topology {
    /// The resources that a name may mean, in order.
    ///
    /// - Parameter tenant: the only one whose names count.
    package func origins(named text: String, of tenant: String?, implying kinds: [String] = OriginName.namespacedKinds)
        -> [OriginName]
    {
        let readings = OriginName.readings(of: text, implying: kinds)
        if readings.isEmpty { return [] }
        var found: Set<OriginName> = []
        func note(_ origin: String?, _ owner: String) {
            guard origin != nil, tenant ?? owner == owner else { return }
            for name in readings where name.tenant ?? owner == owner && name.covers(origin) {
                found.insert(OriginName(tenant: owner, origin: name.origin))
            }
        }
        for port in ports.values { note(port.ownership.origin, port.path.device.tenant) }
        for vip in vips.values { note(vip.ownership.origin, vip.path.tenant) }
        for group in portGroups.values { note(group.ownership.origin, group.path.tenant) }
        for chain in chains.values {
            note(chain.ownership.origin, chain.path.tenant)
            for policy in chain.isolatingPolicies { note(policy.origin, chain.path.tenant) }
        }
        return found.sorted { $0.description < $1.description }
    }

    /// The chain of a rule, if it has an origin.
    package func generatedChain(of rule: RuleName) -> Chain? {
        rule.listName.kind == .chain
            ? chains[rule.listName.path].flatMap { $0.ownership.origin == nil ? nil : $0 } : nil
    }

    /// A resource's VIP objects, in order.
    package func vips(of name: OriginName) -> [VIP] {
        vips.values(of: name.tenant ?? "").filter { $0.ownership.origin == name.origin }.sorted { $0.path < $1.path }
    }

    /// The port of a pod or node, the pods of a namespace, the endpoints of a Service, or the pods that a policy selects.
    package func workloads(of name: OriginName) -> [Port] {
        let servers = Set(vips(of: name).flatMap(servers).map(\.address))
        let groups = chains.values(of: name.tenant ?? "").flatMap(\.isolatingPolicies).filter {
            $0.origin == name.origin
        }.map(\.group)
        return devices(of: name.tenant).flatMap { ports.ports(of: $0) }.filter { port in
            name.covers(port.ownership.origin) || port.addresses.contains { servers.contains($0.address) }
                || groups.contains(where: port.groups.contains)
        }
    }

    /// The members of a VIP's pools.
    package func servers(of vip: VIP) -> [PoolMember] { vip.poolPaths.sorted().flatMap { pools[$0]?.members ?? [] } }

    package func party(of name: OriginName) -> Party {
        let own = workloads(of: name)
        if own.count == 1, own[0].ownership.origin == name.origin { return .port(own[0].path) }
        return .group(DevicePath(tenant: name.tenant ?? "", name: name.origin))
    }
}

extension Party {
    /// The resource of a group that ``Topology/party(of:)`` made. No security group has a colon in its name.
    var origin: OriginName? {
        guard case .group(let path) = self, path.name.utf8.contains(UInt8(ascii: ":")) else { return nil }
        return OriginName(tenant: path.tenant, origin: path.name)
    }
}
