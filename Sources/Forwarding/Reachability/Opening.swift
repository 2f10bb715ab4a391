// SPDX-License-Identifier: Apache-2.0
import Fabric
import Topology
import Wire

/// Connections that can be opened: from each of some clients to each of some servers.
package struct Opening: Codable, Sendable, Equatable {
    /// The clients, or the servers.
    package struct End: Codable, Sendable, Equatable {
        /// `ports`, `outside` or `router`.
        package var kind: String
        /// The first hundred. For `outside`, the ports that lead there.
        package var names: [String]
        package var count: Int
        /// Those that clients use; empty for the ports' own.
        package var addresses: [String]
        /// The same in a few words, for display.
        package var summary = ""
        /// If some of the ports have an origin: the first hundred by these names, with whole namespaces as one.
        package var origins: [String]?
    }

    package var from: End
    package var to: End
    package var services: [String]
    /// `nil`: that of the addresses, or all that both ends have.
    package var family: String?
    /// Set if ordinary source ports don't do, but this one does.
    package var sourcePort: UInt16?
    package var rules: [String]
    /// In a plan: the open connections that use it.
    package var connections: Int?

    /// The services, with the family and source port that they need.
    package var traffic: String {
        let details = [family.map { "over \($0)" }, sourcePort.map { "from port \($0)" }].compactMap(\.self)
        return ([services.joined(separator: ", ")] + details).joined(separator: " ")
    }

    fileprivate var order: [String] {
        let ends: [String] = [from.kind, from.names.first ?? "", to.kind, to.names.first ?? ""]
        return Array([ends, services, from.addresses, to.addresses, rules, [family ?? ""]].joined())
    }
}

/// An ``Opening`` in a form that can be merged with others.
private struct Row: Hashable {
    struct End: Hashable {
        var kind = "outside"
        var terminals: Set<TerminalID> = []
        var addresses = Addresses()
    }
    var from: End
    var to: End
    var services: Services
    var families: Set<AddressFamily>
    var sourcePort: UInt16
    var rules: [String]
}

/// Addresses as finely as a tenant's own objects tell them apart. Finer classes would show those of other tenants.
private struct TenantView {
    private let partition: Partition
    private let ofRouters: Addresses

    init(_ tenant: String, _ search: Search) {
        let devices = search.region.bridges.map(\.path) + search.region.routers.map(\.path)
        let own = Region(Set(devices.filter { $0.tenant == tenant }), of: search.region.whole)
        partition = Partition([own], parties: search.partition.parties)
        ofRouters = Addresses(own.redirections.flatMap(\.from.ranges)).union(
            Addresses(addresses: own.fixtures.flatMap(\.addresses).map(\.address)))
    }

    /// Empty for an address that another tenant translates.
    func addresses(like address: IPAddress, at terminal: Terminal?) -> Addresses {
        guard ofRouters.contains(address.number) || terminal?.addresses.contains(address.number) == true else {
            return Addresses()
        }
        return partition.addressClass(of: address).map { partition.addresses[$0].all } ?? Addresses(all: address.family)
    }
}

extension Search {
    private static let mostNames = 100

    /// Few rows that say the same as many ways.
    ///
    /// - Parameters:
    ///   - viewer: the tenant that mustn't learn of others.
    ///   - setSizes: the member counts of the sets that summaries may name.
    ///   - users: the open connections of a passage.
    func openings(
        _ ways: [Way: [OpenServices]], for viewer: String?, setSizes: [PortSet: Int] = [:],
        users: ((Way, OpenServices) -> Set<ConnectionTuple>)? = nil
    )
        -> [Opening]
    {
        let view = viewer.map { TenantView($0, self) }
        let frontends = Set(
            partition.frontends.filter { $0.isInRouter && viewer ?? $0.device.tenant == $0.device.tenant }.map(
                \.address))
        var rows: [Row: Set<ConnectionTuple>] = [:]
        for (way, passages) in ways {
            var to = end(way.to, way.destination, isDeclared: way.isToDeclared, view)
            let isOfHosts = Transit.families.contains {
                Transit.network($0).contains(partition.addresses[way.destination].samples[0])
            }
            if isOfHosts { to.addresses = Addresses() }
            if let address = way.frontend, frontends.contains(address) {
                to.addresses = Addresses(addresses: [address])
            }
            // A family that one of the machines lacks is no restriction worth telling.
            let machines = [way.isFromDeclared ? way.from : nil, way.isToDeclared ? way.to : nil].compactMap {
                $0.flatMap { byID[$0] }
            }
            let lacking = partition.families.filter { family in
                to.addresses.isEmpty && way.isFromDeclared && way.isToDeclared
                    && machines.contains { !$0.declared.map(\.family).contains(family) }
            }
            for passage in passages {
                let row = Row(
                    from: end(way.from, way.source, isDeclared: way.isFromDeclared, view), to: to,
                    services: passage.services,
                    families: lacking.union([passage.probe.source.family]), sourcePort: passage.probe.sourcePort,
                    rules: (way.isThroughHost ? ["a host publishes the port"] : [])
                        + reasons(way, passage, for: viewer))
                rows[row, default: []].formUnion(users?(way, passage) ?? [])
            }
        }
        rows.merge(\.services, Services()) { $0.formUnion($1) }
        for path in [\Row.to.addresses, \.from.addresses] { rows.merge(path, Addresses()) { $0.formUnion($1) } }
        rows.merge(\.families, []) { $0.formUnion($1) }
        rows.merge(\.from.terminals, []) { $0.formUnion($1) }
        closeMeshes(&rows)
        rows.merge(\.to.terminals, []) { $0.formUnion($1) }
        if rows.isEmpty { return [] }
        let summary = EndSummary(self, setSizes: setSizes)
        var known: [String: [Row.End: Opening.End]] = [:]
        func summarized(_ end: Row.End, _ preposition: String) -> Opening.End {
            if let same = known[preposition]?[end] { return same }
            var whole = describe(end)
            let origins = end.kind == "ports" ? summary.origins(of: end.terminals) : nil
            whole.origins = origins.map { Array($0.prefix(Self.mostNames)) }
            whole.summary = summary.text(
                of: whole, end.terminals, end.addresses, origins: origins, preposition: preposition)
            known[preposition, default: [:]][end] = whole
            return whole
        }
        return rows.map { row, open in
            Opening(
                from: summarized(row.from, "as"), to: summarized(row.to, "at"), services: Service.words(row.services),
                family: row.families == partition.families || !row.from.addresses.isEmpty || !row.to.addresses.isEmpty
                    ? nil : row.families == [.ipv4] ? "ipv4" : "ipv6",
                sourcePort: row.sourcePort == FirstPacket.usualPort ? nil : row.sourcePort, rules: row.rules,
                connections: users == nil ? nil : open.count)
        }
        .sorted { $0.order.lexicographicallyPrecedes($1.order) }
    }

