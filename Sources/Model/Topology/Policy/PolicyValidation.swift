// SPDX-License-Identifier: Apache-2.0
import Wire

/// Validation of filters, chains and groups.
extension Topology {
    /// A chain of a tenant, by its own name.
    package func chain(_ name: String, of tenant: String) -> Chain? {
        chains[DevicePath(tenant: tenant, name: name)]
    }

    func check(_ chain: Chain, _ found: inout [Problem]) {
        if chain.rules.count > Chain.rulesPerChain {
            found.add(
                "chain \(chain.path)", "has \(chain.rules.count) rules, but the limit is \(Chain.rulesPerChain)",
                remedy: "move some rules to another chain and jump to it, or use address groups")
        }
        var ids: Set<String> = []
        for rule in chain.rules {
            let name = "chain \(chain.path) rule \(rule.id)"
            if !ids.insert(rule.id).inserted {
                found.add(name, "appears twice", remedy: "give each rule of the chain a unique id")
            }
            check(rule.condition, name, chain.path.tenant, allowsDomains: rule.action == .accept, &found)
            if case .jump(let other) = rule.action, self.chain(other, of: chain.path.tenant) == nil {
                found.add(
                    name, "chain \(other) does not exist",
                    remedy: "add the chain to tenant \(chain.path.tenant), or jump to another")
            }
        }
    }

    /// Checks for cycles and excessive depth in all chains of a tenant: one change may close a cycle through others.
    func checkJumps(of tenant: String, _ found: inout [Problem]) {
        let graph = JumpGraph(of: tenant, in: self)
        func text(_ path: [Int]) -> String { path.map { graph.chains[$0].path.name }.joined(separator: " -> ") }
        for number in graph.invalid.prefix(Problem.maxReported) {
            let name = "chain \(graph.chains[number].path)"
            if let path = graph.cycle(from: number) {
                found.add(
                    name, "jumps back to itself: \(text(path))",
                    remedy: "remove one of these jumps: packets would loop forever")
            } else if let path = graph.deepPath(from: number) {
                found.add(
                    name, "jumps more than \(Chain.depth) chains deep: \(text(path))",
                    remedy: "nest fewer chains")
            }
        }
    }

    /// Conditions usually exclude each other, so this lies far above the rules that the simulator evaluates for one packet.
    private static let maxExpandedRules = 10_000_000

    /// Reports a chain whose jumps multiply beyond the limit, unless the tenant had a chain as large before. This is no check
    /// of the Raft log, where released versions accept such chains.
    package func expansionProblem(of tenant: String, since old: Topology) -> Problem? {
        let graph = JumpGraph(of: tenant, in: self)
        guard let (chain, size) = zip(graph.chains, graph.expandedSizes).max(by: { $0.1 < $1.1 }),
            size > Double(Self.maxExpandedRules), graph.invalid.isEmpty,
            size > JumpGraph(of: tenant, in: old).expandedSizes.max() ?? 0
        else { return nil }
        return Problem(
            "chain \(chain.path)",
            "a packet could visit more than \(Self.maxExpandedRules) rules through its jumps, which is the limit",
            remedy: "jump to each chain from fewer rules; an operator can override this with selvage apply --force")
    }

    func check(
        _ condition: Condition, _ name: String, _ tenant: String, allowsDomains: Bool = false, _ found: inout [Problem]
    ) {
        func problem(_ reason: String, _ remedy: String) { found.add(name, reason, remedy: remedy) }
        if let domains = condition.domains {
            if !allowsDomains || condition.isInverted {
                problem(
                    "has domains, which can only allow outbound traffic",
                    "use domains in an out rule of a security group, or in a chain rule that accepts and isn't inverted"
                )
            }
            if domains.count > DomainPattern.perRule {
                problem(
                    "has \(domains.count) domains, but the limit is \(DomainPattern.perRule)",
                    "use wildcards, or several rules")
            }
        }
        for group in [condition.inPortGroup, condition.outPortGroup, condition.ingressPortGroup].compactMap(\.?.value)
        where !isPortGroup(group, of: tenant) {
            problem("port group \(group) does not exist", "add it to tenant \(tenant), or specify another")
        }
        for group in [condition.sourceGroup, condition.destinationGroup].compactMap(\.?.value)
        where addressGroups[DevicePath(tenant: tenant, name: group)] == nil {
            problem("address group \(group) does not exist", "add it to tenant \(tenant), or specify another")
        }
        checkHeaders(of: condition, problem)
    }

