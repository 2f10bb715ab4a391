// SPDX-License-Identifier: Apache-2.0
import Endpoints
import Fields
import HTTP
import Store
import Topology
import Wire

/// Endpoints that list the network briefly. They read this node's state, so they work without a majority.
struct MapEndpoints {
    let node: any ReplicatedNode
    /// Runs a job on a thread that may block.
    let run: @Sendable (Call, _ list: @escaping @Sendable (PortFacts) throws -> Reply) async throws -> Reply

    var all: [Endpoint] { [map, search, workloads] }

    private var map: Endpoint {
        list("map", "Routers and bridges, with their links and the states of their ports.", [.tenant]) {
            call, state, facts in
            MapAnswer(state, of: try call.tenant, facts)
        }
    }

    private var search: Endpoint {
        let parameters: [Endpoint.Parameter] = [
            .query("text", .string(), "A substring to search for. Default: match everything."), .tenant,
            .query("device", .name(2), "Only ports of this `tenant/device`."),
            .query("limit", .integer(1...1000), "Default: 20."),
        ]
        return list(
            "search", "Ports, devices, groups, chains, VIPs and pools by name, origin, address or MAC.", parameters
        ) {
            call, state, facts in
            ObjectSearch(String((call.query["text"] ?? "").prefix(256)), in: state.topology, facts)
                .rows(
                    of: try call.tenant, device: call.query["device"].flatMap { DevicePath($0) },
                    limit: try call.number("limit", 1...1000) ?? 20)
        }
    }

    func list<Result: Codable & Sendable>(
        _ name: String, _ summary: String, _ parameters: [Endpoint.Parameter],
        _ answer: @escaping @Sendable (Call, ClusterState, PortFacts) throws -> Result
    ) -> Endpoint {
        Endpoint(
            method: .get, path: "/v1/\(name)", id: name, tag: "insight", summary: summary, access: .known,
            parameters: parameters,
            answers: [.init(status: 200, text: "The result.", schema: Schema(of: Result.self))], problems: [403, 503]
        ) { [self] call in
            try await run(call) { try .json(try answer(call, node.replica.state, $0)) }
        }
    }
}
