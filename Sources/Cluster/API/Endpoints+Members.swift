// SPDX-License-Identifier: Apache-2.0
import Endpoints
import Fields
import HTTP
import Store
import Topology

/// Endpoint for the health of pool members.
struct MemberEndpoints {
    let node: any NodeInterface

    var all: [Endpoint] { [members] }

    private static let view = Schema.named(
        "MemberView",
        [
            .init("member", Form<PoolMember>.record().schema, required: true, "The member, with its current address."),
            .init("workload", .name(3), "The port that a selector of the pool has found."),
            .init(
                "views",
                .array(
                    .object([
                        .init("router", .name(2), required: true, "A router behind whose addresses it is."),
                        .init(
                            "health", .string(values: ["up", "down", "unknown"]), required: true,
                            "Whether it gets new connections by what checks found; unknown while it was not checked."),
                        .init("reason", .string(), "What the last checks found."),
                        .init("since", .string(), "Since when it is up or down."),
                        .init("connections", .integer(0...Int.max), required: true, "Connections that it has."),
                    ])), required: true, "How it is, by router."),
        ])

    private var members: Endpoint {
        Endpoint(
            method: .get, path: "/v1/pools/{tenant}/{name}/members", id: "list-members", tag: "pools",
            summary: "Health of a pool's members: results of checks, since when, and number of connections.",
            access: .known, parameters: Pool.kind.parameters + [.stale],
            answers: [.init(status: 200, text: "The members, in their order.", schema: .array(Self.view))],
            problems: [404, 503]
        ) { [node] call in
            let key = try Pool.kind.key(call)
            try call.mayRead(key.tenant)
            let state = try await node.state(for: call)
            guard state.version(of: key) != nil else { throw APIError.notFound("pool \(key.name)") }
            return try .json(node.reports.members(of: key.name))
        }
    }
}
