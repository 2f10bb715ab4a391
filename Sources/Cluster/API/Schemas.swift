// SPDX-License-Identifier: Apache-2.0
import Answers
import Endpoints
import Fields
import Reachability
import Topology

extension Schemas {
    private static let time = Schema.string(format: "date-time")

    private static func reference(_ extra: [Property]) -> [Property] {
        [
            Property("kind", .string(values: ObjectKind.all.map(\.name)), required: true, "Its kind."),
            Property("name", .string(), required: true, "Its name."),
        ] + extra
    }
    static let transaction = Schema.named(
        "Transaction",
        [
            Property(
                "preconditions",
                .array(
                    .named(
                        "Precondition",
                        reference([
                            Property(
                                "revision", revision, required: true,
                                "The object's required revision; 0 if it must not exist.")
                        ]))), "Preconditions."),
            Property(
                "operations",
                .array(
                    .named(
                        "Operation",
                        reference(
                            [
                                Property(
                                    "action", .string(values: ["put", "delete"]), required: true, "The operation."),
                                Property("cascade", .boolean, "For deletions: also delete dependent objects."),
                            ] + ObjectKind.all.map { Property($0.identifier, object($0), "The \($0.words) to put.") }))),
                required: true, "Operations, applied in order and atomically."),
        ])

    static let plan = Schema.named(
        "Plan",
        [
            Property(
                "impact", Schema(of: Impact.self),
                "For dry runs and edits: the connections that become possible or impossible."),
            Property("breaches", Schema(of: [Breach].self), "Expectations that it breaks, or makes undecidable."),
            Property("confirmSeconds", .integer(), "The time in which the change must be confirmed."),
            Property("disconnects", .array(.string()), "The ports in use that it disconnects."),
            Property("isProtected", .boolean, "In a dry run: whether the change needs `allowDisconnect`."),
            Property(
                "failures", .array(.string()), "For a proposal: the traffic that should pass after it, but wouldn't."),
            Property(
                "items",
                .array(
                    .named(
                        "PlanItem",
                        reference([
                            Property(
                                "action", .string(values: ["create", "update", "delete"]), required: true,
                                "The kind of change."),
                            Property("changes", .array(.string()), required: true, "The differences as text."),
                        ]))), required: true, "The changes, in order."),
            Property(
                "revision", revision, required: true,
                "The revision of the topology after the change; the current one in a dry run."),
            Property("applied", .boolean, required: true, "Whether the plan was applied."),
            Property("wait", wait, "The nodes' progress, if the request waited."),
            Property("note", .string(), "Describes ignored parts of the manifest."),
        ])

    static let problem = Schema.named(
        "Problem",
        [
            Property("type", .string(format: "uri"), required: true, "Names the kind of problem."),
            Property("title", .string(), required: true, "A short summary of the problem type."),
            Property("status", .integer(400...599), required: true, "The HTTP status."),
            Property("detail", .string(), required: true, "Details of this occurrence."),
            Property(
                "problems",
                .array(
                    .object([
                        Property("object", .string(), required: true, "The affected object."),
                        Property("reason", .string(), required: true, "The reason for the error."),
                        Property("remedy", .string(), required: true, "The suggested fix."),
                    ])), "Errors by object."),
        ])

