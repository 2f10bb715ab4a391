// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Simulation
import Topology
import Wire

/// An expectation that doesn't hold, or can't be decided. It names nothing of other tenants.
package struct Breach: Codable, Sendable, Equatable {
    package var tenant: String
    package var expectation: String
    /// A packet that shows it, or what is in the way of a decision.
    package var evidence: String
    package var isCertain: Bool
    /// For an undecided one: the expected path could exist only through tenants that are too large to analyze.
    package var needsOtherTenants = false
    /// For an undecided one: it names a declared workload that isn't running, which is no fault.
    package var awaitsWorkload = false
    /// Set where the analysis shows what to change.
    package var remedy: String?

    private enum CodingKeys: CodingKey { case tenant, expectation, evidence, isCertain }

    package var subject: String { "expectation \"\(expectation)\" of \(tenant)" }
    package var text: String { "\(subject) \(isCertain ? "is broken" : "can't be decided"): \(evidence)" }
}

extension Topology {
    /// Tests a tenant's expectations in a topology that has no problems.
    package func breaches(of tenant: String, budget: Budget = Budget()) -> [Breach] {
        let claims = claims(of: tenant)
        return claims.isEmpty ? [] : prepared().breaches(of: claims, tenant, budget)
    }

    /// Warnings about `cannot reach` expectations that a workload would break by joining a bridge. Joining is never refused.
    package func futureBreaches(of tenant: String) -> [String] {
        var claims = claims(of: tenant).filter { !$0.reaches }
        if claims.isEmpty { return [] }
        var emptyGroups = Set(pools.values(of: tenant).flatMap(\.members).compactMap(\.group))
        for case .group(let path) in claims.flatMap({ [$0.from, $0.to] }) where securityGroups[path] != nil {
            emptyGroups.insert(path.name)
        }
        for bridge in devices(of: tenant) where !emptyGroups.isEmpty {
            emptyGroups.subtract(ports.ports(of: bridge).flatMap(security(of:)))
        }
        let future = withFutureWorkloads(of: tenant, groups: emptyGroups).prepared().breaches(
            of: claims, tenant, Budget()
        ).filter(\.isCertain)
        claims.removeAll { claim in !future.contains { $0.expectation == claim.text } }
        let broken = claims.isEmpty ? [] : prepared().breaches(of: claims, tenant, Budget()).map(\.expectation)
        return future.filter { !broken.contains($0.expectation) }.map {
            "warning: \($0.subject) would break when a workload joins: \($0.evidence); set security on the bridge, or add a rule"
        }
    }

    private func claims(of tenant: String) -> [Claim] {
        (expectations(of: tenant)?.claims ?? []).compactMap { text -> Claim? in
            guard var claim = Claim(text, in: tenant) else { return nil }
            claim.from = resolved(claim.from)
            claim.to = resolved(claim.to)
            return claim
        }
    }

    private func breaches(of claims: [Claim], _ tenant: String, _ budget: Budget) -> [Breach] {
        let region = Region(Region.devices(around: devices(of: tenant), in: [self]), of: self)
        let spare = budget.copy()
        var results = test(claims, of: tenant, in: region, budget: budget)
        var (isSpent, tried) = (budget.isSpent, region.devices)
        // A large neighbor must not switch off the tenant's expectations. A path that exists without it exists with it, too.
        for keepsLinked in [true, false] where isSpent {
            let own = keepsLinked ? region.withoutNeighbors(of: tenant) : Region(Set(devices(of: tenant)), of: self)
            if exchange(&tried, with: own.devices) == own.devices { continue }
            let budget = spare.copy()
            for (index, alone) in test(claims, of: tenant, in: own, budget: budget).enumerated()
            where results[index]?.isCertain == false && alone?.isCertain != false {
                let claim = claims[index]
                if (alone == nil) == claim.reaches
                    || keepsLinked && claim.reaches && claim.from.tenant != nil && claim.to.tenant != nil
                {
                    results[index] = alone
                } else if let alone {
                    results[index]?.needsOtherTenants = true
                    results[index]?.evidence =
                        "other tenants are too large to analyze, and without them \(alone.evidence)"
                }
            }
            isSpent = budget.isSpent
        }
        return results.compactMap(\.self)
    }

    /// The result for each claim; `nil` if it holds.
    private func test(_ claims: [Claim], of tenant: String, in region: Region, budget: Budget) -> [Breach?] {
        guard budget.take(region.weight) else {
            return claims.map {
                Breach(
                    tenant: tenant, expectation: $0.text, evidence: "there are too many rules and addresses",
                    isCertain: false)
            }
        }
        let search = Search(
            region, Partition([region], parties: claims.flatMap { [$0.from, $0.to] }), tenant: tenant, budget: budget)
        return claims.map { claim in
            func breach(_ evidence: String, isCertain: Bool, remedy: String? = nil) -> Breach {
                Breach(
                    tenant: tenant, expectation: claim.text, evidence: evidence, isCertain: isCertain, remedy: remedy)
            }
            if let name = awaited(claim.from) ?? awaited(claim.to) {
                var undecided = breach("workload \(name) isn't running", isCertain: false)
                undecided.awaitsWorkload = true
                return undecided
            }
            if let name = missing(claim.from) ?? missing(claim.to) {
                return breach("there is no \(name)", isCertain: true, remedy: "create it, or remove the expectation")
            }
            let forbidden = claim.reaches ? nil : search.forbiddenWay(of: claim)
            let evidence = claim.reaches ? search.missingWay(of: claim) : forbidden?.evidence
            // Whether the result rests on a way that was found, or on none being there.
            let hasWay = (evidence == nil) == claim.reaches
            if let gap = search.takeGaps().filter({ $0.mayHideWays != hasWay }).map({ $0.text(for: tenant) }).min() {
                return breach(gap, isCertain: false)
            }
            return evidence.map { breach($0, isCertain: true, remedy: forbidden?.remedy) }
        }
    }

    /// A single name that is no bridge's may be a port's.
    private func resolved(_ party: Party) -> Party {
        guard case .device(let path) = party, bridges[path] == nil,
            let port = try? port(named: path.name, of: path.tenant), port.peer == nil
        else { return party }
        return .port(port.path)
    }

    /// The name of a declared workload that has no port now.
    private func awaited(_ party: Party) -> String? {
        switch party {
        case .port(let path) where ports[path] == nil && isDeclared(path): return path.name
        case .device(let path) where bridges[path] == nil:
            let candidates = devices(of: path.tenant).map { PortPath(device: $0, name: path.name) }
            return candidates.allSatisfy { ports[$0] == nil } && candidates.contains(where: isDeclared)
                ? path.name : nil
        default: return nil
        }
    }

    private func missing(_ party: Party) -> String? {
        switch party {
        case .port(let path) where ports[path] == nil || ports[path]?.peer != nil: "port \(path)"
        case .device(let path) where bridges[path] == nil: "bridge \(path), and no unique port with that name"
        case .group(let path) where securityGroups[path] == nil: "security group \(path)"
        default: nil
        }
    }
}

extension Claim {
    fileprivate var services: Range<Int> {
        guard let ipProtocol = ipProtocol ?? (reaches ? IPProtocol.icmp : nil) else { return Service.all }
        return Service.number(ipProtocol, port: ports?.first ?? 0)..<Service.number(ipProtocol, port: ports?.last ?? 0)
            + 1
    }
}

extension Search {
    fileprivate func forbiddenWay(of claim: Claim) -> (evidence: String, remedy: String)? {
        ways(from: claim.from, to: claim.to, services: claim.services, family: claim.family).compactMap {
            way, passages -> (String, String)? in
            guard let passage = passages.first else { return nil }
            let ends = [way.from, way.to].map {
                isForeign($0) || $0 == way.from && Transit.isEntry(passage.probe.destination) ? "outside" : name(of: $0)
            }
            let service = Service.words(Services(passage.probe.service..<passage.probe.service + 1))[0]
            var packet = "\(passage.probe.tuple)"
            if way.isThroughHost || Transit.isEntry(passage.probe.destination) {
                packet = "\(service), a published port,"
            }
            if [way.from, way.to].contains(where: isForeign) { packet = service }
            let rules = reasons(way, passage, for: tenant).map { "; \($0)" }.joined()
            let evidence = "\(packet) from \(ends[0]) reaches \(way.from == way.to ? "its neighbor" : ends[1])\(rules)"
            return (evidence, remedy(closing: way))
        }.min { $0 < $1 }
    }

    private func remedy(closing way: Way) -> String {
        guard !isForeign(way.to), let server = byID[way.to]?.port, server.isOfWorkload else {
            return "block it with an out rule in the client's security group, or with a chain on the router"
        }
        if server.security.isEmpty {
            return "\(server.path) has no security group: selvage set port \(server.path) security=GROUP"
        }
        return "narrow the security group rule that allows it, or change the groups of \(server.path)"
    }

    /// Each port of one party must reach each of the other. For addresses and the outside, any one will do.
    fileprivate func missingWay(of claim: Claim) -> String? {
        func members(_ party: Party) -> [TerminalID?] {
            party.tenant == nil ? [nil] : terminals.filter { includes(party, $0) }.map(\.id)
        }
        var open: [[TerminalID?]: Services] = [:]
        for (way, passages) in ways(from: claim.from, to: claim.to, services: claim.services, family: claim.family)
        where !way.isThroughHost && way.placement == nil {
            // A workload with a lease could use another address, but doesn't.
            let family = partition.addresses[way.source].samples[0].family
            let undeclared = [way.isFromDeclared ? nil : byID[way.from], way.isToDeclared ? nil : byID[way.to]]
                .compactMap(\.self)
            if undeclared.contains(where: {
                $0.isLeased && !$0.leadsOutside && $0.declared.map(\.family).contains(family)
            }) {
                continue
            }
            open[
                [claim.from.tenant == nil ? nil : way.from, claim.to.tenant == nil ? nil : way.to], default: Services()
            ].formUnion(passages.usual.filter(\.domains.isEmpty).services)
        }
        let servers = members(claim.to)
        for client in members(claim.from) {
            for server in servers {
                if client == server, case .machines(let number)? = client, partition.ports[number].count == 1 {
                    continue
                }
                var (server, missing) = (
                    server, Services(claim.services).subtracting(open[[client, server]] ?? Services())
                )
                if !missing.isEmpty, let ports = server.map(partition.ports(of:)) {
                    // VIP objects may lead to each port of the class.
                    guard
                        let port = ports.first(where: {
                            !missing.isSubset(of: open[[client, .server($0)]] ?? Services())
                        })
                    else { continue }
                    missing.subtract(open[[client, .server(port)]] ?? Services())
                    if byID[.server(port)] != nil { server = .server(port) }
                }
                guard let closed = missing.ranges.first else { continue }
                return explain(
                    closed.lowerBound, from: client.flatMap { byID[$0] }, to: server.flatMap { byID[$0] },
                    (claim.from, claim.to, claim.family))
            }
        }
        return nil
    }

    /// The fate of the most likely packet.
    func explain(
        _ service: Int, from client: Terminal?, to server: Terminal?,
        _ claim: (from: Party, to: Party, family: AddressFamily?)
    ) -> String {
        var wanted = server.map { $0.declared.isEmpty ? $0.addresses : Addresses(addresses: $0.declared) } ?? .routed
        if case .network(let network) = claim.to { wanted = Addresses(networks: [network]) }
        let targets = partition.addressClasses(in: wanted).flatMap { partition.addresses[$0].samples }
        for client in client.map({ [$0] })
            ?? terminals.filter({ includes(claim.from, $0) && !isForeign($0.id) && !$0.port.path.isOutside })
        {
            for (_, source) in sources(of: client, in: claim.from) where claim.family ?? source.family == source.family
            {
                let free = targets.filter { address in
                    server.map { !$0.declared.isEmpty || prober.neighbor(address, of: $0.index) == nil } ?? true
                }
                guard let target = free.first(where: { $0.family == source.family && $0 != source }) else { continue }
                let probe = FirstPacket(source: source, destination: target, service: service)
                return "\(probe.tuple) from \(client.port.displayName)"
                    + describe(prober.send(probe, from: client).stop)
            }
        }
        return
            """
            no \(Service.words(Services(service..<service + 1))[0]) gets \
            from \(client.map { "\($0.port.path)" } ?? "the source") \
            to \(server.map { "\($0.port.path)" } ?? "the destination")
            """
    }

    func describe(_ stop: ProbeResult.Stop?) -> String {
        guard let stop else { return " has no path to the destination" }
        let subject = stop.isOfAnswer ? " arrives, but its reply" : ""
        guard let reason = stop.reason, let port = stop.port.map(prober.fabric.path) else {
            return subject + " doesn't reach the expected port"
        }
        guard port.device.tenant == tenant ?? port.device.tenant else {
            return subject + " is dropped outside the tenant"
        }
        let rule = stop.rule.flatMap(prober.fabric.name).map { rule in
            let policies =
                region.whole.generatedChain(of: rule)?.policies(behind: rule.rule, droppedAt: region.whole.ports[port])
                ?? []
            return policies.isEmpty
                ? "\(rule.list), rule \(rule.rule): \(rule.text)" : "not allowed by " + policies.joined(separator: ", ")
        }
        let place = region.whole.ports[port]?.displayName ?? "\(port)"
        return subject + " is dropped at \(place): \(rule ?? reason.rawValue)"
    }
}
