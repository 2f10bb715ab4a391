// SPDX-License-Identifier: Apache-2.0
import Answers
import Reachability
import Topology
import Wire

extension TraceAnswer {
    /// Adds ``origins`` and ``summary``. They follow from the steps alone, so they tell a tenant no more than its own steps do.
    func explained(in topology: Topology) -> TraceAnswer {
        var (origins, summary): ([String], [[String]]) = ([], [])
        func port(at stage: String) -> Port? {
            steps.first { $0.stage == stage }?.port.flatMap { topology.ports[$0] }
        }
        let (sender, stop) = (port(at: "in"), port(at: "drop"))
        var direction = "ingress"
        for (place, step) in steps.enumerated() {
            let (stage, path) = (step.stage, step.path)
            var origin = step.port.flatMap { topology.ports[$0] }?.ownership.origin
            if stage == "vip", let vip = path.flatMap({ topology.vips[$0] }), let service = vip.ownership.origin {
                origin = service
                if origins.last != service {
                    summary.append([
                        "service",
                        "\(service) \(vip.transport) \(vip.port): "
                            + topology.choice(of: vip, in: steps.dropFirst(place + 1).first),
                    ])
                }
            } else if stage == "rule", let chain = path.flatMap({ topology.chains[$0] }), chain.manager != nil,
                let rule = chain.rules.first(where: { $0.id == step.rule })
            {
                let policies = chain.policies(behind: rule.id, droppedAt: stop)
                origin = policies.first ?? chain.ownership.origin
                if chain.ownership.origin?.hasPrefix("namespace:") == true {
                    direction = chain.path.name == sender?.filters.egress ? "egress" : "ingress"
                }
                let text = chain.isPolicyTier ? rule.tierDecision(by: policies, in: chain) : rule.decision(by: policies)
                if let text { summary.append([direction, text]) }
            }
            origins.append(origin ?? "")
        }
        if origins.allSatisfy(\.isEmpty) { return self }
        var answer = self
        (answer.origins, answer.summary) = (origins, summary)
        return answer
    }
}

extension Rule {
    fileprivate func tierDecision(by policies: [String], in chain: Chain) -> String? {
        guard let policy = policies.first else { return nil }
        let verb = action == .accept ? "allowed" : action == .return ? "passed to the next tier" : "denied"
        return "\(verb) by \(policy), rule \(chain.displayName(ofRule: id))"
    }

    fileprivate func decision(by policies: [String]) -> String? {
        let names = policies.joined(separator: ", ")
        switch action {
        case .drop, .reject: return policies.isEmpty ? nil : "denied: isolated by \(names), and no rule allows it"
        case .accept where !policies.isEmpty: return "allowed by \(names), rule \(id)"
        case .accept where condition.sender == .samePort: return "allowed: a pod always reaches itself"
        case .accept where condition.sender == .sameHost: return "allowed: a node always reaches its own pods"
        default: return nil
        }
    }
}

extension Topology {
    /// The endpoint that the step after a VIP's names, or else that step's own text.
    fileprivate func choice(of vip: VIP, in step: TraceStep?) -> String {
        guard let step else { return "no endpoint" }
        let members = servers(of: vip)
        if let address = step.server, let port = step.serverPort, members.contains(where: { $0.address == address }) {
            let workload = ports.linked(of: vip.routerPath).compactMap(\.peer?.device).filter {
                $0.tenant == vip.path.tenant
            }
            .flatMap { ports.ports(of: $0) }.first { $0.addresses.contains { $0.address == address } }
            let name = workload.map { ($0.ownership.origin ?? "\($0.path)") + " at " } ?? ""
            let count = Set(members.filter { $0.state == .up }.map(\.address).filter { $0.family == address.family })
                .count
            return "endpoint \(name)\(address) port \(port)" + (count > 1 ? ", one of \(count)" : "")
        }
        return step.stage == "nat" && !members.contains { $0.state == .up } ? "no endpoint is ready" : step.text
    }
}
