// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Fields
import Founding
import Gateway
import Glibc
import Linux
import Log
import Manifest
import Store
import Topology
import Wire

/// Subcommands that found a cluster and let nodes join it.
extension ClusterCommand {
    /// The output of `init` and `join`.
    private struct SetupResult: Encodable {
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

                    selvage cluster init
                    selvage cluster init --if-needed --name n1 --address 192.0.2.1 --encrypt
                """)
        @OptionGroup var output: OutputOptions
        @OptionGroup var node: NewNodeOptions
        @Option(help: "Name of the cluster.") var cluster = "selvage"
        @Flag(help: "Encrypt the tunnels between hosts. Required for an IPv6 underlay.") var encrypt = false
        @Flag(
            help: """
                Do nothing if this node has already bootstrapped the cluster. The JSON output then has changed set to \
                false.
                """
        )
        var ifNeeded = false
        @Option(help: .hidden) var certificateSeconds = Founding.certificateLifetime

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
                encrypts: encrypt, underlayMTU: mtu)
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
            }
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
        @Flag(help: "Same as list.") var list = false
        @Option(help: "Same as delete: revoke a join token. Pass its ID or the full token.") var delete: String?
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
            try output.show(token) { print(token.token ?? "") }
        }

        private static func row(_ token: TokenAnswer) -> [String] {
            let nodes = token.nodes ?? token.usedBy.map { [$0] } ?? []
            let names = nodes.prefix(3).joined(separator: ",") + (nodes.count > 3 ? ",+\(nodes.count - 3)" : "")
            return [
                token.id, token.role, token.expires, nodes.isEmpty ? "-" : names,
                "\(Int(token.uses ?? 1) - nodes.count)",
            ]
        }
    }

    struct Join: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "join", abstract: "Join this host to an existing cluster.",
            discussion: """
                Create a join token with selvage cluster token on an existing node. After joining, start the selvage \
                service or run selvage node. If the join is interrupted, you can retry with the same token.

