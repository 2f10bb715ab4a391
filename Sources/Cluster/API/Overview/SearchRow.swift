// SPDX-License-Identifier: Apache-2.0
import Answers
import Glibc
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
}

extension SearchRow {
    init(_ port: Port, _ facts: PortFacts) {
        self.init(
            kind: Port.kind.name, name: "\(port.path)", addresses: facts.addresses(of: port),
            groups: facts.topology.security(of: port).sorted(),
            mac: "\(port.mac)", host: port.host, interface: port.guest?.interface ?? port.interface,
            state: facts.hosts.state(of: port).rawValue)
    }
}

/// Finds objects by a part of their name, address or MAC.
struct ObjectSearch {
    let text: String
    let topology: Topology
    let facts: PortFacts

    private static let kinds = [Router.kind, Bridge.kind, SecurityGroup.kind, Chain.kind, Pool.kind]

    init(_ text: String, in topology: Topology, _ facts: PortFacts) {
        // Addresses and MACs have several spellings.
        self.text =
            IPAddress(text)?.description ?? MACAddress(String(text.map { $0 == "-" ? ":" : $0 }))?.description ?? text
        self.topology = topology
        self.facts = facts
    }

    /// Exact matches first. With a device, only its ports, the worst first.
    func rows(of tenant: String?, device: DevicePath?, limit: Int) -> TableAnswer<SearchRow> {
        let others = device == nil ? Self.kinds.flatMap { topology.keys(of: $0, tenant: tenant).sorted() }.map(row) : []
        let devices = device.map { [$0] } ?? (Array(topology.routers.keys) + topology.bridges.keys).sorted()
        var exact = others.filter { isExact($0.name, $0.addresses) }
        var partial = others.filter { !isExact($0.name, $0.addresses) && fits([$0.name] + $0.addresses) }
        var count = exact.count + partial.count
        for path in devices where tenant ?? path.tenant == path.tenant {
            let found = topology.ports.ports(of: path).filter { isListed($0) && fits($0) }
            let wanted = partial.count < limit ? found : found.filter { isExact($0.path.name, facts.addresses(of: $0)) }
            count += found.count
            for port in ordered(wanted) where exact.count < limit {
                let row = SearchRow(port, facts)
                if isExact(row.name, row.addresses) { exact.append(row) } else { partial.append(row) }
            }
        }
        return TableAnswer(items: Array((exact + partial).prefix(limit)), count: count)
    }

    private func ordered(_ ports: [Port]) -> [Port] {
        let byState = Dictionary(grouping: ports.sorted { $0.path < $1.path }, by: facts.hosts.state)
        return PortState.allCases.flatMap { byState[$0] ?? [] }
    }

    /// A bridge's end of a link has no address.
    private func isListed(_ port: Port) -> Bool { port.kind == .router ? !port.isMonitor : port.peer == nil }

    private func fits(_ port: Port) -> Bool {
        // Two digits are in many MACs by chance.
        fits(["\(port.path)"] + facts.addresses(of: port) + port.otherNames)
            || text.contains(":") && fits(["\(port.mac)"])
    }

    private func fits(_ words: [String]) -> Bool {
        words.contains { strstr($0.lowercased(), text.lowercased()) != nil }
    }

    private func isExact(_ name: String, _ addresses: [String]) -> Bool {
        name == text || name.hasSuffix("/" + text) || addresses.contains(text)
    }

    private func row(_ key: ObjectKey) -> SearchRow {
        var row = SearchRow(kind: key.kind.name, name: key.name)
        if let bridge = topology[key]?.as(Bridge.self) { row.addresses = bridge.subnets.map(\.description) }
        if let translation = topology[key]?.as(Router.self)?.translation {
            let own = Set(translation.answered).union(translation.virtual.map(\.address))
            row.addresses = own.sorted().map(\.description).filter { fits([$0]) }
        }
        return row
    }
}

extension Port {
    fileprivate var otherNames: [String] {
        [interface, guest?.interface, guest?.name, uuid].compactMap(\.self) + Array(aliases)
            + userLabels.map { "\($0)=\($1)" }
    }
}
