// SPDX-License-Identifier: Apache-2.0
import Fabric
import Simulation
import Topology
import Wire

/// Connections from one class of ports and addresses to another.
struct Way: Hashable {
    var from: TerminalID
    var to: TerminalID
    /// Classes of ``Partition/addresses``, as the client uses them.
    var source: Int
    var destination: Int
    /// Whether the client and the server are machines with addresses of their ports.
    var isFromDeclared: Bool
    var isToDeclared: Bool
    /// Whether the client is a workload that connects to a published port.
    var isThroughHost = false
    /// `nil`: wherever client and server run.
    var placement: Placement?
    /// For a port of a VIP, its address in place of the whole class.
    var frontend: IPAddress?
}

/// The services that the same rules open on a way.
struct OpenServices {
    var services: Services
    var rules: [RuleName]
    /// Of its first service.
    var probe: FirstPacket
    var vip: DevicePath?

    /// For each of its rules with `domains`, the patterns of which the client must have resolved one.
    var domains: [Set<DomainPattern>] { rules.compactMap(\.domains) }

    /// Whether it is open whenever another passage to the same addresses is.
    func needsNoOtherNames(than other: OpenServices) -> Bool {
        domains.allSatisfy { own in other.domains.contains { $0.allSatisfy { own.matches($0.description) } } }
    }
}

/// Finds all ways between two parties in one version of a region.
struct Search {
    struct Question {
        var from: Party
        var to: Party
        var services: Range<Int>
        var family: AddressFamily?

        /// For all clients together, the way from outside says the same.
        var includesWaysThroughHosts: Bool { from != .anything && from != .outside && to != .outside }
    }

    let region: Region
    let partition: Partition
    let prober: ModelProber
    /// The tenant for which all others are outside.
    let tenant: String?
    /// One of each class, in order.
    let terminals: [Terminal]
    let byID: [TerminalID: Terminal]
    let redirections: [(tenant: String, from: Addresses, to: [IPAddress])]
    let redirected: Addresses
    /// Then a translation of some services may change their route.
    private let routesBySource: Bool
    let budget: Budget
    private let placements: PlacementProber
    /// The ports that may appear as ``TerminalID/server(_:)``.
    private let singleServers: [Terminal]
    private let hostRouted: Addresses
    /// The frontends that hosts publish.
    let published: Set<Frontend>

    init(_ region: Region, _ partition: Partition, tenant: String?, budget: Budget) {
        self.region = region
        self.partition = partition
        self.tenant = tenant
        self.budget = budget
        prober = ModelProber(region, partition, budget: budget)
        terminals = prober.terminals.values.filter { terminal in
            if case .machines(let number) = terminal.id {
                partition.ports[number][0] == terminal.port.path
            } else {
                true
            }
        }.sorted { $0.port.path < $1.port.path }
        placements = PlacementProber(region, partition, budget: budget)
        singleServers = prober.terminals.values.filter { !region.vips.isEmpty && $0.port.kind == .bridge }.map {
            var server = $0
            server.id = .server($0.port.path)
            return server
        }
        byID = Dictionary(uniqueKeysWithValues: (terminals + singleServers).map { ($0.id, $0) })
        hostRouted = region.hostRouted
        published = Set(region.frontends.filter { $0.hosts != nil })
        let ofRouters = region.redirections
        // Only a VIP that another translation leads to is a step on the way from other addresses.
        let targets = Set(ofRouters.flatMap(\.to) + region.vips.flatMap(region.whole.servers).map(\.address))
        redirections =
            ofRouters
            + region.vips.filter { $0.addresses.contains(where: targets.contains) }.map {
                ($0.path.tenant, Addresses(addresses: $0.addresses), region.whole.servers(of: $0).map(\.address))
            }
        routesBySource = region.routers.contains { $0.routes.contains { $0.source != nil } }
        redirected = Addresses(ofRouters.flatMap(\.from.ranges))
    }

    /// The gaps since the last call.
    func takeGaps() -> Set<Gap> {
        exchange(&prober.gaps, with: []).union(budget.gaps)
    }

    func isForeign(_ id: TerminalID) -> Bool {
        if case .router(let path) = id { return tenant ?? path.tenant != path.tenant }
        return tenant != nil && byID[id]?.tenant != tenant
    }

    /// Whether any address of a terminal belongs to a party.
    func includes(_ party: Party, _ terminal: Terminal) -> Bool {
        switch party {
        case .anything: true
        case .outside: terminal.leadsOutside || isForeign(terminal.id)
        case .network(let network):
            // Private addresses of other tenants mean nothing here.
            (terminal.leadsOutside || !isForeign(terminal.id))
                && !terminal.addresses.isDisjoint(Addresses(networks: [network]))
        case .port(let path): terminal.port.path == path
        case .device(let path): terminal.port.path.device == path
        case .group(let path):
            partition.namedPorts[party]?.contains(terminal.port.path)
                ?? (terminal.tenant == path.tenant && terminal.port.security.contains(path.name))
        }
    }

