// SPDX-License-Identifier: Apache-2.0
import API
import ArgumentParser
import Consensus
import Fields
import Foundation
import Founding
import Glibc
import Store
import TLS

/// Commands for snapshots, recovery, certificates and API keys.
extension ClusterCommand {
    struct SnapshotCommand: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "snapshot",
            abstract: "Save the cluster's state to a file, inspect it, or restore it.",
            subcommands: [Save.self, Inspect.self, Restore.self])

        struct Save: ReportingCommand {
            static let configuration = CommandConfiguration(commandName: "save", abstract: "Save a snapshot to a file.")
            @OptionGroup var output: OutputOptions
            @OptionGroup(title: "Connection") var client: ClientOptions
            @Argument(help: "The file.") var file: String
            @Flag(help: "Save the node's own state, even without a quorum. It may be outdated.") var stale = false

            func perform() async throws {
                let answer = try await client.call(
                    "GET", "/v1/cluster/snapshot", query: stale ? [("stale", "true")] : [])
                // Check that the snapshot can be read before it replaces the file.
                let (_, summary) = try SnapshotFile.decode(answer.body)
                try Files.replace(file, answer.body)
                try output.show([
                    "revision": Int(summary.revision), "rows": Int(summary.rows), "size": Int(summary.size),
                ]) {
                    print("\(file): revision \(summary.revision), \(summary.rows) rows, \(summary.size) bytes")
                }
            }
        }

        struct Inspect: ReportingCommand {
            static let configuration = CommandConfiguration(
                commandName: "inspect", abstract: "Show what a snapshot contains, and check that it is complete.")
            @OptionGroup var output: OutputOptions
            @Argument(help: "The file.") var file: String

            func perform() async throws {
                let (state, summary) = try SnapshotFile.read(file)
                let rows = [
                    "cluster": "\(state.cluster?.name ?? "") (\(summary.cluster))",
                    "revision": "\(summary.revision)",
                    "index": "\(summary.info.position.index)", "term": "\(summary.info.position.term)",
                    "rows": "\(summary.rows)", "bytes": "\(summary.size)", "sha256": summary.hash,
                    "state": summary.digest.description,
                    "nodes": state.nodes.values.map(\.name).sorted().joined(separator: ", "),
                ]
                try output.show(rows) {
                    let pairs = rows.sorted { $0.key < $1.key }.map { (name: $0.key, value: $0.value) }
                    for line in Columns.lines(pairs, least: 10) { print(line) }
                }
            }
        }

        struct Restore: ReportingCommand {
            static let configuration = CommandConfiguration(
                commandName: "restore", abstract: "Create a new cluster with one node from a snapshot.",
                discussion: """
                    The new cluster has a new id and a new certificate authority, so nodes of the old one are refused. It keeps \
                    the virtual network and the API keys. Let the other nodes join again.
                    """)
            @OptionGroup var output: OutputOptions
            @Argument(help: "The file.") var file: String
            @OptionGroup var node: NodeOptions
            @Option(help: "Name of the cluster. Default: its old name.") var cluster: String?

            func perform() async throws {
                try node.checkAddresses(mayComeLater: true)
                let done = try Founding.restore(
                    file, node.node, cluster: cluster, in: NodeDirectory(node.data))
                try output.show(["cluster": done.cluster, "node": node.name]) {
                    print(
                        """
                        Cluster \(done.cluster) has the topology of revision \(done.revision); its first node is \(node.name).
                        Start it:             \(ClusterCommand.start(node.data))
                        """)
                }
            }
        }
    }

    struct Recover: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "recover",
            abstract: "Create a new cluster from one surviving node, when a majority of the voters is lost for good.",
            discussion: """
                Stop the node of the survivor, then run this there. The survivor becomes the only node of a new cluster, with \
                a new id and a new certificate authority, and keeps its state. Changes that the other nodes acknowledged but \
                that hadn't reached it are lost. All other nodes must be wiped and join again. Choose the survivor with the \
                longest log: selvage cluster status shows it on each.
                """)
        @OptionGroup var output: OutputOptions
        @Option(help: "Directory of the node.") var data = NodeDirectory.standard
        @Option(help: "The cluster's id, as shown by selvage cluster status. Confirms the recovery.") var cluster:
            String?
        @Flag(help: "Proceed even if a majority answers.") var force = false

        func perform() async throws {
            let directory = NodeDirectory(data)
            let identity = try directory.identity()
            guard cluster == identity.cluster else {
                FileHandle.standardError.write(
                    Data(
                        """
                        refused: recovery drops every other node of the cluster
                            if that is what you want, add --cluster \(identity.cluster)

                        """.utf8))
                throw ExitCode(ExitStatus.failed)
            }
            let survey = try await Founding.survey(directory)
            if !force, survey.isMajorityAlive {
                let leader = survey.leader.map { "; \($0) leads" } ?? ""
                FileHandle.standardError.write(
                    Data(
                        """
                        refused: a majority is alive: \(survey.answering.joined(separator: ", ")) answer\(survey.answering.count == 1 ? "s" : "")\(survey.votes ? ", and this node votes" : "")\(leader)
                            the cluster does not need to be recovered: start this node again, or remove it and let it join again

                        """.utf8))
                throw ExitCode(ExitStatus.failed)
            }
            let done = try Founding.recover(directory)
            try output.show(["cluster": done.cluster, "node": identity.name]) {
                print(
                    """
                    \(identity.name) is the only node of the new cluster \(done.cluster).
                    Kept: revision \(done.revision) of the topology\(done.unsure > 0 ? ", and \(done.unsure) entries that the cluster may not have committed" : "").
                    Lost: changes that the other nodes committed and \(identity.name) hadn't received.
                    Start it:             \(ClusterCommand.start(data))
                    Wipe and join again:  \(done.lost.isEmpty ? "none" : done.lost.joined(separator: ", "))
                    """)
            }
        }
    }

    struct Certs: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "certs",
            abstract: "Show authorities and certificates, issue one for a client, or replace the authority.",
            discussion: """
                Nodes renew their certificates when a third of the lifetime is left. --rotate replaces the authority without \
                interrupting connections. For 7 days both are valid, so that clients can get the new authorities.pem and new \
                certificates. Then nodes change to the new one. A node that is down must come back or be removed first.
                """)
        @OptionGroup(title: "Connection") var client: ClientOptions
        @OptionGroup var output: OutputOptions
        @Flag(help: "Replace the certificate authority.") var rotate = false
        @Option(
            help:
                "With --rotate: days during which the old authority stays valid. Use 0 if its key may be known to others."
        ) var graceDays = 7
        @Option(help: "Issue a certificate for a client with this name: NAME.crt, NAME.key and authorities.pem.")
        var issue: String?
        @Option(help: "The client's role: viewer, tenant:NAME or operator.") var role = "viewer"
        @Option(help: "Days until the client's certificate expires.") var days = 365
        @Option(help: "Directory for the files.") var out = "."

        func perform() async throws {
            if rotate { return try await startRotation() }
            if let issue { return try await makeClient(issue) }
            let known: AuthoritiesAnswer = try await client.value("GET", "/v1/cluster/authorities")
            let cluster: ClusterAnswer = try await client.value("GET", "/v1/cluster")
            struct Shown: Encodable {
                var authorities: [AuthoritiesAnswer.Authority]
                var nodes: [String: String]
            }
            let nodes = Dictionary(
                cluster.nodes.map { ($0.name, $0.certificateExpires) }, uniquingKeysWith: { a, _ in a })
            try output.show(Shown(authorities: known.authorities, nodes: nodes)) {
                output.table(
                    ["AUTHORITY", "STATE", "ENDS"],
                    known.authorities.map { [String($0.fingerprint.prefix(32)), $0.state, $0.expires] })
                print("")
                output.table(
                    ["NODE", "CERTIFICATE ENDS"], nodes.sorted { $0.key < $1.key }.map { [$0.key, $0.value] })
            }
        }

        private func startRotation() async throws {
            guard (0...90).contains(graceDays) else {
                throw Complaint("--grace-days \(graceDays): use 0 to 90", ExitStatus.usage)
            }
            let keys: [KeyAnswer] = try await client.value("GET", "/v1/cluster/keys")
            if graceDays > 0, try await client.get("/v1/cluster")["format"] == nil {
                throw Complaint(
                    "this node runs version 0.2, which ends the old authority at once\n    upgrade it first, or pass --grace-days 0"
                )
            }
            try await client.call("POST", "/v1/cluster/authorities/rotate", query: [("days", "\(graceDays)")])
            let known: AuthoritiesAnswer = try await client.value("GET", "/v1/cluster/authorities")
            try output.show(known) {
                let end = known.authorities.map(\.expires).min() ?? "?"
                print(
                    graceDays == 0
                        ? "A new authority takes over now."
                        : "A new authority takes over at \(end). The old one is valid until then; --grace-days 0 ends it now."
                )
                print(
                    "Give all clients the new authorities.pem of a node"
                        + (keys.isEmpty
                            ? "." : ", also those that use keys: \(keys.map(\.name).joined(separator: ", "))."))
                print(
                    "Issue all client certificates again."
                        + (graceDays == 0 ? "" : " selvage status names the clients that still use an old one."))
            }
        }

        private func makeClient(_ name: String) async throws {
            let secret = try PrivateKey()
            let request = ClientCertificateRequest(
                name: name, role: role, days: days,
                certificateRequest: try CertificateRequest(key: secret, commonName: name).pem)
            let answer: ClientCertificateAnswer = try await client.value("POST", "/v1/cluster/clients", body: request)
            try Files.replace("\(out)/\(name).key", Array(try secret.pem().utf8))
            try Files.replace("\(out)/\(name).crt", Array(answer.certificate.utf8), mode: 0o644)
            try Files.replace("\(out)/authorities.pem", Array(answer.authorities.utf8), mode: 0o644)
            print("\(out)/\(name).crt, \(out)/\(name).key, \(out)/authorities.pem: \(role) for \(days) days")
        }
    }

    struct Keys: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "keys", abstract: "List, create or delete keys with which programs use the HTTP API.",
            subcommands: [List.self, Create.self, Delete.self], defaultSubcommand: List.self)

        struct List: ReportingCommand {
            static let configuration = CommandConfiguration(
                commandName: "list", abstract: "List the keys, without their secrets.")
            @OptionGroup(title: "Connection") var client: ClientOptions
            @OptionGroup var output: OutputOptions

            func perform() async throws {
                let keys: [KeyAnswer] = try await client.value("GET", "/v1/cluster/keys")
                try output.show(keys) {
                    output.table(
                        ["NAME", "ROLE", "CREATED", "EXPIRES"],
                        keys.map { [$0.name, $0.role, $0.created, $0.expires ?? "never"] }, none: "no keys")
                }
            }
        }

        struct Create: ReportingCommand {
            static let configuration = CommandConfiguration(
                commandName: "create", abstract: "Create a key, or replace the secret of one. It is shown only once.")
            @OptionGroup(title: "Connection") var client: ClientOptions
            @OptionGroup var output: OutputOptions
            @Argument(help: "Its name.") var name: String
            @Option(help: "viewer, tenant:NAME or operator. Without this option an existing key keeps its role.")
            var role = "viewer"
            @Option(help: "Days until the key expires. Default: never.") var days: Int?
            @Flag(help: "Replace the secret of an existing key without a question or a warning.") var renew = false

            func perform() async throws {
                let keys: [KeyAnswer] = try await client.value("GET", "/v1/cluster/keys")
                let old = renew ? nil : keys.first { $0.name == name }
                // The default role would let a tenant's key read all tenants.
                let namesRole = CommandLine.arguments.contains { $0.hasPrefix("--role") }
                let role = namesRole ? role : keys.first { $0.name == name }?.role ?? role
                try confirm("Key \(name) exists. Replace it? Programs with the old secret are refused.", old == nil)
                let request = KeyRequest(name: name, role: role, days: days)
                let key: KeyAnswer = try await client.value("POST", "/v1/cluster/keys", body: request)
                if days == nil, keys.contains(where: { $0.name == name && $0.expires != nil }) {
                    note("warning: unlike the old key, this one never expires; --days limits it")
                }
                if let old {
                    note(
                        "warning: replaced key \(name) (\(old.role)): its old secret is refused from now on; --renew confirms that"
                    )
                }
                try output.show(key) { print(key.key ?? "") }
            }
        }

        struct Delete: ReportingCommand {
            static let configuration = CommandConfiguration(commandName: "delete", abstract: "Delete a key.")
            @OptionGroup var output: OutputOptions
            @OptionGroup(title: "Connection") var client: ClientOptions
            @Argument(help: "Its name.") var name: String

            func perform() async throws {
                try await client.call("DELETE", "/v1/cluster/keys/\(percentEncoded(name))")
                try output.show(["deleted": name]) { note("key \(name) is refused from now on") }
            }
        }
    }
}
