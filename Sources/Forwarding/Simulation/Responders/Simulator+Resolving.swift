// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// DNS for rules with `domains`: which queries a port may send, and what their replies open.
extension Simulator {
    /// A row to store before a DNS reply is sent.
    package typealias NameRow = (row: ResolvedName, terms: ResolvedName.Terms)

    /// Whether a port's security groups let a query for an external name leave.
    mutating func mayResolve(_ name: String, at index: Int32) -> Bool {
        let (groups, restricts) = fabric.queryRules(of: PortIndex(index))
        return !restricts || rule(allowing: name, in: groups, at: index) != nil
    }

    private mutating func rule(allowing name: String, in lists: [RuleListName], at index: Int32) -> String? {
        let tenant = portRecords[Int(index)].tenant
        for candidate in [name] + state.names(of: .alias(name), at: fabric.trackingID(of: PortIndex(index))).sorted() {
            for list in lists {
                guard let id = fabric.rule(matching: candidate, in: list, of: tenant) else { continue }
                return "\(list), rule \(id)" + (candidate == name ? "" : ", as a CNAME target of \(candidate)")
            }
        }
        return nil
    }

    /// Adds a trace line about the rules that a forwarded query's reply can open.
    mutating func noteRule(allowing name: String, at index: Int32) {
        let lists =
            fabric.queryRules(of: PortIndex(index)).groups
            + fabric.chainsWithDomains(of: portRecords[Int(index)].tenant)
        if lists.isEmpty { return }
        let text = rule(allowing: name, in: lists, at: index).map { "the name matches \($0)" }
        note("dns", Int(index), text ?? "no rule's domains match the name, so the reply opens nothing")
    }

    /// Counts a query as rejected by the default rule of the port's security groups.
    mutating func block(_ name: String, at index: Int32) {
        let chain = portRecords[Int(index)].sentChain
        guard let view = fabric.tables.policy.chains[Int(chain)] else { return }
        let rule = RuleReference(chain: chain, rule: view.entries[view.count - 1].rule)
        verdict.rules.append(rule)
        verdict.blockedName = name
        if isTracing { noteRule(rule) }
        drop(.filterRejected, at: index)
        if isTracing { noteDenial(by: chain, at: index) }
    }

    /// Takes a query for a server of the port's `dnsProxy`. Returns true if the frame ends here.
    ///
    /// The host sends the query anew, past all rules. So the packet first walks on, and is relayed only if it would arrive.
    @inline(never)
    mutating func relayQuery(
        _ index: Int32, _ port: InPlace<PortRecord>, _ device: Tag, _ packet: borrowing SimulatedPacket
    ) -> Bool {
        guard key.etherType == EtherType.ipv4 || key.etherType == EtherType.ipv6, isForDNSPort else { return false }
        verdict.mask.include(.hasVLAN)
        verdict.mask.includeDestination(prefix: 128)
        guard !key.hasVLAN, fabric.tables.dnsProxies[index]?.contains(key.ipDestination) == true else { return false }
        verdict.isCacheable = false
        if key.ipProtocol == IPProtocol.udp || key.isSYN {
            let before = (verdict: verdict, current: current, key: key, assumed: assumed.take())
            enterBehindServices(index, port, device, packet)
            assumed = before.assumed
            // The workload chooses the MAC, so it could address a neighbor whom its rules allow.
            guard let delivery = soleDelivery,
                delivery.key.etherDestination != before.key.etherDestination || hasDestination(delivery)
                    || portRecords[Int(delivery.port.value)].side >= .unknown && mayReply(to: delivery)
            else { return true }
            let trace = verdict.trace
            (verdict, current, key, written) = (before.verdict, before.current, before.key, FlowMask())
            verdict.trace = trace.filter { $0.stage != "out" }
        }
        var client = BridgeClient(
            tenant: port.tenant, port: port.tag, mac: key.etherSource, serverMAC: key.etherDestination,
            address: key.ipSource, serverAddress: key.ipDestination, sourcePort: key.sourcePort)
        client.isRelayed = true
        takeQuery(of: client, resolvers: [key.ipDestination], at: index, packet)
        return true
    }

    /// Calls `store` with each row that the reply to a forwarded query yields. Returns false as soon as `store` does.
    package mutating func forEachRow(of reply: [UInt8], to question: NameQuestion, _ store: (NameRow) -> Bool) -> Bool {
        let asked = question.query.name
        guard let index = fabric.port(question.client.port),
            let resolution = DNSReply(reply, to: question.query)?.resolution(of: asked),
            !resolution.addresses.isEmpty || !resolution.aliases.isEmpty
        else { return true }
        let (port, tenant) = (fabric.trackingID(of: index), question.client.tenant)
        let grace =
            fabric.topology.settings[fabric.path(index).device.tenant]?.lifetimes[.domains] ?? ResolvedName.defaultGrace
        // A CNAME target stands for the names that led to it. It is worth a row of its own only if a rule names it.
        var names = state.names(of: .alias(asked), at: port).map { [fabric] in
            (name: $0, pattern: fabric.pattern(matching: $0, of: tenant))
        }
        if case let pattern = fabric.pattern(matching: asked, of: tenant), names.isEmpty || pattern != nil {
            names.append((asked, pattern))
        }
        let answers: [(answer: ResolvedName.Answer, ttl: UInt32)] =
            resolution.addresses.map { (.address($0.address), $0.ttl) }
            + resolution.aliases.filter { Self.isStorable($0.name) }.map { (.alias($0.name), $0.ttl) }
        let isMatched = names.contains { $0.pattern != nil }
        for (answer, ttl) in answers.prefix(isMatched ? .max : Self.unmatchedAnswersPerReply) {
            let known = state.names(of: answer, at: port)
            for (name, pattern) in names {
                let fits = known.contains(name) || known.count < ResolvedName.namesPerAnswer && Self.isStorable(name)
                guard let stored = fits ? name : pattern?.description else { continue }
                let terms = ResolvedName.Terms(
                    tenant: tenant, ttl: min(ttl, ResolvedName.maxTTL), grace: grace, isMatched: pattern != nil)
                guard store((ResolvedName(stored, answer, at: port), terms)) else { return false }
            }
        }
        return true
    }

    /// Limits the work for names that no rule needs, which every tenant resolves.
    private static let unmatchedAnswersPerReply = 64

    /// Escapes can make a name four times as long as it is in a message.
    private static func isStorable(_ name: String) -> Bool { name.utf8.count <= DomainPattern.maxLength }
}