    static let tokenRequest = Schema.named(
        "TokenRequest",
        [
            Property("seconds", .integer(60...604_800), "Lifetime in seconds. Default: an hour."),
            Property("uses", .integer(1...1000), "How many nodes may join. Default: 1."),
            Property(
                "role", .string(values: ["auto", "voter", "learner"]),
                "Role of the node. `auto`: a voter while there are fewer than five."),
        ])
    static let token = Schema.named(
        "Token",
        [
            Property("id", .string(), required: true, "Identifies the token. Not secret."),
            Property("token", .string(), "The text for the joining node. Shown only once."),
            Property("expires", time, required: true, "Expiry."),
            Property("role", .string(values: ["auto", "voter", "learner"]), required: true, "Role of the node."),
            Property("usedBy", .string(), "The first node that used it."),
            Property("uses", .integer(1...1000), "How many nodes may join in total."),
            Property("nodes", .array(.string()), "All nodes that used it."),
        ])
    static let joinRequest = Schema.named(
        "JoinRequest",
        [
            Property("token", .string(), required: true, "The token's id."),
            Property("secret", .hexadecimal, required: true, "The token's secret, hexadecimal."),
            Property("node", .hexadecimal, required: true, "The node's id, hexadecimal."),
            Property("name", .name(1), required: true, "Its name."),
            Property("peerAddress", .string(), required: true, "Its address for other nodes."),
            Property("apiAddress", .string(), required: true, "Its address for clients."),
            Property("tunnelAddress", .string(), "Its address for tunnels in the zone `default`."),
            Property("version", .string(), required: true, "Its Selvage version."),
            Property("certificateRequest", .string(), required: true, "A certificate request, PEM."),
        ])
    static let join = Schema.named(
        "Join",
        [
            Property("cluster", .string(), required: true, "The cluster's id."),
            Property("certificate", .string(), required: true, "Its certificate, PEM."),
            Property("authorities", .string(), required: true, "The CA certificates to trust, PEM."),
            Property("role", .string(values: ["voter", "learner"]), required: true, "Role of the node."),
            Property("peers", .map(.string()), required: true, "The nodes: id and peer address."),
            Property("encryptedZones", .any, "At `revision`, all zones but those in `clear` were encrypted."),
            Property("roster", .any, "The nodes to trust until the new node has the cluster's state."),
        ])
    static let authorities = Schema.named(
        "Authorities",
        [
            Property("cluster", .string(), required: true, "The cluster's id."),
            Property(
                "authorities",
                .array(
                    .object([
                        Property("fingerprint", .string(), required: true, "SHA-256 of its certificate."),
                        Property(
                            "state", .string(values: ["trusted", "active", "retiring"]), required: true,
                            "Only the active CA signs certificates."),
                        Property("expires", time, required: true, "Expiry."),
                        Property("certificate", .string(), required: true, "Its certificate, PEM."),
                        Property(
                            "requiresRecords", .boolean, "Whether nodes refuse what a former voter signs with its key."),
                    ])), required: true, "The CA certificates."),
        ])
    static let keyRequest = Schema.named(
        "KeyRequest",
        [
            Property("name", .name(1), required: true, "Its name."),
            Property("role", .role, required: true, "`viewer`, `tenant:NAME` or `operator`."),
            Property("days", .integer(1...3650), "Lifetime in days. Default: unlimited."),
        ])
    static let key = Schema.named(
        "Key",
        [
            Property("name", .string(), required: true, "Its name."),
            Property("role", .string(), required: true, "Its role."),
            Property("created", time, required: true, "Creation time."),
            Property("createdBy", .string(), "The caller that created it; absent if it is older than version 0.4."),
            Property("lastUsed", time, "Its last use, accurate to ten minutes."),
            Property("expires", time, "Expiry; absent if it never expires."),
            Property("days", .integer(), "The lifetime that it was created with."),
            Property("key", .string(), "Value for `Authorization: Bearer`. Shown only once."),
            Property("replaced", .boolean, "Whether a key of this name existed. Its secret is invalid now."),
        ])
    static let clientRequest = Schema.named(
        "ClientCertificateRequest",
        [
            Property("name", .name(1), required: true, "The client's name."),
            Property("role", .role, required: true, "`viewer`, `tenant:NAME` or `operator`."),
            Property(
                "days", .integer(1...CredentialEndpoints.longestCertificateDays), "Lifetime in days. Default: 365."),
            Property("certificateRequest", .string(), required: true, "A certificate request, PEM."),
        ])
    static let client = Schema.named(
        "ClientCertificate",
        [
            Property("certificate", .string(), required: true, "The certificate, PEM."),
            Property("authorities", .string(), required: true, "The CA certificates to trust, PEM."),
            Property("serial", .string(), "The certificate's serial, hexadecimal."),
        ])
    static let clientRecord = Schema.named(
        "Client",
        [
            Property("serial", .string(), required: true, "The certificate's serial, hexadecimal."),
            Property("name", .string(), "The client's name; absent if only the serial is known."),
            Property("role", .string(), "Its role; absent if only the serial is known."),
            Property("expires", time, required: true, "Expiry of the certificate, or of its CA if earlier."),
            Property("issued", time, "Time of issue; absent if it is older than version 0.4."),
            Property("issuedBy", .string(), "The caller that requested it."),
            Property("revoked", time, "Time of revocation; absent while it is valid."),
            Property("revokedBy", .string(), "The caller that revoked it."),
        ])
    static let revocationRequest = Schema.named(
        "RevocationRequest",
        [
            Property("serial", .string(), "The certificate's serial, hexadecimal."),
            Property("certificate", .string(), "Or the certificate, PEM."),
        ])
    static let secret = Schema.named(
        "KnownSecret",
        [
            Property("secret", .string(), required: true, "Describes the secret."),
            Property("remedy", .string(), required: true, "How it is replaced."),
        ])

