// SPDX-License-Identifier: Apache-2.0
import Fabric
import Topology
import Wire

/// Everything that can open a connection from one party to another: the first packet arrives, and its answer returns.
package struct ReachAnswer: Codable, Sendable {
    package var revision: UInt64
    package var items: [Opening] = []
    /// Empty if the answer is complete.
    package var gaps: [String] = []
    /// If a port reaches nothing of one port or network: what becomes of a ping.
    package var obstacle: String?

    static let mostRows = 2000

    /// - Parameters:
    ///   - tenant: one end must be in it, and all others count as outside.
    ///   - viewer: the same, if it mustn't learn of others.
    package init(
        from: Party, to: Party, in topology: Topology, tenant: String? = nil, viewer: String? = nil,
        budget: Budget = Budget()
    ) {
        revision = topology.revision
        let topology = topology.prepared()
        let tenant = tenant ?? ([from, to].contains(.outside) ? from.tenant ?? to.tenant : nil)
        var found: Set<Gap> = []
        var regions = Region.split(topology.devices(of: from.tenant ?? to.tenant ?? tenant), in: [topology])
        if from.tenant != nil, let server = to.tenant, !topology.outsideRouters.isEmpty {
            // Published ports connect regions.
            regions = [Region.devices(around: topology.devices(of: server) + regions.joined(), in: [topology])]
        }
        let setSizes = PortSet.sizes(in: topology)
        for devices in regions where !budget.isSpent {
            var region = Region(devices, of: topology)
            if let own = tenant ?? from.tenant ?? to.tenant, !budget.affords(region.weight) {
                region = region.withoutNeighbors(of: own)
                if region.devices != devices {
                    found.insert(
                        Gap(text: "paths through other tenants weren't analyzed, because those tenants are too large"))
                }
            }
            guard budget.take(region.weight) else { break }
            let search = Search(region, Partition([region], parties: [from, to]), tenant: tenant, budget: budget)
            items += search.openings(search.ways(from: from, to: to), for: viewer, setSizes: setSizes)
            if items.isEmpty, !budget.isSpent { obstacle = obstacle ?? search.obstacle(from: from, to: to) }
            found.formUnion(search.takeGaps().union(search.prober.notes))
        }
        gaps = Set(found.union(budget.gaps).map { $0.text(for: viewer) }).sorted() + items.shorten()
    }
}

/// The connections that a change opens and closes.
package struct Impact: Codable, Sendable {
    package var opens: [Opening] = []
    package var closes: [Opening] = []
    /// Empty if both lists are complete.
    package var gaps: [String] = []

    package init() {}

    /// - Parameter connections: the open ones of some devices, as their clients began them. Called only if something closes.
    package init(
        of keys: [ObjectKey], from before: Topology, to after: Topology, viewer: String?, budget: Budget = Budget(),
        connections: (Set<Tag>) -> [(zone: Tag, tuple: ConnectionTuple)]
    ) {
        // A sample address in only one version would look like a change.
        let servers = before.serversAwaitingLeases.union(after.serversAwaitingLeases)
        let topologies = [before.prepared(servers: servers), after.prepared(servers: servers)]
        let keys = keys.filter { $0.tenant != nil && $0.kind != Mirror.kind && $0.kind.layout != .tenantField }
        let seeds = Set(keys.map(\.tenant)).flatMap { tenant in topologies.flatMap { $0.devices(of: tenant) } }
        var found: Set<Gap> = []
        for devices in Region.split(seeds, in: topologies) where !budget.isSpent {
            let versions = topologies.map { Region(devices, of: $0) }
            guard versions.allSatisfy({ budget.take($0.weight) }) else { break }
            let partition = Partition(versions, parties: [])
            let searches = versions.map { Search($0, partition, tenant: viewer, budget: budget) }
            let scope = ChangeScope(keys, searches)
            var vips = VIPFocus(changed: scope.vips)
            if !budget.affords(scope.vipProbes) {
                vips.triesOthers = false
                found.insert(Gap(text: "connections to unchanged VIPs weren't compared, because there are too many"))
            }
            let ways = searches.map {
                $0.ways(from: .anything, to: .anything, services: scope.services, vips: vips, side: scope.side) {
                    scope.ends?.contains($0) ?? true
                }
            }
            found.formUnion(searches.flatMap { $0.takeGaps() })
            // Half a search would show what it missed as closed.
            if budget.isSpent { break }
            let closed = searches[0].withoutRepetitions(ways[0].subtracting(ways[1]))
            let open = closed.isEmpty ? [] : connections(Set(devices.flatMap { [.bridge($0), .router($0)] }))
            opens += searches[1].openings(searches[1].withoutRepetitions(ways[1].subtracting(ways[0])), for: viewer)
            closes += searches[0].openings(closed, for: viewer, users: searches[0].users(among: open))
        }
        gaps = Set(found.union(budget.gaps).map { $0.text(for: viewer) }).sorted() + opens.shorten() + closes.shorten()
    }
}

