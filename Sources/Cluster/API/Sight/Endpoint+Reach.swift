// SPDX-License-Identifier: Apache-2.0
import Endpoints
import Fields
import Reachability
import Store
import Synchronization
import Topology
import Wire

extension Endpoint {
    static func reach(on node: any ReplicatedNode) -> Endpoint {
        let form = "a port, a bridge, `group NAME`, an origin, an address, a network or `outside`. Default: all."
        return .typed(
            .get, "/v1/reach", id: "reach", "All connections that can be opened.",
            [
                .query("from", .string(), "Clients: \(form)"), .query("to", .string(), "Servers: \(form)"), .tenant,
                .stale,
            ]
        ) { call in
            let topology = try await node.state(for: call).topology
            let tenant = try call.tenant
            let hasLeft = Atomic(false)
            return try await withTaskCancellationHandler {
                try await node.search(for: call.caller) {
                    var ends = try ["from", "to"].map {
                        try call.query[$0].map { try topology.party(namedOrMadeFor: $0, of: tenant) } ?? .anything
                    }
                    if case .port(let path) = ends[1], call.query["to"] != "\(path)", let port = topology.ports[path],
                        let address = try topology.address(ofNode: port, for: call.caller.tenant)
                    {
                        ends[1] = .network(Prefix(address))
                    }
                    let answer = ReachAnswer(
                        from: ends[0], to: ends[1], in: node.forAnalysis(topology), tenant: tenant,
                        viewer: call.caller.tenant,
                        budget: Budget { hasLeft.load(ordering: .relaxed) })
                    if hasLeft.load(ordering: .relaxed) { throw CancellationError() }
                    return answer
                }
            } onCancel: {
                hasLeft.store(true, ordering: .relaxed)
            }
        }
    }
}
