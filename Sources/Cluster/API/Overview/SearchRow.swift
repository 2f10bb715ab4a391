// SPDX-License-Identifier: Apache-2.0
import Answers
import Glibc
import Reachability
import Topology
import Wire

/// Facts of ports that the topology lacks.
struct PortFacts: Sendable {
    var hosts = HostStates()
    /// For default security groups.
    var topology = Topology()
    var leases: [PortPath: [String]] = [:]

    func addresses(of port: Port) -> [String] { port.addresses.map(\.address.description) + (leases[port.path] ?? []) }
}

/// An object in a list.
struct SearchRow: Codable, Sendable {
    var kind: String
    var name: String
    var addresses: [String] = []
    var groups: [String] = []
    var mac: String?
    var host: String?
    var interface: String?
    /// A ``PortState``.
    var state: String?
    var origin: String?
}

extension SearchRow {
    init(_ port: Port, _ facts: PortFacts) {
        self.init(
            kind: Port.kind.name, name: "\(port.path)", addresses: facts.addresses(of: port),
            groups: facts.topology.security(of: port).sorted(),
            mac: "\(port.mac)", host: port.host, interface: port.guest?.interface ?? port.interface,
            state: facts.hosts.state(of: port).rawValue, origin: port.ownership.origin)
    }
}

/// Finds objects by a part of their name, origin, address or MAC.
struct ObjectSearch {
    let text: String
    let topology: Topology
    let facts: PortFacts
    private let origins: [OriginName]

    private static let kinds = [
        Router.kind, Bridge.kind, SecurityGroup.kind, Chain.kind, VIP.kind, Pool.kind, AddressGroup.kind,
    ]

    init(_ text: String, in topology: Topology, _ facts: PortFacts) {
        // Addresses and MACs have several spellings.
        self.text =
            IPAddress(text)?.description ?? MACAddress(String(text.map { $0 == "-" ? ":" : $0 }))?.description ?? text
        self.topology = topology
        self.facts = facts
        origins = OriginName.readings(of: text)
    }

    /// Exact matches first. With a device, only its ports, the worst first.
    func rows(of tenant: String?, device: DevicePath?, limit: Int) -> TableAnswer<SearchRow> {
        let others =
            device == nil
            ? Self.kinds.flatMap { topology.keys(of: $0, tenant: tenant).sorted() }.map(row) + reservations(of: tenant)
            : []
        let devices = device.map { [$0] } ?? (Array(topology.routers.keys) + topology.bridges.keys).sorted()
        var exact = others.filter { isExact($0) }
        var partial = others.filter {
            !isExact($0) && fits([$0.name, $0.origin ?? ""] + $0.addresses + policies(of: $0))
        }
        var count = exact.count + partial.count
        for path in devices where tenant ?? path.tenant == path.tenant {
            let found = topology.ports.ports(of: path).filter { isListed($0) && fits($0) }
            let wanted =
                partial.count < limit
                ? found : found.filter { isExact($0.path.name, facts.addresses(of: $0)) || hasOrigin($0) }
            count += found.count
            for port in ordered(wanted) where exact.count < limit {
                let row = SearchRow(port, facts)
                if isExact(row) { exact.append(row) } else { partial.append(row) }
            }
        }
        return TableAnswer(items: Array((exact + partial).prefix(limit)), count: count)
    }

    /// The declarations that reserve addresses for workloads that aren't running.
    private func reservations(of tenant: String?) -> [SearchRow] {
        topology.keys(of: Bridge.kind, tenant: tenant).sorted().flatMap { key -> [SearchRow] in
            let reserving = topology.bridges[key.path]?.workloads.filter { $0.addresses != nil } ?? []
            if reserving.isEmpty { return [] }
            let ports = topology.ports.ports(of: key.path).filter(\.takesDeclarations)
            let running = Set(ports.flatMap { [$0.declaredName, $0.qualifiedName] })
            return reserving.filter { !running.contains($0.name) }.map { declaration in
                SearchRow(
                    kind: "declaration", name: "\(key.path)/\(declaration.name)",
                    addresses: (declaration.addresses ?? []).map(\.address.description),
                    groups: (declaration.security ?? []).sorted())
            }
        }
    }