                    selvage cluster join TOKEN
                    selvage cluster join --if-needed --token-file /run/join-token --retry 10m
                """
        )
        @OptionGroup var output: OutputOptions
        @Argument(help: "The join token from selvage cluster token, or - for standard input.") var token: String?
        @Option(help: "Read the token from this file (- for standard input), to keep it out of the process list.")
        var tokenFile: String?
        @Flag(
            help: """
                Do nothing if this node is already in the token's cluster. The JSON output then has changed set to \
                false.
                """
        )
        var ifNeeded = false
        @Option(
            help: ArgumentHelp(
                "How long to retry while the cluster is unreachable, such as 30s or 10m.", valueName: "duration"),
            transform: Self.duration)
        var retry: Duration?
        @OptionGroup var node: NewNodeOptions
        @Option(
            help:
                "Configuration file for a routed underlay. The node keeps a copy. See docs/how-to/underlay.md."
        )
        var underlay: String?

        private static func duration(_ text: String) throws -> Duration {
            guard let time = Fields.milliseconds(in: text), time <= 86_400_000 else {
                throw ValidationError("use 1s to 1d")
            }
            return .milliseconds(time)
        }

        func validate() throws {
            if (token == nil) == (tokenFile == nil) { throw ValidationError("pass either a token or --token-file") }
            if underlay == "-", tokenFile ?? token == "-" {
                throw ValidationError("the token and --underlay can't both come from standard input")
            }
        }

        func perform() async throws {
            let file = token == "-" ? token : tokenFile
            let text = try file.map { try CredentialSource.read($0, for: "--token-file") } ?? token
            guard let parsed = text.flatMap({ Founding.Token($0) }) else {
                throw Complaint("the token is incomplete: copy the whole output of selvage cluster token")
            }
            if ifNeeded, let existing = try node.existingNode() { return try await reportUnchanged(existing, parsed) }
            let isRouted = NodeDirectory(node.data).underlayFile(underlay) != nil
            if isRouted, node.address == nil {
                throw Complaint("a routed underlay needs --address: pass its loopback address", ExitStatus.usage)
            }
            let new = try node.resolve(toward: parsed.addresses)
            if !isRouted { try node.checkAddresses(of: new, mayComeLater: false) }
            let answer = try await reachOthers { try await join(parsed, new, $0) }
            let (cluster, role) = (answer.cluster, answer.role)
            if let needed = answer.underlayMTU, let own = new.nicMTU, own < needed {
                note(
                    """
                    warning: this host's NIC has an MTU of \(own), but the cluster's tunnels are configured for \
                    \(needed): raise the NIC's MTU, or apply a manifest with mtu: \(own)
                    """)
            }
            try output.show(SetupResult(cluster: cluster, node: node.name, role: role)) {
                print(
                    lines: """
                        \(node.name) joined cluster \(cluster) and becomes a \(role).
                        Start it:             \(ClusterCommand.start(node.data))
                        """)
            }
        }

        private func reportUnchanged(_ existing: NodeDirectory.Identity, _ token: Founding.Token) async throws {
            switch try await Founding.membership(of: NodeDirectory(node.data), in: token) {
            case .member: break
            case .unconfirmed:
                note("warning: the cluster didn't confirm the membership, so only local files were checked")
            case .removed:
                throw Complaint(
                    "\(node.name) was removed from the cluster",
                    remedy: "stop its node, delete \(node.data), and join with a new token"
                )
            case .otherAuthority:
                throw node.mismatch("belongs to another cluster than the token, or the CA was rotated")
            }
            try output.show(SetupResult(cluster: existing.cluster, node: node.name, changed: false)) {
                print("unchanged: \(node.name) is already in cluster \(existing.cluster)")
            }
        }

        /// Starts the underlay's routing daemon first, if the host is reached by routing: the other nodes are unreachable
        /// without it. The daemon is stopped if the join fails.
        private func reachOthers<Value: Sendable>(
            _ body: (UnderlayDaemon?) async throws -> Value
        ) async throws -> Value {
            let directory = NodeDirectory(node.data)
            // Don't touch the daemon of an existing node.
            guard let file = directory.underlayFile(underlay), !directory.isInUse else { return try await body(nil) }
            let text = try ManifestFile.text(at: file)
            let plan = try ManifestReader.readUnderlay(text, file: file)
            try directory.create()
            do {
                // Show the routing daemon's problems, which may be why the cluster can't be reached.
                Log.output.level = .warning
                Log.output.configure(format: .text, now: { rfc3339(wallSeconds()) }, write: { note($0) })
                let daemon = try UnderlayDaemon(plan, directory: directory.underlay)
                defer { daemon.close() }
                let value = try await body(daemon)
                if underlay != nil { try directory.keepUnderlay(text) }
                return value
            } catch {
                UnderlayDaemon.end(directory: directory.underlay)
                throw error
            }
        }

        /// Time for adjacent routers to learn a route to this host and announce those to the others.
        private static let patience = Duration.seconds(20)

        private func join(
            _ token: Founding.Token, _ new: Founding.Node, _ daemon: UnderlayDaemon?
        ) async throws -> JoinAnswer {
            let deadline = ContinuousClock.now + (retry ?? (daemon == nil ? .zero : Self.patience))
            while true {
                do {
                    return try await Founding.join(token, new, in: NodeDirectory(node.data))
                } catch let error as NodeError {
                    guard error.isUnreachable else { throw error }
                    if ContinuousClock.now < deadline {
                        try await Task.sleep(for: .milliseconds(retry == nil ? 200 : 1000))
                        continue
                    }
                    guard let daemon else { throw error }
                    let peers = daemon.status().peers.map {
                        "\($0.address) \($0.state)" + ($0.problem.map { " (\($0))" } ?? "")
                    }
                    throw Complaint("\(error)\nunderlay BGP peers: \(peers.joined(separator: ", "))")
                }
            }
        }
    }
}