    private func checkHeaders(of condition: Condition, _ problem: (String, String) -> Void) {
        if let vlan = condition.vlan?.value, vlan > 4094 {
            problem("VLAN \(vlan) does not exist", "use 1 to 4094, or 0 for untagged frames")
        }
        if let dscp = condition.dscp?.value, dscp > 63 { problem("DSCP \(dscp) does not exist", "use 0 to 63") }
        let families = Set(
            ((condition.sources?.value ?? []).union(condition.destinations?.value ?? [])).map(\.family))
        let sides = [condition.sources, condition.destinations].compactMap { $0 }
        if sides.count == 2, Set(sides[0].value.map(\.family)).isDisjoint(with: Set(sides[1].value.map(\.family))) {
            problem("source and destination are of different families", "use IPv4 or IPv6 for both")
        }
        for side in sides where side.value.isEmpty { problem("has an empty address list", "add at least one prefix") }
        if let etherType = condition.etherType, !etherType.isInverted, !families.isEmpty {
            let wanted: UInt16 = families.contains(.ipv4) ? EtherType.ipv4 : EtherType.ipv6
            if families.count == 1, etherType.value != wanted {
                problem(
                    """
                    matches both EtherType \(EtherType.name(of: etherType.value)) and \
                    \(families.contains(.ipv4) ? "IPv4" : "IPv6") addresses
                    """,
                    "leave the EtherType out: the addresses imply it")
            }
        }
        let ip = condition.ipProtocol
        let hasPorts = condition.sourcePorts != nil || condition.destinationPorts != nil
        if hasPorts {
            let carriers = [IPProtocol.tcp, IPProtocol.udp, IPProtocol.sctp]
            if ip == nil || ip?.isInverted == true || !carriers.contains(ip?.value ?? 0) {
                problem("matches on ports without a protocol that has them", "set protocol: tcp, udp or sctp")
            }
        }
        for ranges in [condition.sourcePorts, condition.destinationPorts].compactMap({ $0 }) {
            if ranges.value.isEmpty { problem("has an empty port list", "add at least one port") }
            for range in ranges.value.sorted() where range.first > range.last {
                problem("range \(range) ends before it begins", "write \(range.last)-\(range.first)")
            }
        }
        if condition.icmp != nil,
            ip == nil || ip?.isInverted == true || ![IPProtocol.icmp, IPProtocol.icmpv6].contains(ip?.value ?? 0)
        {
            problem("matches on an ICMP type without the protocol", "set protocol: icmp or icmpv6")
        }
        if let flags = condition.tcpFlags {
            if ip?.value != IPProtocol.tcp || ip?.isInverted == true {
                problem("matches on TCP flags without the protocol", "set protocol: tcp")
            }
            if flags.value.mask == 0 { problem("specifies no TCP flags", "add at least one, as in syn,!ack") }
        }
        if condition.fragment == .nonheader, condition.readsTransport {
            problem(
                "matches on ports, ICMP types or TCP flags, which non-first fragments don't have",
                "use fragment: header, or leave the fragment out")
        }
        if let states = condition.states, states.isEmpty {
            problem("specifies no state", "use new, established, related or invalid")
        }
    }

    func check(_ group: AddressGroup, _ found: inout [Problem]) {
        if group.members.count > AddressGroup.membersPerGroup {
            found.add(
                "address group \(group.path)",
                "has \(group.members.count) members, but the limit is \(AddressGroup.membersPerGroup)",
                remedy: "use shorter prefixes, or several groups")
        }
    }
}