extension Search {
    /// A workload with a lease could also use any free address. That is worth a row only where it differs from the lease.
    fileprivate func withoutRepetitions(_ ways: [Way: [OpenServices]]) -> [Way: [OpenServices]] {
        func declared(_ id: TerminalID, like addressClass: Int) -> Int? {
            guard let terminal = byID[id], terminal.isLeased, !terminal.leadsOutside else { return nil }
            let family = partition.addresses[addressClass].samples[0].family
            return terminal.declared.first { $0.family == family }.flatMap(partition.addressClass)
        }
        return ways.filter { way, passages in
            var usual = way
            if !way.isFromDeclared, let source = declared(way.from, like: way.source) {
                usual.source = source
                usual.isFromDeclared = true
            }
            if !way.isToDeclared, let destination = declared(way.to, like: way.destination) {
                usual.destination = destination
                usual.isToDeclared = true
            }
            return usual == way || !passages.services.isSubset(of: ways[usual]?.services ?? Services())
        }
    }

    fileprivate func obstacle(from: Party, to: Party) -> String? {
        guard from.tenant != nil, let client = terminals.first(where: { includes(from, $0) }) else { return nil }
        if let vips = partition.namedVIPs[to] { return explain(vips, from: client) }
        guard case .port = from else { return nil }
        switch to {
        case .network: return explain(Service.ping, from: client, to: nil, (from, to, nil))
        case .port:
            return terminals.first { includes(to, $0) }.map {
                explain(Service.ping, from: client, to: $0, (from, to, nil))
            }
        default: return nil
        }
    }

    fileprivate func users(among open: [(zone: Tag, tuple: ConnectionTuple)])
        -> (Way, OpenServices) -> Set<ConnectionTuple>
    {
        let byClasses = Dictionary(grouping: open) {
            [$0.tuple.source, $0.tuple.destination].map(partition.addressClass)
        }
        let tenants = Dictionary(
            region.bridges.map { (Tag.bridge($0.path), $0.path.tenant) }
                + region.routers.map { (Tag.router($0.path), $0.path.tenant) }
        ) { $1 }
        return { way, passage in
            let owners = [way.from, way.to].map { byID[$0]?.tenant }
            let published =
                Transit.isEntry(passage.probe.destination) ? passage.vip.flatMap { region.whole.vips[$0] } : nil
            return Set(
                (byClasses[[way.source, way.destination]] ?? []).filter { zone, tuple in
                    guard owners.contains(tenants[zone]) else { return false }
                    let service = Service.number(tuple.ipProtocol, port: tuple.destinationPort)
                    if let published, way.frontend != nil { return service == published.entryService }
                    return passage.services.contains(service) && way.frontend ?? tuple.destination == tuple.destination
                }.map(\.tuple))
        }
    }
}

extension [Way: [OpenServices]] {
    fileprivate func subtracting(_ other: Self) -> Self {
        var rest: Self = [:]
        for (way, passages) in self {
            var anywhere = way
            anywhere.placement = nil
            let others = (other[way] ?? []) + (way == anywhere ? [] : other[anywhere] ?? [])
            for var passage in passages {
                let covering = (passage.probe.sourcePort == FirstPacket.usualPort ? others.usual : others).filter {
                    $0.needsNoOtherNames(than: passage)
                }
                passage.services.subtract(covering.services)
                if !passage.services.isEmpty { rest[way, default: []].append(passage) }
            }
        }
        return rest
    }
}

extension [Opening] {
    /// Returns the gap that this leaves.
    fileprivate mutating func shorten() -> [String] {
        let surplus = count - ReachAnswer.mostRows
        guard surplus > 0 else { return [] }
        removeLast(surplus)
        return ["\(surplus) more rows were omitted: query fewer ports"]
    }
}

extension Topology {
    /// `nil`: of all tenants.
    func devices(of tenant: String?) -> [DevicePath] {
        (Array(bridges.keys) + routers.keys).filter { tenant ?? $0.tenant == $0.tenant }
    }
}
