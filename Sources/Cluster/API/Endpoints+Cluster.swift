// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Endpoints
import Fields
import HTTP
import NIOCore
import Store
import Topology

/// Endpoints for nodes, tokens, authorities and snapshots.
struct ClusterEndpoints {
    let node: any NodeInterface

    var all: [Endpoint] {
        let own = [
            status, tokens, makeToken, deleteToken, join, authorities, rotate, rotateSecret, setRole, secrets, remove,
            transfer, upgrade, snapshot,
        ]
        let changes = own + CredentialEndpoints(node: node).all + TrustEndpoints(node: node).all
        return changes.map(confirmingCaller) + [recover, probe]
    }

    /// Makes an operator's change check its caller against the leader's state. Otherwise a node that lags would let a
    /// withdrawn credential make a new one.
    private func confirmingCaller(_ endpoint: Endpoint) -> Endpoint {
        guard endpoint.access == .operator, endpoint.method != .get else { return endpoint }
        var confirming = endpoint
        confirming.handle = { [node] call in
            try await node.replica.barrier()
            guard call.isStillKnown() else { throw APIError.credentialEnded }
            return try await endpoint.handle(call)
        }
        return confirming
    }

    private var status: Endpoint {
        Endpoint(
            method: .get, path: "/v1/cluster", id: "cluster", tag: "cluster",
            summary: "Status of the cluster. Tenants get only its name, id and revision, and whether it has a leader.",
            access: .known, answers: [.init(status: 200, text: "The status.", schema: Schemas.cluster)], problems: [503]
        ) { [node] call in
            let status = try await node.clusterStatus()
            return try .json(call.caller.tenant == nil ? status : status.forTenants)
        }
    }

    // MARK: - Joining

    private var tokens: Endpoint {
        Endpoint(
            method: .get, path: "/v1/cluster/tokens", id: "list-tokens", tag: "cluster",
            summary: "Tokens, without their secrets.", access: .operator, parameters: [.stale],
            answers: [.init(status: 200, text: "Tokens.", schema: .array(Schemas.token))], problems: [503]
        ) { [node] call in
            let state = try await node.state(for: call)
            return try .json(
                state.tokens.values.sorted { $0.id < $1.id }.map { token in
                    TokenAnswer(
                        id: token.id, token: nil, expires: rfc3339(token.expires), role: token.role?.word ?? "auto",
                        uses: token.uses, nodes: token.usedBy.map { state.nodes[$0]?.name ?? "node \($0)" })
                })
        }
    }

    private var makeToken: Endpoint {
        Endpoint(
            method: .post, path: "/v1/cluster/tokens", id: "create-token", tag: "cluster",
            summary: "Create a join token for one node or several.", access: .operator,
            body: .init(type: "application/json", schema: Schemas.tokenRequest),
            answers: [.init(status: 201, text: "The token.", schema: Schemas.token)], problems: [409, 503]
        ) { [node] call in try .json(try await node.makeToken(try call.decode(), by: call.caller), status: 201) }
    }

    private var deleteToken: Endpoint {
        Endpoint(
            method: .delete, path: "/v1/cluster/tokens/{id}", id: "delete-token", tag: "cluster",
            summary: "Delete a token.", access: .operator, parameters: [.path("id", "The token's id.")],
            answers: [.init(status: 204, text: "Deleted.")], problems: [404, 503]
        ) { [node] call in
            try await node.submit([.deleteToken(call.part("id"))], by: call.caller)
            call.caller.audit("token \(call.part("id")) was deleted")
            return .empty
        }
    }

    private var join: Endpoint {
        Endpoint(
            method: .post, path: "/v1/cluster/join", id: "join", tag: "cluster",
            summary: "Join the cluster with a token. No other authentication is needed.", access: .open,
            body: .init(type: "application/json", schema: Schemas.joinRequest),
            answers: [.init(status: 200, text: "The node has joined.", schema: Schemas.join)],
            problems: [409, 422, 502, 503]
        ) { [node] call in try .json(try await node.join(try call.decode(), by: call.caller)) }
    }