    private func ordered(_ ports: [Port]) -> [Port] {
        let byState = Dictionary(grouping: ports.sorted { $0.path < $1.path }, by: facts.hosts.state)
        return PortState.allCases.flatMap { byState[$0] ?? [] }
    }

    /// A bridge's end of a link has no address.
    private func isListed(_ port: Port) -> Bool { port.kind == .router ? !port.isMonitor : port.peer == nil }

    private func fits(_ port: Port) -> Bool {
        // Two digits are in many MACs by chance.
        fits(["\(port.path)"] + facts.addresses(of: port) + port.otherNames) || hasOrigin(port)
            || text.contains(":") && fits(["\(port.mac)"])
            || UInt16(text).map { number in port.published.contains { $0.ports.contains(number) } } == true
    }

    private func fits(_ words: [String]) -> Bool {
        words.contains { strstr($0.lowercased(), text.lowercased()) != nil }
    }

    private func isExact(_ name: String, _ addresses: [String]) -> Bool {
        name == text || name.hasSuffix("/" + text) || addresses.contains(text)
    }

    private func isExact(_ row: SearchRow) -> Bool {
        isExact(row.name, row.addresses)
            || row.origin.map { names([$0] + policies(of: row), of: String(row.name.prefix { $0 != "/" })) } == true
    }

    private func hasOrigin(_ port: Port) -> Bool {
        port.ownership.origin.map { names([$0], of: port.path.device.tenant) } == true
    }

    private func names(_ candidates: [String], of tenant: String) -> Bool {
        origins.contains { name in name.tenant ?? tenant == tenant && candidates.contains { name.covers($0) } }
    }

    /// A policy without rules has no chain of its own.
    private func policies(of row: SearchRow) -> [String] {
        row.kind == Chain.kind.name
            ? DevicePath(row.name).flatMap { topology.chains[$0] }?.isolatingPolicies.map(\.origin) ?? [] : []
    }

    private func row(_ key: ObjectKey) -> SearchRow {
        var row = SearchRow(kind: key.kind.name, name: key.name, origin: topology[key]?.content.ownership.origin)
        if let vip = topology[key]?.as(VIP.self) { row.addresses = vip.addresses.map(\.description) }
        if let bridge = topology[key]?.as(Bridge.self) { row.addresses = bridge.subnets.map(\.description) }
        if let translation = topology[key]?.as(Router.self)?.translation {
            let own = Set(translation.answered).union(translation.virtual.map(\.address))
            row.addresses = own.sorted().map(\.description).filter { fits([$0]) }
        }
        if hasMatch(in: topology[key]) { row.addresses.append(text) }
        return row
    }

    /// Whether an object's rules or members contain the address that is searched for, or it publishes that port number.
    private func hasMatch(in object: TopologyObject?) -> Bool {
        if let number = UInt16(text) {
            return object?.as(Router.self)?.publications.contains { $0.ports.contains(number) } == true
                || object?.as(VIP.self).map { $0.isPublished && $0.port == number } == true
        }
        guard let wanted = IPAddress(text).map({ Prefix($0) }) ?? (try? Prefix(parsing: text)) else { return false }
        var conditions = object?.as(Chain.self)?.rules.map(\.condition) ?? []
        conditions += object?.as(Router.self)?.translation.rules.map(\.condition) ?? []
        if let group = object?.as(SecurityGroup.self) {
            conditions += (group.inward + group.outward).map { $0.condition(isInward: true) { $0 } }
        }
        let lists =
            conditions.flatMap { [$0.sources?.value, $0.destinations?.value] } + [
                object?.as(AddressGroup.self)?.members
            ]
        // A rule for everybody says nothing about one address.
        return lists.contains {
            $0?.contains { (1...max(1, wanted.length)).contains($0.length) && $0.contains(wanted.address) } == true
        }
    }
}

extension Port {
    fileprivate var otherNames: [String] {
        [interface, guest?.interface, guest?.name, uuid, ownership.origin].compactMap(\.self) + Array(aliases)
            + userLabels.map { "\($0)=\($1)" }
    }
}
