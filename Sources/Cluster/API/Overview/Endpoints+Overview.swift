// SPDX-License-Identifier: Apache-2.0
import Answers
import Consensus
import Endpoints
import Fields
import HTTP
import Store
import Topology
import Wire

/// The caller, and how current the node is.
private struct SessionAnswer: Codable, Sendable {
    var who: String
    var role: String
    var cluster: String
    /// Hidden from tenants.
    var node: String?
    var revision: UInt64
    var hasLeader: Bool
}

/// Endpoints that sum up the cluster for dashboards.
struct OverviewEndpoints {
    private let node: any NodeInterface
    private let poller: HostPoller

    init(node: any NodeInterface) {
        self.node = node
        poller = HostPoller(node)
    }

    var all: [Endpoint] {
        let lists = MapEndpoints(node: node) { call, list in
            let hosts = try await call.flag("fresh") ? poller.freshStates() : poller.statesAtOnce()
            return try await node.reports.threads.search(for: call.caller.role, on: .lists) { try list(facts(hosts)) }
        }
        return [session, overview, traffic] + lists.all
    }

    private func facts(_ hosts: HostStates) -> PortFacts {
        var facts = PortFacts(hosts: hosts, topology: node.replica.state.topology)
        for lease in StateAnswer.Lease.all(node.reports.agent, on: { _ in true }) where lease.isTaken {
            if let port = PortPath(lease.port) { facts.leases[port, default: []].append(lease.address) }
        }
        return facts
    }

    private var session: Endpoint {
        var endpoint = Endpoint.typed(
            .get, "/v1/session", id: "session",
            "The caller's name and role, and this node's revision. Cheap enough to poll.", []
        ) { [node] call in
            let (cluster, revision) = node.replica.withState { ($0.cluster?.name ?? "", $0.topology.revision) }
            return SessionAnswer(
                who: call.caller.name, role: call.caller.role?.description ?? "", cluster: cluster,
                node: call.caller.tenant == nil ? node.name : nil, revision: revision,
                hasLeader: node.replica.agreement.leader != nil)
        }
        endpoint.effort = .usual
        return endpoint
    }

    private var overview: Endpoint {
        .typed(
            .get, "/v1/overview", id: "overview",
            "Problems with their remedies, hosts and uplinks. Up to ten seconds old.", []
        ) { [self] call in
            OverviewAnswer(try await poller.states(), in: node.replica.state.topology, for: call.caller.tenant)
        }
    }

    private var traffic: Endpoint {
        .typed(
            .get, "/v1/traffic", id: "traffic",
            "Packets that passed and were dropped in the last five minutes, over time.",
            [
                .query(
                    "of", .string(), "Only traffic to or from this `tenant`, `tenant/device` or `tenant/device/port`."
                )
            ]
        ) { [node] call in
            let subject = call.query["of"] ?? call.caller.tenant
            try call.mayRead(subject?.split(separator: "/").first.map(String.init))
            let (hosts, silent) = try await Questions.series.askAll(node) { _ in ["of": subject] }
            return hosts.reduce(into: TrafficSeries(silent: call.visible(silent))) { $0.add($1.answer) }
        }
    }
}
