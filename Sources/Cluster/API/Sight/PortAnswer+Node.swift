// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Fabric
import FlowState
import FlowTables
import Linux
import Simulation
import Store
import Topology
import Wire

/// One host's part of a ``PortAnswer``.
struct PortOnHost: Codable, Sendable {
    var counts: [PortAnswer.Count]
    var isBound = false
    var problem: String?
    var connections: [StateAnswer.Connection] = []
}

extension Questions {
    static let measures = NodeQuestion("measures", "", ["port": "", "viewer": ""], by: .members, on: .details) {
        node, arguments in
        guard let port = PortPath(arguments["port"] ?? "").flatMap({ node.agent.topology.ports[$0] }) else {
            return PortOnHost(counts: [])
        }
        return PortOnHost(port, node.agent, isForTenant: arguments["viewer"] != nil)
    }
}

extension DropReason {
    /// The reason that a tenant gets for drops in other tenants.
    static let abroad = "dropped outside the tenant"
}

extension RuleName {
    var words: String { "\(list), rule \(rule): \(text)" }
}

extension PortOnHost {
    private static let mostConnections = 100

    fileprivate init(_ port: Port, _ agent: Agent, isForTenant: Bool) {
        counts = agent.measures(of: port.path).map { measure, amount in
            let isHidden = isForTenant && measure.isAbroad
            return .init(
                direction: measure.isSent ? "sent" : "received",
                reason: isHidden ? DropReason.abroad : measure.drop?.rawValue,
                rule: isHidden ? nil : measure.rule?.words, amount: amount)
        }
        guard let binding = agent.bindings().first(where: { $0.port == port.path }) else { return }
        isBound = binding.number != nil
        // The reason may name the host's own interfaces and addresses.
        problem =
            binding.problem.map { isForTenant ? "its host can't use its interface" : $0 }
            ?? agent.spoofedSources()[port.path]
        connections = Self.connections(of: port, agent)
    }

    private static func connections(of port: Port, _ agent: Agent) -> [StateAnswer.Connection] {
        let own = Set(agent.addresses(of: port))
        let near = agent.topology.ports.linked(of: port.path.device).compactMap(\.peer?.device).filter {
            $0.tenant == port.path.device.tenant
        }
        let zones = Dictionary(near.map { (Tag.router($0), $0) } + [(.bridge(port.path.device), port.path.device)]) {
            $1
        }
        agent.collectConnections()
        let translated = agent.state.translations(limit: 100 * mostConnections) {
            zones[$0.zone] != nil && (own.contains($0.original.source) || own.contains($0.reply.source))
        }
        let forms = Set(translated.flatMap { [$0.original, $0.reply.reversed] })
        let plain = agent.state.connections(limit: mostConnections) {
            zones[$0.zone] != nil && (own.contains($0.tuple.source) || own.contains($0.tuple.destination))
                && !forms.contains($0.tuple)
        }
        let checkers = Port.monitorSources.map(\.address)
        let all =
            translated.filter { !checkers.contains($0.original.source) }.map { ($0.original, ($0.zone, $0.life)) }
            + plain.map { ($0.tuple, ($0.zone, $0.life)) }
        let now = monotonicNanoseconds()
        return Dictionary(all) { first, _ in first }.sorted { $0.value.1.used > $1.value.1.used }.prefix(
            mostConnections
        ).map { tuple, row in
            StateAnswer.Connection(
                tuple, row.1, zone: zones[row.0]?.description ?? "", agent.state.lifetimes(in: row.0), now: now)
        }
    }
}

extension PortAnswer {
    init(
        _ port: Port, in topology: Topology, _ hosts: [(host: String, answer: PortOnHost)], silent: [String],
        leases: [StateAnswer.Lease]
    ) {
        let home = hosts.first { $0.host == port.host }?.answer
        let state =
            switch port.attachment {
            case _ where !port.isEnabled: "disabled"
            case .none: "unbound"
            case .peer: "linked"
            case .exterior: home.map { $0.isBound ? "up" : "down" } ?? "unknown"
            }
        self.init(
            port: "\(port.path)", state: state, counts: [], leases: leases, names: [],
            connections: home?.connections ?? [], silent: silent)
        problem = state == "unknown" ? "the node on its host isn't responding" : home?.problem
        counts = Dictionary(hosts.flatMap(\.answer.counts).map { ([$0.direction, $0.reason, $0.rule], $0) }) { a, b in
            Count(direction: a.direction, reason: a.reason, rule: a.rule, amount: a.amount + b.amount)
        }.values.sorted {
            ($1.direction, $0.reason ?? "", $0.rule ?? "") < ($0.direction, $1.reason ?? "", $1.rule ?? "")
        }
        if case let groups = topology.security(of: port), groups != port.security { defaultGroups = groups.sorted() }
        let domain = port.peer == nil ? topology.bridges[port.path.device]?.names?.domain : nil
        names =
            domain.map { domain in
                ([port.path.name] + port.aliases.sorted()).map { "\($0).\(port.path.device.name).\(domain)" }
            } ?? []
    }
}