    /// - Parameter focus: one end must be among these.
    func ways(
        from: Party, to: Party, services: Range<Int> = Service.all, family: AddressFamily? = nil,
        vips: VIPFocus = VIPFocus(), side: ChangeScope.Side = .either, focus: (TerminalID) -> Bool = { _ in true }
    ) -> [Way: [OpenServices]] {
        func isFocused(_ id: TerminalID) -> Bool {
            if case .server(let path) = id, let number = partition.kept[path] { return isFocused(.machines(number)) }
            return !isForeign(id) && focus(id)
        }
        let question = Question(from: from, to: to, services: services, family: family)
        guard budget.take(terminals.count / 16) else { return [:] }
        let servers = terminals.filter { includes(to, $0) }
        let receivers = servers + singleServers.filter { includes(to, $0) }
        let wanted = to == .anything ? nil : destinations(of: receivers, to)
        let inFocus = destinations(of: receivers.filter { isFocused($0.id) }, to)
        // A Service is reached only at its VIPs.
        let isService = partition.namedVIPs[to] != nil
        let all = isService ? [] : wanted.map(partition.addressClasses) ?? Array(partition.addresses.indices)
        let focused = isService ? [] : partition.addressClasses(in: inFocus)
        let clients = terminals.filter { includes(from, $0) }
        // Any address may be behind a trunk.
        let trunks =
            from.tenant != nil && to.tenant != nil
            ? [] : terminals.filter { if case .trunk = $0.port.vlan { true } else { false } }
        noteGaps(of: clients + servers + trunks, hasStrangers: from.tenant == nil)
        notePublishedGaps(of: servers, hasStrangers: from.tenant == nil)
        noteUnknownHosts(from: clients, to: to, servers)
        var found: [Way: [OpenServices]] = [:]
        let hasPublishedPorts = !region.publishedPorts.isEmpty
        var pairs = 0
        // Hosts send nothing but the clients of frontends and of provider addresses.
        for client in clients where !(client.port.path.isOutside && client.granted.isEmpty) && !budget.isSpent {
            let isOfInterest = side == .either && isFocused(client.id)
            for (source, address) in sources(of: client, in: from) where family ?? address.family == address.family {
                for destination in isOfInterest ? all : focused {
                    if budget.isSpent { return found }
                    // Even pairs that need no probe take time.
                    pairs += 1
                    if pairs % 16 == 0 { budget.take() }
                    guard
                        let target = partition.addresses[destination].samples.first(where: {
                            $0 != address && !client.declared.contains($0)
                        }),
                        target.family == address.family, client.sends(to: target),
                        !hasPublishedPorts || !Transit.contains(Prefix(target))
                    else { continue }
                    let asked = Services(services).subtracting(partition.endpoints[target] ?? Services())
                    walk(FirstPacket(source: address, destination: target, service: 0), asked, from: client) {
                        arrival, passage in
                        guard isOfInterest || isFocused(arrival.at), ends(arrival, target, in: to) else {
                            return
                        }
                        if isLost(arrival, target) { return }
                        let way = Way(
                            from: client.id, to: arrival.at, source: source, destination: destination,
                            isFromDeclared: client.declared.contains(address), isToDeclared: arrival.isDeclared,
                            placement: arrival.placement)
                        found[way, default: []].add(passage())
                    }
                }
            }
        }
        if !partition.frontends.isEmpty {
            addFrontendWays(to: &found, question, wanted: wanted, focused: inFocus, vips, isFocused)
        }
        return found
    }

    /// Hosts forward nothing to the transit network, nor back to their attachments or to the sender's own provider
    /// addresses.
    func isLost(_ arrival: ProbeResult.Arrival, _ target: IPAddress) -> Bool {
        guard case .edge(let port) = arrival.at, arrival.vip == nil, port.isOutside else { return false }
        return Transit.contains(Prefix(target))
            || byID[arrival.at]?.granted.contains(target.number) == true && !redirected.contains(target.number)
            || hostRouted.contains(target.number) && !redirected.contains(target.number)
    }

    /// Probes the first service, then the first that may fare differently, and so on. The same for source ports.
    func walk(
        _ start: FirstPacket, _ services: Services, from client: Terminal,
        _ take: (ProbeResult.Arrival, () -> OpenServices) -> Void
    ) {
        var probe = start
        var seen: Set = [Int(probe.sourcePort)]
        var unseen = Array(seen)
        var seenLists: Set<ProbeResult.PortList> = []
        while let sourcePort = unseen.popLast() {
            probe.sourcePort = UInt16(sourcePort)
            for range in services.ranges {
                probe.service = range.lowerBound
                while probe.service < range.upperBound, !budget.isSpent {
                    var result = prober.send(probe, from: client)
                    if result.readsHost { prober.gaps.formUnion(placements.complete(&result, of: probe, from: client)) }
                    let end = min(probe.service + result.span, range.upperBound)
                    for arrival in result.arrivals {
                        take(arrival) {
                            OpenServices(
                                services: Services(probe.service..<end), rules: arrival.prober.reasons(arrival.rules),
                                probe: probe, vip: arrival.vip)
                        }
                    }
                    if result.isHopeless, !routesBySource, !redirected.contains(probe.destination.number) { return }
                    let lists = result.sourcePorts.compactMap { seenLists.insert($0).inserted ? $1 : nil }
                    if !lists.isEmpty {
                        unseen += ([1] + lists.joined().sorted()).filter {
                            (1...0xffff).contains($0) && seen.insert($0).inserted
                        }
                    }
                    probe.service = end
                }
            }
        }
    }

