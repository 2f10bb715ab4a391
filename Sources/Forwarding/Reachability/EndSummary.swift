// SPDX-License-Identifier: Apache-2.0
import Fabric
import Topology
import Wire

/// Words one end of an ``Opening`` briefly: security groups in place of their members, and no address ranges that merely
/// say "any".
struct EndSummary {
    private let search: Search
    private let groupSizes: [DevicePath: Int]
    /// The addresses of ports, by tenant.
    private let assigned: [String: Addresses]
    private let exits: Set<TerminalID>

    /// - Parameter groupSizes: the member counts of the groups that may be named.
    init(_ search: Search, groupSizes: [DevicePath: Int]) {
        self.search = search
        self.groupSizes = groupSizes
        assigned = Dictionary(grouping: search.region.machines + search.region.fixtures, by: \.path.device.tenant)
            .mapValues { Addresses(addresses: $0.flatMap(\.addresses).map(\.address).sorted()) }
        exits = Set(search.terminals.filter { $0.leadsOutside && !search.isForeign($0.id) }.map(\.id))
    }

    func text(of end: Opening.End, _ ids: Set<TerminalID>, _ addresses: Addresses, preposition: String) -> String {
        var (end, preposition) = (end, preposition)
        let terminals = ids.compactMap { search.byID[$0] }
        if end.kind == "ports" { nameGroups(of: terminals, in: &end) }
        if end.kind == "outside", ids == exits { (end.names, end.count) = ([], 0) }
        guard let family = addresses.family, !terminals.isEmpty else { return end.words(preposition) }
        let absent = Addresses(all: family).subtracting(addresses)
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

    /// Names each group of several ports that are all part of the end.
    private func nameGroups(of terminals: [Terminal], in end: inout Opening.End) {
        func groups(_ terminal: Terminal) -> [DevicePath] {
            terminal.port.security.map { DevicePath(tenant: terminal.tenant, name: $0) }
        }
        let sizes = Dictionary(
            terminals.flatMap { one in groups(one).map { ($0, ports(of: one).count) } }, uniquingKeysWith: +)
        let complete = sizes.filter { $1 > 1 && $1 == groupSizes[$0] }.sorted {
            ($1.value, $0.key) < ($0.value, $1.key)
        }
        if complete.isEmpty { return }
        var rest = terminals
        end.names = []
        for (group, _) in complete where rest.contains(where: { groups($0).contains(group) }) {
            rest.removeAll { groups($0).contains(group) }
            end.names.append("group \(group)")
        }
        end.count = end.names.count + rest.map { ports(of: $0).count }.reduce(0, +)
        end.names += rest.flatMap { ports(of: $0).prefix(Opening.End.briefCount) }.sorted().map(\.description)
    }

    private func ports(of terminal: Terminal) -> [PortPath] {
        if case .machines(let number) = terminal.id { search.partition.ports[number] } else { [terminal.port.path] }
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
            kind == "ports" ? "" : kind == "outside" && count > 0 ? "outside by " : kind + (count > 0 ? " " : "")
        return start + list(short, of: count)
            + (addresses.isEmpty ? "" : " \(preposition) \(list(addresses, of: addresses.count))")
    }
}