    static let recovery = Schema.named(
        "Recovery",
        [
            Property("cluster", .string(), required: true, "The cluster's ID, which doesn't change."),
            Property("node", .string(), required: true, "The node that leads now."),
            Property("removed", .array(.string()), required: true, "The lost nodes."),
            Property("silent", .array(.string()), required: true, "Survivors that didn't respond."),
            Property("rolledBack", .array(.string()), required: true, "Survivors that lose changes."),
            Property("voters", .array(.string()), required: true, "The remaining voters."),
            Property("secrets", .array(secret), required: true, "The secrets that the lost nodes knew."),
        ])

    static let node = Schema.named(
        "Node",
        [
            Property("name", .string(), required: true, "Its name."),
            Property("id", .string(), required: true, "Its id."),
            Property(
                "role", .string(values: ["voter", "learner", "joining", "leaving", "none"]), required: true,
                "Its current role in Raft."),
            Property("wanted", .string(values: ["voter", "learner"]), required: true, "Its configured role."),
            Property("isLeader", .boolean, required: true, "Whether it is the leader."),
            Property("status", .string(values: ["up", "down", "unknown"]), required: true, "Whether it responds."),
            Property("peerAddress", .string(), required: true, "Its address for other nodes."),
            Property("apiAddress", .string(), required: true, "Its address for clients."),
            Property("version", .string(), required: true, "Its Selvage version."),
            Property("matchIndex", revision, "Last entry that matches the leader's log. Only the leader reports it."),
            Property(
                "lastContactSeconds", .number, "Age of its last message to the leader. Only the leader reports it."),
            Property(
                "gossip", .string(values: ["alive", "suspect", "dead", "left"]),
                "Its state in gossip; absent for the responding node."),
            Property("gossipSeconds", .number, "Age of that state."),
            Property("replication", .string(), "State of log replication. Only the leader reports it."),
            Property("problem", .string(), "Why the responding node can't reach it."),
            Property("certificateExpires", .string(), required: true, "Expiry of its certificate."),
        ])
    static let cluster = Schema.named(
        "Cluster",
        [
            Property("cluster", .string(), required: true, "Its id."),
            Property("name", .string(), required: true, "Its name."),
            Property("node", .string(), required: true, "The responding node."),
            Property("leader", .string(), "The leader's name."),
            Property("term", revision, required: true, "The Raft term."),
            Property("lastIndex", revision, required: true, "The last entry of this node's log."),
            Property("firstIndex", revision, required: true, "The first entry that the log still has."),
            Property("commitIndex", revision, required: true, "The last committed entry."),
            Property("appliedIndex", revision, required: true, "The last entry in this node's state."),
            Property("revision", revision, required: true, "The revision of the topology."),
            Property("digest", .string(), required: true, "The digest of this node's state."),
            Property("isChanging", .boolean, required: true, "Whether voters are changing."),
            Property("failureTolerance", .integer(0...1000), required: true, "How many voters may fail."),
            Property("writeMedianMilliseconds", .number, "Median latency of recent Raft log writes."),
            Property("writeP99Milliseconds", .number, "99th percentile latency of recent Raft log writes."),
            Property("leaderlessSeconds", .number, "Time without a leader."),
            Property("droppedFrames", revision, required: true, "Frames to other nodes that were dropped."),
            Property("refusedConnections", revision, required: true, "Connections that were refused or turned away."),
            Property("refusals", .array(.string()), required: true, "Why connections were refused lately."),
            Property("alarms", .array(.string()), required: true, "Problems that need an operator."),
            Property("format", .integer(1...255), "Newest command format that the cluster logs."),
            Property("restrictsWorkers", .boolean, "Whether learners are workers."),
            Property("upgrade", .string(), "Remaining steps of an upgrade; missing when it is finished."),
            Property("nodes", .array(node), required: true, "The nodes, by name."),
        ])
}
