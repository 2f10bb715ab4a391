// SPDX-License-Identifier: Apache-2.0
import Fabric
import Topology
import Wire

/// Words one end of an ``Opening`` briefly: sets in place of their ports, and no address ranges that merely
/// say "any".
struct EndSummary {
    private let search: Search
    private let setSizes: [PortSet: Int]
    /// The addresses of ports, by tenant.
    private let assigned: [String: Addresses]
    private let exits: Set<TerminalID>
    private var origins: [PortPath: (name: String, namespace: OriginName?)] = [:]
    private var namespaceSizes: [OriginName: Int] = [:]

    /// - Parameter setSizes: the member counts of the sets that may be named.
    init(_ search: Search, setSizes: [PortSet: Int]) {
        self.search = search
        self.setSizes = setSizes
        assigned = Dictionary(grouping: search.region.machines + search.region.fixtures, by: \.path.device.tenant)
            .mapValues { Addresses(addresses: $0.flatMap(\.addresses).map(\.address).sorted()) }
        exits = Set(search.terminals.filter { $0.leadsOutside && !search.isForeign($0.id) }.map(\.id))
        for port in search.region.machines {
            guard let origin = port.ownership.origin else { continue }
            let namespace = OriginName.namespace(of: origin).map {
                OriginName(tenant: port.path.device.tenant, origin: $0)
            }
            origins[port.path] = (origin, namespace)
            if let namespace { namespaceSizes[namespace, default: 0] += 1 }
        }
    }

    /// See ``Opening/End/origins``.
    func origins(of ids: Set<TerminalID>) -> [String]? {
        let ports = origins.isEmpty ? [] : Set(ids.flatMap(search.partition.ports(of:)))
        guard ports.contains(where: { origins[$0] != nil }) else { return nil }
        return Dictionary(grouping: ports) { origins[$0]?.namespace }.flatMap { namespace, members -> [String] in
            if let namespace, members.count > 1, members.count == namespaceSizes[namespace] {
                return [namespace.origin]
            }
            return members.map { origins[$0]?.name ?? "\($0)" }
        }.sorted()
    }

    func text(
        of end: Opening.End, _ ids: Set<TerminalID>, _ addresses: Addresses, origins: [String]?, preposition: String
    ) -> String {
        var (end, preposition) = (end, preposition)
        let terminals = ids.compactMap { search.byID[$0] }
        if end.kind == "ports" { nameSets(of: terminals, in: &end) }
        if let origins, origins.count <= max(end.count, Opening.End.briefCount) {
            (end.names, end.count) = (origins, origins.count)
        }
        if end.kind == "outside", ids == exits { (end.names, end.count) = ([], 0) }
        guard let family = addresses.family, !terminals.isEmpty else { return end.words(preposition) }
        let absent = addresses.complement(in: family)
        if end.kind == "outside" {
            let internet = Addresses(terminals.flatMap(\.beyond.ranges))
                .subtracting(Addresses(networks: [Transit.network(family)]))
            guard absent.size < addresses.size else { return end.words(preposition) }
            (end.addresses, preposition) = (internet.intersection(absent).words, "except")
        } else if terminals.allSatisfy({ usesAnyFreeAddress($0, among: addresses, absent: absent) }) {
            end.addresses = ["any free address"]
        } else {
            return end.words(preposition)
        }
        return end.words(preposition) + (search.partition.families.count > 1 ? " (IPv\(family.rawValue))" : "")
    }

    private func usesAnyFreeAddress(_ terminal: Terminal, among addresses: Addresses, absent: Addresses) -> Bool {
        terminal.port.allowed.isEmpty && addresses.isSubset(of: terminal.spare)
            && terminal.spare.intersection(absent).isSubset(of: assigned[terminal.tenant] ?? Addresses())
    }

    /// Names each set of several ports that are all part of the end, the largest first.
    private func nameSets(of terminals: [Terminal], in end: inout Opening.End) {
        let sizes = Dictionary(
            terminals.flatMap { one in one.port.sets.map { ($0, ports(of: one).count) } }, uniquingKeysWith: +)
        let complete = sizes.filter { $1 > 1 && $1 == setSizes[$0] }.sorted {
            ($1.value, $0.key) < ($0.value, $1.key)
        }
        if complete.isEmpty { return }
        var rest = terminals
        end.names = []
        for (set, _) in complete where rest.contains(where: { $0.port.sets.contains(set) }) {
            rest.removeAll { $0.port.sets.contains(set) }
            end.names.append(set.name)
        }
        end.count = end.names.count + rest.map { ports(of: $0).count }.reduce(0, +)
        end.names += rest.flatMap { ports(of: $0).prefix(Opening.End.briefCount) }.sorted().map(\.description)
    }

    private func ports(of terminal: Terminal) -> [PortPath] { search.partition.ports(of: terminal.id) }
}

/// Ports that one name can stand for. Of sets with the same members, the earlier case is named.
enum PortSet: Hashable, Comparable {
    case securityGroup(DevicePath)
    case bridge(DevicePath)
    case tenant(String)

    static func sizes(in topology: Topology) -> [PortSet: Int] {
        topology.ports.values.reduce(into: [:]) { sizes, port in
            for set in port.sets { sizes[set, default: 0] += 1 }
        }
    }

    fileprivate var name: String {
        switch self {
        case .securityGroup(let path): "group \(path)"
        case .bridge(let path): "all of \(path)"
        case .tenant(let name): "all of \(name)"
        }
    }
}

extension Port {
    fileprivate var sets: [PortSet] {
        guard kind == .bridge, peer == nil else { return [] }
        let tenant = path.device.tenant
        return security.map { .securityGroup(DevicePath(tenant: tenant, name: $0)) } + [
            .bridge(path.device), .tenant(tenant),
        ]
    }
}

extension Opening.End {
    /// The names and addresses that a summary lists.
    package static let briefCount = 3

    /// - Parameter preposition: stands before the addresses.
    package func words(_ preposition: String, most: Int = briefCount) -> String {
        func list(_ items: [String], of count: Int) -> String {
            items.prefix(most).joined(separator: ", ")
                + (count > min(most, items.count) ? " and \(count - min(most, items.count)) more" : "")
        }
        // The ports of one device name it once.
        let parts = names.map { $0.split(separator: "/") }
        let short = parts.indices.map {
            $0 > 0 && parts[$0].count == 3 && parts[$0].dropLast() == parts[$0 - 1].dropLast()
                ? String(parts[$0][2]) : names[$0]
        }
        let start =
            kind == "ports" ? "" : kind == "outside" && count > 0 ? "outside via " : kind + (count > 0 ? " " : "")
        return start + list(short, of: count)
            + (addresses.isEmpty ? "" : " \(preposition) \(list(addresses, of: addresses.count))")
    }
}
