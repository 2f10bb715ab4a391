// SPDX-License-Identifier: Apache-2.0
import Store
import Topology

/// Endpoint for the health of pool members.
struct MemberEndpoints {
    let node: any NodeInterface

    var all: [Endpoint] { [members] }

    private var members: Endpoint {
        Endpoint(
            method: .get, path: "/v1/pools/{tenant}/{name}/members", id: "list-members", tag: "pools",
            summary: "Health of a pool's members: results of checks, since when, and number of connections.",
            access: .known, parameters: ObjectKey.Kind.pool.parameters + [.stale],
            answers: [.init(status: 200, text: "The members, in their order.", schema: .array(Schemas.memberView))],
            problems: [404, 503]
        ) { [node] call in
            let key = try ObjectKey.Kind.pool.key(call)
            try call.mayRead(key.tenant)
            let state = try await ObjectEndpoints.state(call, node)
            guard state.version(of: key) != nil else { throw APIError.notFound("pool \(key.name)") }
            return try .json(node.reports.members(of: key.name))
        }
    }
}
