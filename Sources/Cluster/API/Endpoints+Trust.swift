// SPDX-License-Identifier: Apache-2.0
import Answers
import Consensus
import Endpoints
import Fields
import HTTP
import Store
import Topology

/// Endpoints that end the access of former members.
struct TrustEndpoints {
    let node: any NodeInterface

    var all: [Endpoint] { [revoke, requireRecords] }

    private static let revoked = Schema.named(
        "RevokedCredentials",
        [
            .init("keys", .array(.string()), required: true, "Names of access keys."),
            .init("certificates", .array(.string()), required: true, "Names of client certificates."),
            .init("tokens", .array(.string()), required: true, "IDs of join tokens."),
        ])

    private var revoke: Endpoint {
        Endpoint(
            method: .post, path: "/v1/cluster/nodes/{name}/revoke", id: "revoke-node-credentials", tag: "cluster",
            summary: "Revoke the credentials that a removed or demoted node made, and all that were created with them.",
            access: .operator, parameters: [.path("name", "The node's name."), .dryRun],
            answers: [.init(status: 200, text: "The revoked credentials.", schema: Self.revoked)],
            problems: [404, 409, 503]
        ) { [node] call in
            let (name, state) = (call.part("name"), try await node.state(for: call))
            let removed = state.removed.values.filter { $0.name == name }
            let learner = state.node(named: name).flatMap { $0.role == .voter ? nil : $0.id }
            guard let last = learner == nil ? removed.map(\.at).max() : .max else {
                let remedy = state.node(named: name) == nil ? "check the name" : "remove or demote it first"
                throw APIError(.notFound, [Problem(name, "is neither a removed node nor a learner", remedy: remedy)])
            }
            let nodes = Set(removed.map(\.id) + [learner].compactMap(\.self))
            let issued = IssuedCredentials(by: nodes, on: name, until: last, in: state)
            if try !call.flag("dryRun") {
                try await node.submit(issued.revocations, by: call.caller)
                call.caller.audit("the credentials from \(name) were revoked: \(issued.revocations.count) in all")
            }
            return try .json(
                RevokedCredentials(
                    keys: issued.keys.map(\.name), certificates: issued.clients.map(\.name),
                    tokens: issued.tokens.map(\.id)))
        }
    }

    private var requireRecords: Endpoint {
        Endpoint(
            method: .post, path: "/v1/cluster/authorities/require-records", id: "require-records", tag: "cluster",
            summary:
                "Accept only recorded certificates of a CA from before version 0.7, once a former voter has its key.",
            access: .operator,
            parameters: [.query("force", .boolean, "Proceed even if valid client certificates aren't recorded.")],
            answers: [.init(status: 204, text: "Done.")], problems: [409, 503]
        ) { [node] call in
            let state = try await node.state(for: call)
            let nodes = state.nodes.values.filter { state.nodeKeys[$0.id] == nil }.map(\.name).sorted()
            guard nodes.isEmpty else {
                throw StoreRefusal.refused(
                    "these nodes haven't recorded their keys yet: \(nodes.joined(separator: ", "))",
                    "start or remove them, and try again in a few seconds")
            }
            let now = node.replica.timeOfDay.now
            let clients = state.clients.values.filter {
                $0.fingerprint.isEmpty && $0.revoked == nil && $0.notAfter > now
            }
            guard try clients.isEmpty || call.flag("force") else {
                throw StoreRefusal.refused(
                    "these client certificates would stop working when a voter is removed or demoted: "
                        + Set(clients.map(\.name)).sorted().joined(separator: ", "),
                    "issue new ones and revoke these; --force proceeds anyway")
            }
            try await node.submit(
                state.authorities.keys.sorted().map { .requireRecords(authority: $0) }, by: call.caller)
            call.caller.audit("recorded certificates became required")
            return .empty
        }
    }
}
