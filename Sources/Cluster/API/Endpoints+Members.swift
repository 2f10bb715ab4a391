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
            .init("workload", .name(3), "The port that the pool's selector matched."),
            .init(
                "views",
                .array(
                    .object([
                        .init("router", .name(2), required: true, "A router that load-balances to the member."),
                        .init(
                            "health", .string(values: ["up", "down", "unknown"]), required: true,
                            "Whether health checks allow new connections; unknown until the first check."),
                        .init("reason", .string(), "The result of the latest health checks."),
                        .init("since", .string(), "When the member's health last changed."),
                        .init("connections", .integer(0...Int.max), required: true, "Number of connections."),
                        .init(
                            "isDrained", .boolean,
                            "Set if the member's host is drained, so that other members are preferred."),
                    ])), required: true, "The member's health, by router."),
        ])

    private var members: Endpoint {
        Endpoint(
            method: .get, path: "/v1/pools/{tenant}/{name}/members", id: "list-members", tag: "pools",
            summary: "Health of a pool's members: health check results, last change, and connection count.",
            access: .known, parameters: Pool.kind.parameters + [.stale],
            answers: [.init(status: 200, text: "The members, in pool order.", schema: .array(Self.view))],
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