    func ends(_ arrival: ProbeResult.Arrival, _ asked: IPAddress, in party: Party, isTranslated: Bool = false) -> Bool {
        let server = byID[arrival.at]
        switch party {
        case .anything: return true
        case .outside:
            return server != nil && isForeign(arrival.at) || server?.port.leadsOutside == true
                || server?.leadsOutside == true && !arrival.isDeclared
        case .network(let network):
            let isAtServer =
                arrival.isDeclared && !isForeign(arrival.at)
                && (isTranslated || arrival.vip != nil || redirected.contains(asked.number))
            return network.contains(asked) && !asked.isUnspecified
                || isAtServer && asked.family == network.family
                    && server?.declared.contains(where: network.contains) == true
        default: return server.map { includes(party, $0) } ?? false
        }
    }

    func sources(of client: Terminal, in party: Party) -> [(class: Int, address: IPAddress)] {
        let isOwnMachine = party == .outside && !isForeign(client.id) && !client.port.leadsOutside
        var addresses = isOwnMachine ? client.beyond : client.spare.union(client.beyond)
        if client.port.path.isOutside, party == .outside {
            // Published ports also serve clients with an address of the tenant's networks.
            addresses = Addresses.routed.subtracting(Addresses(networks: Transit.families.map(Transit.network)))
        }
        let others = partition.addressClasses(in: addresses).map { partition.addresses[$0].samples[0] }
        budget.take(others.count / 16)
        return ((isOwnMachine ? [] : client.declared) + others.filter { prober.neighbor($0, of: client.index) == nil })
            .compactMap { address in
                if case .network(let network) = party, !network.contains(address) { return nil }
                return partition.addressClass(of: address).map { ($0, address) }
            }
    }

    /// All addresses by which packets may come to some terminals.
    private func destinations(of servers: [Terminal], _ party: Party) -> Addresses {
        var found = servers.contains { !$0.beyond.isEmpty } ? .routed : Addresses(servers.flatMap(\.addresses.ranges))
        if case .network(let network) = party { found = Addresses(networks: [network]) }
        var before: Addresses?
        while exchange(&before, with: found) != found, budget.take(redirections.count / 4) {
            for redirection in redirections where redirection.to.contains(where: { found.contains($0.number) }) {
                found.formUnion(redirection.from)
            }
        }
        return found
    }

    private func noteGaps(of ends: [Terminal], hasStrangers: Bool) {
        for end in ends {
            let path = end.port.path
            if case .trunk = end.port.vlan {
                prober.gaps.insert(
                    Gap(tenant: end.tenant, text: "tagged frames on trunks of \(path.device) weren't analyzed"))
            }
            if region.whole.bridges[path.device]?.advertised.isEmpty == false, !end.declared.isEmpty, !end.isLeased,
                !end.declared.contains(where: { $0.family == .ipv6 })
            {
                prober.gaps.insert(
                    Gap(
                        tenant: end.tenant,
                        text: "SLAAC addresses of workloads on \(path.device) weren't analyzed"))
            }
        }
        if hasStrangers {
            prober.gaps.formUnion(
                region.fixtures.filter(region.dangles).compactMap { prober.distinctions[.port($0.path)]?.gap })
        }
    }
}

extension [OpenServices] {
    var services: Services { reduce(Services()) { $0.union($1.services) } }
    /// Those that need no special source port.
    var usual: [OpenServices] { filter { $0.probe.sourcePort == FirstPacket.usualPort } }

    /// The usual source port comes first, so others add only what it can't open. The same goes for rules with `domains`.
    mutating func add(_ passage: OpenServices) {
        var passage = passage
        if passage.probe.sourcePort != FirstPacket.usualPort || !passage.domains.isEmpty {
            let isUsual = passage.probe.sourcePort == FirstPacket.usualPort
            passage.services.subtract((isUsual ? usual : self).filter { $0.needsNoOtherNames(than: passage) }.services)
        }
        guard let first = passage.services.ranges.first else { return }
        passage.probe.service = first.lowerBound
        if let same = firstIndex(where: {
            $0.rules == passage.rules && $0.vip == passage.vip && $0.probe.sourcePort == passage.probe.sourcePort
        }
        ) {
            self[same].services.formUnion(passage.services)
        } else {
            append(passage)
        }
    }
}
