// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Fields
import Founding
import Glibc
import Linux
import Store
import Topology
import Wire

/// Subcommands that found a cluster and create its join tokens.
extension ClusterCommand {
    /// The output of `init` and `join`.
    struct SetupResult: Encodable {
        var cluster: String
        var id: String?
        var node: String
        var role: String?
        var changed = true
    }

    /// The command that starts the node of a directory.
    static func start(_ data: String) -> String {
        data == NodeDirectory.standard
            ? "systemctl enable --now selvage    (or: selvage node)" : "selvage node --data \(data)"
    }

    static var hostName: String {
        var buffer = [CChar](repeating: 0, count: 256)
        guard gethostname(&buffer, 255) == 0 else { return "node" }
        let text = String(decoding: buffer.prefix { $0 != 0 }.map { UInt8(bitPattern: $0) }, as: UTF8.self)
        return text.split(separator: ".").first.map(String.init) ?? "node"
    }

    struct Init: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "init", abstract: "Bootstrap a new cluster, with this host as its first node.",
            discussion: """
                Creates the cluster's CA and the node's data directory. Run this once, on one host, then start the \
                selvage service or run selvage node.

                    selvage cluster init --encrypt
                    selvage cluster init --if-needed --name n1 --address 192.0.2.1 --encrypt --restrict-workers
                """)
        @OptionGroup var output: OutputOptions
        @OptionGroup var node: NewNodeOptions
        @Option(help: "Name of the cluster.") var cluster = "selvage"
        @Flag(help: "Encrypt the tunnels between hosts. Recommended, and required for an IPv6 underlay.")
        var encrypt = false
        @Flag(help: "Leave the tunnels unencrypted, which is the default, and print no warning about it.")
        var noEncrypt = false
        @Flag(help: "Let hosts that aren't voters change only their own workloads.") var restrictWorkers = false
        @Flag(
            help: """
                Do nothing if this node has already bootstrapped the cluster. The JSON output then has changed set to \
                false.
                """
        )
        var ifNeeded = false
        @Option(help: .hidden) var certificateSeconds = Founding.certificateLifetime

        func validate() throws {
            if encrypt, noEncrypt { throw ValidationError("pass either --encrypt or --no-encrypt") }
        }

        func perform() async throws {
            guard isValidName(cluster) else {
                throw Complaint("--cluster \(cluster): use letters, digits, - and .", ExitStatus.usage)
            }
            if ifNeeded, let existing = try node.existingNode() { return try reportUnchanged(existing) }
            let new = try node.resolve()
            try node.checkAddresses(of: new, mayComeLater: true)
            // A larger MTU must hold for all switches and later hosts too, so only an operator can choose it.
            let nicMTU = new.nicMTU.flatMap { $0 < TunnelZone.defaultMTU ? $0 : nil }
            let mtu = nicMTU.map { max($0, TunnelZone.validMTUs.lowerBound) }
            let id = try Founding.found(
                new, cluster: cluster, in: NodeDirectory(node.data), lifetime: certificateSeconds,
                encrypts: encrypt, underlayMTU: mtu, restrictsWorkers: restrictWorkers)
            if let nicMTU, let mtu {
                note("note: this host's NIC has an MTU of \(nicMTU), so the cluster's mtu setting is \(mtu)")
            }
            if !encrypt, new.tunnelAddress?.contains(":") == true {
                note(
                    """
                    warning: only encrypted tunnels work over IPv6: apply a manifest with encrypt: true before other \
                    hosts join
                    """
                )
            } else if !encrypt, !noEncrypt, new.tunnelAddress != nil {
                note(
                    """
                    warning: the tunnels between hosts are unencrypted: apply a manifest with encrypt: true, unless \
                    you trust their network (--no-encrypt hides this warning)
                    """)
            }
            if encrypt { new.encryptionWarnings().forEach { note($0) } }
            try output.show(SetupResult(cluster: cluster, id: id, node: node.name)) {
                print(
                    lines: """
                        Cluster \(cluster) (\(id)) has its first node, \(node.name).
                        Start it:             \(ClusterCommand.start(node.data))
                        Add more hosts:       selvage cluster token
                        """)
            }
        }

        private func reportUnchanged(_ existing: NodeDirectory.Identity) throws {
            if existing.clusterName.isEmpty {
                throw node.mismatch("joined cluster \(existing.cluster) instead of bootstrapping it")
            }
            if existing.clusterName != cluster {
                throw node.mismatch("has --cluster \(existing.clusterName), not \(cluster)")
            }
            if encrypt, existing.encryptedZones == nil {
                throw Complaint(
                    "--encrypt: cluster \(cluster) exists without encryption",
                    remedy: "apply a manifest with encrypt: true")
            }
            try output.show(SetupResult(cluster: cluster, id: existing.cluster, node: node.name, changed: false)) {
                print("unchanged: \(node.name) has already bootstrapped cluster \(cluster)")
            }
        }
    }

    struct Token: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "token", abstract: "Create, list or revoke join tokens.",
            discussion: """
                    selvage cluster token
                    selvage cluster token create --uses 20 --ttl 1d --role learner
                    selvage cluster token list
                    selvage cluster token delete 5f3a9c01
                """)
        @OptionGroup var output: OutputOptions
        @OptionGroup var action: CredentialAction
        @Option(help: "How long the token is valid, such as 90s, 10m, 1h or 2d.") var ttl = "1h"
        @Option(help: "Role of the new node: voter, learner, or auto (voter until the cluster has five voters).")
        var role = "auto"
        @Option(help: "How many nodes may join with the token.") var uses = 1
        // The spellings of `list` and `delete` that 0.7.0 documents.
        @Flag(help: .private) var list = false
        @Option(help: .private) var delete: String?
        @OptionGroup var client: ClientOptions

        func perform() async throws {
            if action.verb == .create, action.name != nil {
                throw Complaint("join tokens have no names", ExitStatus.usage)
            }
            if let delete = try action.name(for: .delete) ?? delete {
                try await client.call(
                    "DELETE", "/v1/cluster/tokens/\(percentEncoded(Founding.Token(delete)?.id ?? delete))")
                return
            }
            if list || action.verb == .list {
                let tokens: [TokenAnswer] = try await client.value("GET", "/v1/cluster/tokens")
                try output.show(tokens) {
                    output.table(
                        ["ID", "ROLE", "EXPIRES", "USED BY", "USES LEFT"],
                        tokens.map(Self.row), none: "no tokens")
                }
                return
            }
            guard let seconds = Fields.milliseconds(in: ttl).map({ Int($0 / 1000) }), (60...604_800).contains(seconds)
            else { throw Complaint("--ttl \(ttl): use 1m to 7d") }
            guard (1...Int(JoinToken.maxUses)).contains(uses) else {
                throw Complaint("--uses \(uses): use 1 to \(JoinToken.maxUses)", ExitStatus.usage)
            }
            let request = TokenRequest(seconds: seconds, role: role, uses: uses > 1 ? UInt16(uses) : nil)
            let token: TokenAnswer = try await client.value("POST", "/v1/cluster/tokens", body: request)
            if role == "auto" { await warnOfNewVoter() }
            try output.show(token) { print(token.token ?? "") }
        }

        private func warnOfNewVoter() async {
            guard let cluster: ClusterAnswer = try? await client.value("GET", "/v1/cluster"),
                cluster.restrictsWorkers == true,
                cluster.nodes.count(where: { $0.wanted == NodeRecord.Role.voter.word }) < ClusterState.automaticVoters
            else { return }
            note(
                "warning: this token admits a voter, which controls the whole cluster; for a worker, pass --role learner"
            )
        }

        private static func row(_ token: TokenAnswer) -> [String] {
            let nodes = token.nodes
            let names = nodes.prefix(3).joined(separator: ",") + (nodes.count > 3 ? ",+\(nodes.count - 3)" : "")
            return [
                token.id, token.role, token.expires, nodes.isEmpty ? "-" : names,
                "\(Int(token.uses) - nodes.count)",
            ]
        }
    }
}