    /// What opens a way. Generated objects are named by their origins.
    func reasons(_ way: Way, _ passage: OpenServices, for viewer: String?) -> [String] {
        var found = way.placement.map { [$0.rawValue] } ?? []
        if let vip = passage.vip, viewer ?? vip.tenant == vip.tenant {
            found.append(region.whole.vips[vip]?.ownership.origin ?? "VIP \(vip)")
        }
        return found
            + passage.rules.filter { viewer ?? $0.tenant == $0.tenant }.map { rule in
                let chain = region.whole.generatedChain(of: rule)
                let list = chain?.policies(behind: rule.rule, droppedAt: nil).first ?? chain?.ownership.origin
                let patterns = rule.domains.map { $0.sorted().map(\.description).joined(separator: " ") }
                return "\(list ?? rule.list), rule \(chain?.displayName(ofRule: rule.rule) ?? rule.rule)"
                    + (patterns.map { " (only if resolved for \($0))" } ?? "")
            }
    }

    /// Lets single machines count as their own clients where they all reach each other, so that one row says it.
    private func closeMeshes(_ rows: inout [Row: Set<ConnectionTuple>]) {
        var meshes: [Row: [Row]] = [:]
        for row in rows.keys where row.from.kind == "ports" && row.from.addresses.isEmpty && row.to.addresses.isEmpty {
            guard case .machines(let number)? = row.to.terminals.first,
                partition.ports[number].count == 1 || row.from.terminals.isSuperset(of: row.to.terminals)
            else { continue }
            var mesh = row
            mesh.from.terminals.formUnion(exchange(&mesh.to.terminals, with: []))
            meshes[mesh, default: []].append(row)
        }
        for (mesh, members) in meshes where members.count > 1 {
            for var row in members {
                let users = rows.removeValue(forKey: row)
                row.from = mesh.from
                rows[row] = users
            }
        }
    }

    private func end(_ id: TerminalID, _ addresses: Int, isDeclared: Bool, _ view: TenantView?) -> Row.End {
        if view != nil, isForeign(id) { return Row.End() }
        let own = partition.addresses[addresses]
        let shown = view?.addresses(like: own.samples[0], at: byID[id]) ?? own.all
        guard let terminal = byID[id] else { return Row.End(kind: "router", terminals: [id], addresses: shown) }
        return Row.End(
            kind: terminal.leadsOutside && !isDeclared ? "outside" : "ports", terminals: [id],
            addresses: terminal.declared.contains { own.all.contains($0.number) } ? Addresses() : shown)
    }

    private func describe(_ end: Row.End) -> Opening.End {
        var names: [String] = []
        var count = 0
        for case .machines(let number) in end.terminals { count += partition.ports[number].count - 1 }
        for id in end.terminals.map({ (name: name(of: $0), id: $0) }).sorted(by: { $0.name < $1.name })
        where names.count < Self.mostNames {
            if case .machines(let number) = id.id {
                names += partition.ports[number].sorted().prefix(Self.mostNames).map(\.description)
            } else {
                names.append(id.name)
            }
        }
        return Opening.End(
            kind: end.kind, names: Array(names.sorted().prefix(Self.mostNames)), count: count + end.terminals.count,
            addresses: end.addresses.words)
    }

    /// The name of a terminal's sample.
    func name(of id: TerminalID) -> String {
        switch id {
        case .machines(let number): "\(partition.ports[number][0])"
        case .server(let port): "\(port)"
        case .edge(let port): port.isOutside ? "\(port.device)" : "\(port)"
        case .router(let path): "\(path)"
        }
    }
}

extension [Row: Set<ConnectionTuple>] {
    /// Merges the rows that differ in one field alone. An empty field has a meaning of its own, so it stays apart.
    fileprivate mutating func merge<Field: Equatable>(
        _ field: WritableKeyPath<Row, Field>, _ empty: Field, _ unite: (inout Field, Field) -> Void
    ) {
        var merged: [Row: (field: Field, users: Value)] = [:]
        for (var row, users) in self where row[keyPath: field] != empty {
            let own = exchange(&row[keyPath: field], with: empty)
            unite(&merged[row, default: (empty, [])].field, own)
            merged[row]?.users.formUnion(users)
        }
        self = filter { $0.key[keyPath: field] == empty }
        for (var row, sum) in merged {
            row[keyPath: field] = sum.field
            self[row] = sum.users
        }
    }
}