    private var probe: Endpoint {
        Endpoint(
            method: .post, path: "/v1/cluster/probes", id: "exchange-probes", tag: "cluster",
            summary: "Test the port of encrypted tunnels between this node and the calling one, which has just joined.",
            access: .known, parameters: [.query("nonce", .integer(0...Int.max), "Identifies the probes.")],
            answers: [.init(status: 200, text: "What has arrived so far.", schema: .any)], problems: [403, 404]
        ) { [node] call in
            guard case .node(let host) = call.caller.principal else {
                throw APIError(403, "forbidden", "Permission denied", "this is for nodes: use selvage doctor")
            }
            return try .json(try node.exchangeProbes(UInt64(call.number("nonce", 0...Int.max) ?? 0), with: host))
        }
    }

    private var authorities: Endpoint {
        Endpoint(
            method: .get, path: "/v1/cluster/authorities", id: "authorities", tag: "cluster",
            summary: "The cluster's CA certificates. Public: verify them with the fingerprint in a join token.",
            access: .open,
            answers: [.init(status: 200, text: "The CA certificates.", schema: Schemas.authorities)]
        ) { [node] _ in
            let state = node.replica.state
            return try .json(
                AuthoritiesAnswer(
                    cluster: state.cluster?.id ?? "",
                    authorities: state.authorities.values.sorted { $0.fingerprint < $1.fingerprint }.map {
                        .init(
                            fingerprint: $0.fingerprint, state: $0.state.word, expires: rfc3339($0.notAfter),
                            certificate: $0.certificate, requiresRecords: $0.requiresRecords)
                    }))
        }
    }

    // MARK: - Rotations

    private var rotate: Endpoint {
        Endpoint(
            method: .post, path: "/v1/cluster/authorities/rotate", id: "rotate-authority", tag: "cluster",
            summary: "Replace the certificate authority. Nodes renew their certificates automatically.",
            access: .operator,
            parameters: [
                .query(
                    "days", .integer(0...90),
                    "Days during which both CAs are valid. Default: 7.")
            ],
            answers: [.init(status: 204, text: "Started.")], problems: [409, 502, 503]
        ) { [node] call in
            try await node.rotateAuthority(days: try call.number("days", 0...90), by: call.caller)
            call.caller.audit("a CA rotation was started")
            return .empty
        }
    }

    private var rotateSecret: Endpoint {
        Endpoint(
            method: .post, path: "/v1/cluster/state-secrets/rotate", id: "rotate-state-secret", tag: "cluster",
            summary: "Replace the secret that encrypts flow state between nodes.",
            access: .operator, answers: [.init(status: 204, text: "Started.")], problems: [409, 502, 503]
        ) { [node] call in
            try await node.rotateStateSecret(by: call.caller)
            return .empty
        }
    }

    // MARK: - Members

    private static let force = Endpoint.Parameter.query(
        "force", .boolean, "Proceed even if required nodes don't respond.")

    private var setRole: Endpoint {
        Endpoint(
            method: .put, path: "/v1/cluster/nodes/{name}/role/{role}", id: "set-role", tag: "cluster",
            summary: "Make a node a voter or a learner.", access: .operator,
            parameters: [
                .path("name", "The node's name."),
                .init(name: "role", place: .path, schema: .string(values: ["voter", "learner"]), text: "Its role."),
                ClusterEndpoints.force,
            ], answers: [.init(status: 204, text: "Done, or takes effect as soon as the node has caught up.")],
            problems: [404, 409, 503]
        ) { [node] call in
            let role: NodeRecord.Role
            switch call.part("role") {
            case "voter": role = .voter
            case "learner": role = .learner
            case let other: throw APIError.badRequest("role is \"\(other)\": use voter or learner")
            }
            try await node.setRole(of: call.part("name"), to: role, force: try call.flag("force"), by: call.caller)
            return .empty
        }
    }

    private var secrets: Endpoint {
        Endpoint(
            method: .get, path: "/v1/cluster/nodes/{name}/secrets", id: "list-node-secrets", tag: "cluster",
            summary: "Which secrets a node knows, and how to replace them after its removal.", access: .operator,
            parameters: [.path("name", "The node's name.")],
            answers: [.init(status: 200, text: "Descriptions of the secrets.", schema: .array(Schemas.secret))],
            problems: [404]
        ) { [node] call in try .json(try await node.secrets(of: call.part("name"))) }
    }

