// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology
import Wire

/// An entry of a tenant's `egressIPs` in a manifest: a group leaves from an address of a LAN, by any of some hosts.
///
/// It is short for a route, a second router, a chain and a bridge. The second router keeps other workloads from reaching the LAN
/// without SNAT, and the chain keeps the LAN from routing into the tenant.
package struct EgressIP: Record {
    private var group: String?
    private var router: String?
    private var addresses: [InterfaceAddress] = []
    private var gateways: [IPAddress] = []
    private var nic: String?
    private var hosts: Set<String> = []
    private var bridge: String?

    package static let section = "egressIPs"
    package static let blank = EgressIP()
    package static let fields: [Field] = [
        Field("group", \.group, .optional(.name), "Port group or security group whose members use the address")
            .usually("the entry's name"),
        Field(
            "address", \.addresses, .list(.interfaceAddress).nonEmpty,
            "Free address on the LAN, with the LAN's prefix length; one for each address family"
        ).required(),
        Field("via", \.gateways, .list(.address).nonEmpty, "The LAN's gateway; one for each address family").required(),
        Field("nic", \.nic, .optional(.name), "The hosts' NIC on the LAN").needs("hosts"),
        Field("hosts", \.hosts, .set(.name).nonEmpty, "Hosts on the LAN. One is active, and the others stand by")
            .needs("nic"),
        Field("bridge", \.bridge, .optional(.name), "Existing bridge on the LAN, instead of `nic` and `hosts`")
            .excludes("nic"),
        Field("router", \.router, .optional(.name), "Router of the group's workloads").usually(
            "the tenant's only router, or its only one with `outside`"),
    ]

    /// The objects that a tenant's entries stand for.
    package struct Expansion {
        /// Sections of the tenant, with new objects only.
        package var sections: Value = ["bridges": [:], "chains": [:], "routers": [:]]
        /// The routes to add to existing routers, by router name.
        package var routes: [String: [Route]] = [:]
    }

    private static let prefix = "egress-"
    /// The links between the two routers are /30 networks in 198.18.0.0/16, which is reserved for benchmarks (RFC 2544).
    private static let linkCount = 1 << 14

    package func finish(_ given: Value, _ scope: Scope) throws(Mistake) {
        if nic == nil, bridge == nil { throw Mistake("doesn't say where the LAN is", "add nic and hosts, or bridge") }
        guard Set(addresses.map(\.address.family)).count == addresses.count, gateways.count == addresses.count else {
            throw Mistake("needs one address and one via for each address family", "add or remove some", at: "address")
        }
        for address in addresses where gateway(for: address) == nil {
            throw Mistake(
                "has no via in the network of \(address)", "write the LAN's prefix length and its gateway", at: "via")
        }
    }

    private func gateway(for address: InterfaceAddress) -> IPAddress? {
        gateways.first { address.network.contains($0) && $0 != address.address }
    }

    /// - Parameter topology: has the tenant's other objects, including their links.
    package static func expand(_ section: Value?, of tenant: String, in topology: Topology, _ reading: Reading)
        -> Expansion
    {
        var expansion = Expansion()
        var links: Set<Int> = []
        let entries = reading.members(section, "\(tenant) \(Self.section)").sorted { $0.key < $1.key }
        for member in entries.prefix(Outside.mostEntries) where reading.name(member.key, member.name, "egress IP") {
            var entry = EgressIP()
            let scope = Scope(reading, "egress IP \(tenant)/\(member.key)", path: "\(tenant)/\(member.key)")
            guard entry.read(member.value, scope) else { continue }
            // A link's addresses follow from the entry's name, so that they stay when other entries come and go.
            var link = Int(stableHash(member.key) % UInt64(linkCount))
            while !links.insert(link).inserted { link = (link + 1) % linkCount }
            do { try entry.add(named: member.key, link: link, of: tenant, in: topology, to: &expansion) } catch {
                scope.report(error, in: member.value)
            }
        }
        if entries.count > Outside.mostEntries {
            reading.mistake(section, tenant, "has more than \(Outside.mostEntries) egress IPs", "remove some")
        }
        return expansion
    }

    private func add(
        named name: String, link: Int, of tenant: String, in topology: Topology, to expansion: inout Expansion
    ) throws(Mistake) {
        let inner = try innerRouter(of: tenant, in: topology)
        let (exit, group) = (Self.prefix + name, group ?? name)
        let groupPath = DevicePath(tenant: tenant, name: group)
        guard topology.portGroups[groupPath] != nil || topology.securityGroups[groupPath] != nil else {
            throw Mistake("group \(group) does not exist", "add it to portGroups or securityGroups, or set group")
        }
        // Other routers of the tenant may have subnets too.
        let subnets =
            topology.subnets(behind: inner.path)
            + inner.routes.filter { ![.blackhole, .reject].contains($0.nextHop) && $0.destination.length > 0 }
            .map(\.destination)
        var (near, far, routes): ([Value], [Value], [Value]) = ([], [], [])
        for address in addresses {
            let family = address.address.family
            let network =
                family == .ipv4
                ? IPAddress(IPv4Address(bits: 0xc612_0000 | UInt32(link) << 2))
                : IPAddress(high: 0xfdc0_5e1f_a9e0_0002, low: UInt64(link) << 2, family: .ipv6)
            let (innerEnd, exitEnd) = (network.advanced(by: 1), network.advanced(by: 2))
            near.append(.text(InterfaceAddress(exitEnd, length: family.width - 2)))
            far.append(.text(InterfaceAddress(innerEnd, length: family.width - 2)))
            routes += gateway(for: address).map { [["to": "default", "via": .text($0)]] } ?? []
            routes += Set(subnets.filter { $0.family == family }).sorted().map {
                ["to": .text($0), "via": .text(innerEnd)]
            }
            var route = Route(destination: .all(family), nextHop: .gateway(exitEnd, port: nil))
            route.group = group
            expansion.routes[inner.path.name, default: []].append(route)
        }
        let lanPort = Value.string("\(exit)/lan")
        expansion.sections["chains"]?[exit] = [
            ["id": "from-lan", "inPort": lanPort, "state": ["new", "invalid"], "action": "drop"],
            ["id": "track", "state": "new", "action": "accept"],
        ]
        let lan = try lanBridge(&expansion)
        expansion.sections["routers"]?[exit] = [
            "inbound": .string(exit), "routes": .array(routes),
            "nat": [["id": "egress", "outPort": lanPort, "action": "masquerade"]],
            "links": [
                ["bridge": .string(lan), "name": "lan", "address": .array(addresses.map(Value.text))],
                ["router": .string(inner.path.name), "address": .array(near), "peer": .array(far)],
            ],
        ]
    }

    private func innerRouter(of tenant: String, in topology: Topology) throws(Mistake) -> Router {
        let all = topology.routers.values.filter { $0.path.tenant == tenant && !$0.path.name.hasPrefix(Self.prefix) }
        let candidates =
            router.map { name in all.filter { $0.path.name == name } }
            ?? (all.count == 1 ? all : all.filter { $0.outside == .hosts })
        guard candidates.count == 1 else {
            let names = all.map(\.path.name).sorted()
            throw Mistake(
                router.map { "router \($0) does not exist" } ?? "doesn't say which router the group's workloads use",
                names.isEmpty ? "add a router" : "set router to one of \(names.joined(separator: ", "))")
        }
        return candidates[0]
    }

    /// A host shares each NIC with only one port, so the entries of a NIC share a bridge.
    private func lanBridge(_ expansion: inout Expansion) throws(Mistake) -> String {
        guard let nic else { return bridge ?? "" }
        let ports = hosts.map { ($0, ["host": .string($0), "nic": .string(nic), "segment": "lan"] as Value) }
        let (name, lan): (String, Value) = ("lan-\(nic)", ["ports": .object(Dictionary(uniqueKeysWithValues: ports))])
        guard expansion.sections["bridges"]?[name] ?? lan == lan else {
            throw Mistake(
                "has other hosts than another egress IP on \(nic)", "list the same hosts in both", at: "hosts")
        }
        expansion.sections["bridges"]?[name] = lan
        return name
    }
}
