// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology
import Wire

/// Turns the observed traffic of some workloads into the narrowest security groups that allow it. Pure.
struct GroupSuggestion {
    /// Workloads that get one group.
    struct Subject: Sendable {
        /// How the user has named the workloads.
        enum Selector: Sendable, Equatable {
            case ports
            /// The pattern of a declaration, such as `web-*`.
            case pattern(String)
            case group
        }

        var group: String
        var ports: [Port]
        var selector = Selector.ports
        /// The inbound uses whose clients came from other networks.
        var external: Set<TrafficProfile.Use> = []
        var uses: [TrafficProfile.Use: TrafficProfile.Evidence] = [:]
        /// The DNS names for which its workloads have resolved their servers.
        var names: [IPAddress: Set<DomainPattern>] = [:]
    }

    private struct Service: Hashable {
        var ipProtocol: UInt8
        var port: UInt16?
        /// `nil`: the peers are listed by address.
        var group: String?

        var rule: Value {
            var rule: Value = ["protocol": .string(IPProtocol.name(of: ipProtocol))]
            let isICMP = [IPProtocol.icmp, IPProtocol.icmpv6].contains(ipProtocol)
            rule[isICMP ? "icmp" : "port"] = port.map { .integer(Int($0)) }
            return rule
        }
    }

    /// A service with more peers than this is opened to everybody.
    static let maxPeers = 32
    private static let maxListedFailures = 10
    private static let restriction = "admits only the outside clients that were seen"

    let subjects: [Subject]
    /// The tenant's workloads by their configured and leased addresses.
    let workloads: [IPAddress: Port]

    /// See ``Topology/networksClosedToDomains(of:)``.
    let closedToDomains: Set<Prefix>

    /// What the rules may lack, or guess.
    var caveats: [String] {
        subjects.flatMap { subject -> [String] in
            let failed = subject.uses.filter { $0.value == .failed }.keys.map { use in
                let service = IPProtocol.name(of: use.ipProtocol) + (use.port.map { " \($0)" } ?? "")
                return "\(service) \(use.isInbound ? "from" : "to") \(use.peer)"
            }.sorted()
            var found: [String] = []
            if subject.uses.values.allSatisfy({ $0 == .failed }) {
                found.append("\(subject.group) had no connections, so it allows nothing.")
            }
            if !failed.isEmpty {
                let more =
                    failed.count > Self.maxListedFailures ? ", and \(failed.count - Self.maxListedFailures) more" : ""
                found.append(
                    "\(subject.group) leaves out unanswered attempts: \(failed.prefix(Self.maxListedFailures).joined(separator: ", "))\(more)."
                )
            }
            if !domainRules(of: subject).isEmpty {
                found.append(
                    "\(subject.group) allows servers by name, so lookups of other names will fail. A name also opens other sites at its addresses."
                )
            }
            for rule in rules(of: subject, isInbound: true)
            where rule["description"]?.text?.contains(Self.restriction) == true {
                let service = [rule["protocol"], rule["port"]].compactMap { $0?.text }.joined(separator: " ")
                found.append(
                    "\(subject.group) admits to \(service) only the outside clients that were seen. For a public service, remove network from that rule."
                )
            }
            return found
        }
    }

    /// The new groups, for `securityGroups` of a manifest.
    var groups: [Value.Member] {
        subjects.map { subject in
            let (inbound, outbound) = (rules(of: subject, isInbound: true), rules(of: subject, isInbound: false))
            return .init(subject.group, ["in": .array(inbound), "out": .array(outbound)])
        }
    }

    private func rules(of subject: Subject, isInbound: Bool) -> [Value] {
        let uses = subject.uses.filter { use, evidence in
            let isAllowedByName =
                !isInbound && subject.names[use.peer] != nil && !closedToDomains.contains { $0.contains(use.peer) }
            return use.isInbound == isInbound && evidence != .failed && !isAllowedByName
        }
        let services = Dictionary(grouping: uses) { use, _ in
            Service(ipProtocol: use.ipProtocol, port: use.port, group: group(of: use.peer, isInbound: isInbound))
        }
        var rules = services.sorted {
            ($0.key.ipProtocol, $0.key.port ?? 0, $0.key.group ?? "") < (
                $1.key.ipProtocol, $1.key.port ?? 0, $1.key.group ?? ""
            )
        }.map { service, uses -> Value in
            var rule = service.rule
            var remarks = [Self.remark(for: uses.map(\.value).min())].compactMap(\.self)
            if let group = service.group {
                rule["group"] = .string(group)
            } else if uses.count <= Self.maxPeers {
                let peers = uses.map(\.key.peer).sorted().map(Value.text)
                rule["network"] = peers.count == 1 ? peers[0] : .array(peers)
                if uses.contains(where: { subject.external.contains($0.key) }) { remarks.append(Self.restriction) }
            } else {
                remarks.append("\(uses.count) addresses were seen")
            }
            if !remarks.isEmpty { rule["description"] = .string(remarks.joined(separator: "; ")) }
            return rule
        }
        if !isInbound { rules = domainRules(of: subject) + rules }
        guard rules.isEmpty, !isInbound else { return rules }
        return [
            [
                "protocol": "icmp", "icmp": .integer(3), "group": .string(subject.group),
                "description": "placeholder: a group without out rules allows all egress",
            ]
        ]
    }

    /// Includes names with addresses that `domains` never match, because their lookups would fail otherwise.
    private func domainRules(of subject: Subject) -> [Value] {
        var names: [Service: Set<DomainPattern>] = [:]
        for (use, evidence) in subject.uses where !use.isInbound && evidence != .failed {
            guard let known = subject.names[use.peer] else { continue }
            names[Service(ipProtocol: use.ipProtocol, port: use.port), default: []].formUnion(known)
        }
        return names.sorted { ($0.key.ipProtocol, $0.key.port ?? 0) < ($1.key.ipProtocol, $1.key.port ?? 0) }
            .flatMap { service, patterns in
                let all = patterns.sorted().map(Value.text)
                return stride(from: 0, to: all.count, by: DomainPattern.perRule).map { start in
                    service.rule.merging(["domains": .array(Array(all[start...].prefix(DomainPattern.perRule)))])
                }
            }
    }

    private static func remark(for evidence: TrafficProfile.Evidence?) -> String? {
        switch evidence {
        case .openBefore: "was open already, so the direction is a guess"
        case .oneWay: "got no replies"
        default: nil
        }
    }

    /// `nil` if only the address identifies the peer.
    private func group(of peer: IPAddress, isInbound: Bool) -> String? {
        // Rules for sent packets know only the configured addresses of a group's members.
        guard let port = workloads[peer], isInbound || port.addresses.contains(where: { $0.address == peer }) else {
            return nil
        }
        if let subject = subjects.first(where: { $0.ports.contains { $0.path == port.path } }) { return subject.group }
        // A container's address may change.
        return port.takesDeclarations && port.guest == nil ? port.security.min() : nil
    }
}