    private var remove: Endpoint {
        Endpoint(
            method: .delete, path: "/v1/cluster/nodes/{name}", id: "remove-node", tag: "cluster",
            summary: "Remove a node permanently.", access: .operator,
            parameters: [.path("name", "The node's name."), ClusterEndpoints.force],
            answers: [.init(status: 204, text: "Removed.")], problems: [404, 409, 503]
        ) { [node] call in
            try await node.remove(call.part("name"), force: try call.flag("force"), by: call.caller)
            return .empty
        }
    }

    private var recover: Endpoint {
        let lost = Schema.Property("lost", .array(.string()), required: true, "The nodes that are gone for good.")
        return Endpoint(
            method: .post, path: "/v1/cluster/recover", id: "recover", tag: "cluster",
            summary: "Continue without a lost majority of the voters. Works only at a voter's Unix socket.",
            access: .operator,
            parameters: [.query("force", .boolean, "Proceed even if that loses changes, or if a lost node responds.")],
            body: .init(type: "application/json", schema: .named("RecoveryRequest", [lost])),
            answers: [.init(status: 200, text: "The cluster has a leader again.", schema: Schemas.recovery)],
            problems: [404, 409, 503]
        ) { [node] call in
            // Without a leader, this node can't know whether a key was revoked.
            guard call.caller.principal == .localOperator else {
                throw APIError(403, "forbidden", "Permission denied", "run a recovery as root on the voter's own host")
            }
            let names = call.json["lost"]?.items.compactMap(\.text) ?? []
            if names.isEmpty { throw APIError.badRequest("lost names no node") }
            return try .json(try await node.recover(without: names, force: try call.flag("force"), by: call.caller))
        }
    }

    private var transfer: Endpoint {
        Endpoint(
            method: .post, path: "/v1/cluster/transfer", id: "transfer", tag: "cluster",
            summary: "Transfer leadership.", access: .operator,
            parameters: [.query("to", .string(), "The new leader. Default: the voter with the most recent log.")],
            answers: [
                .init(
                    status: 200, text: "The new leader.",
                    schema: .object([.init("leader", .string(), required: true, "The leader's name.")]))
            ], problems: [404, 409, 502, 503]
        ) { [node] call in
            try .json(["leader": try await node.transferLeadership(to: call.query["to"])])
        }
    }

    private var upgrade: Endpoint {
        Endpoint(
            method: .post, path: "/v1/cluster/upgrade", id: "upgrade", tag: "cluster",
            summary: "Finish an upgrade. Afterwards no node can go back to the previous version.", access: .operator,
            parameters: [ClusterEndpoints.force],
            answers: [
                .init(
                    status: 200, text: "Finished.",
                    schema: .object([
                        .init(
                            "format", .integer(1...255), required: true, "Newest command format that the cluster logs."),
                        .init("version", .string(), required: true, "Version of the responding node."),
                        .init("wasFinished", .boolean, required: true, "Whether the upgrade had been finished before."),
                    ]))
            ], problems: [409, 503]
        ) { [node] call in try .json(try await node.finishUpgrade(force: try call.flag("force"), by: call.caller)) }
    }

    private var snapshot: Endpoint {
        Endpoint(
            method: .get, path: "/v1/cluster/snapshot", id: "snapshot", tag: "cluster",
            summary: "The replicated state of the cluster as one file.", access: .operator, parameters: [.stale],
            answers: [
                .init(
                    status: 200, text: "A snapshot.", type: "application/octet-stream",
                    schema: .string(format: "binary"))
            ], problems: [503], effort: .long
        ) { [node] call in
            let state = try await node.state(for: call)
            return Reply(
                status: 200, type: "application/octet-stream",
                body: .bytes(
                    ByteBuffer(bytes: SnapshotFile.backup(of: state, leases: node.reports.agent.state.savedLeases))))
        }
    }
}
