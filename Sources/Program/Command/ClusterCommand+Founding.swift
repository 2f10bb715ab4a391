// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Fields
import Foundation
import Founding
import Gateway
import Glibc
import Linux
import Log
import Manifest
import Netlink
import Topology
import Wire

/// Subcommands that found a cluster and let nodes join it.
extension ClusterCommand {
    /// Options for a new node.
    struct NodeOptions: ParsableArguments {
        @Option(help: "Name of the node.")
        var name: String = ClusterCommand.hostName
        @Option(help: "Address of this host for other nodes, clients and tunnels.")
        var address: String
        @Option(help: "Port for other nodes.") var peerPort = 7420
        @Option(help: "Port for clients.") var apiPort = 7421
        @Option(help: "Address for tunnels, if it differs; \"none\" for a node that forwards nothing.")
        var tunnelAddress: String?
        @Option(help: "Directory of the node.") var data = NodeDirectory.standard

        @Flag(help: "Accept addresses that this host doesn't have: behind NAT, or configured later.") var anyAddress =
            false

        /// Refuses addresses at which other nodes wouldn't find this host.
        ///
        /// - Parameter mayComeLater: only warns of an address outside the host's networks. A routed underlay adds it when the node starts.
        func checkAddresses(mayComeLater: Bool) throws {
            guard !anyAddress, let all = try? RouteNetlink().addresses() else { return }
            for text in Set([address, tunnelAddress ?? address]).sorted() where !text.hasPrefix("127.") {
                guard let wanted = IPAddress(text), !all.contains(where: { $0.own == wanted }) else { continue }
                let others = all.filter {
                    $0.own.family == wanted.family && $0.link != "lo" && $0.own.v6?.isLinkLocal != true
                }
                let reason =
                    "\(text) is on no interface of this host"
                    + others.prefix(8).map { "; \($0.link) has \($0.own)" }.joined()
                guard mayComeLater, !all.contains(where: { $0.network.contains(wanted) }) else {
                    throw Complaint(
                        "\(reason)\n    correct it, or add --any-address if the host is behind NAT or gets it later")
                }
                note("warning: \(reason)")
                try confirm("Use it all the same?", false)
            }
        }

        var node: Founding.Node {
            let host = address.contains(":") && !address.hasPrefix("[") ? "[\(address)]" : address
            return Founding.Node(
                name: name, peerAddress: "\(host):\(peerPort)", apiAddress: "\(host):\(apiPort)",
                tunnelAddress: tunnelAddress == "none" ? nil : tunnelAddress ?? address)
        }

        mutating func validate() throws {
            if !isValidName(name) { throw ValidationError("--name \(name): use up to 63 letters, digits, -, _ and .") }
            for port in [peerPort, apiPort] where !(1...65_535).contains(port) {
                throw ValidationError("\(port) is no port: use 1 to 65535")
            }
            for text in [address, tunnelAddress ?? address] where text != "none" {
                guard IPAddress(text) != nil else {
                    throw ValidationError("\(text) is no address: write one such as 192.0.2.1 or 2001:db8::1")
                }
            }
            if peerPort == apiPort { throw ValidationError("--peer-port and --api-port must differ") }
        }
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
            commandName: "init", abstract: "Create a cluster with its certificate authority and its first node.",
            discussion: "Run it once, on one host; then start the node: selvage node.")
        @OptionGroup var output: OutputOptions
        @OptionGroup var node: NodeOptions
        @Option(help: "Name of the cluster.") var cluster = "selvage"
        @Flag(help: "Encrypt the tunnels between hosts. Tunnels over IPv6 need this.") var encrypt = false
        @Option(help: .hidden) var certificateSeconds = Founding.certificateLifetime

        func perform() async throws {
            guard isValidName(cluster) else {
                throw Complaint("--cluster \(cluster): use letters, digits, - and .", ExitStatus.usage)
            }
            try node.checkAddresses(mayComeLater: true)
            let id = try Founding.found(
                node.node, cluster: cluster, in: NodeDirectory(node.data), lifetime: certificateSeconds,
                encrypts: encrypt)
            if !encrypt, node.node.tunnelAddress?.contains(":") == true {
                note(
                    "warning: only encrypted tunnels go over IPv6: apply a manifest with encrypt: true before others join"
                )
            }
            try output.show(["cluster": cluster, "id": id, "node": node.name]) {
                print(
                    lines: """
                        Cluster \(cluster) (\(id)) has its first node, \(node.name).
                        Start it:             \(ClusterCommand.start(node.data))
                        Let others join:      selvage cluster token
                        """)
            }
        }
    }

    struct Token: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "token", abstract: "Create a token for a single node to join; or list or delete tokens.")
        @OptionGroup(title: "Connection") var client: ClientOptions
        @OptionGroup var output: OutputOptions
        @Option(help: "How long the token is valid: 90s, 10m, 1h, 2d.") var ttl = "1h"
        @Option(help: "Role of the new node: voter, learner, or auto (a voter while there are fewer than five).")
        var role = "auto"
        @Flag(help: "List the tokens.") var list = false
        @Option(help: "Delete the token with this id.") var delete: String?

        func perform() async throws {
            if let delete {
                try await client.call("DELETE", "/v1/cluster/tokens/\(percentEncoded(delete))")
                return
            }
            if list {
                let tokens: [TokenAnswer] = try await client.value("GET", "/v1/cluster/tokens")
                try output.show(tokens) {
                    output.table(
                        ["ID", "ROLE", "EXPIRES", "USED BY"],
                        tokens.map { [$0.id, $0.role, $0.expires, $0.usedBy ?? "-"] }, none: "no tokens")
                }
                return
            }
            guard let seconds = Fields.milliseconds(in: ttl).map({ Int($0 / 1000) }), (60...604_800).contains(seconds)
            else { throw Complaint("--ttl \(ttl): use 1m to 7d") }
            let request = TokenRequest(seconds: seconds, role: role)
            let token: TokenAnswer = try await client.value("POST", "/v1/cluster/tokens", body: request)
            try output.show(token) { print(token.token ?? "") }
        }
    }

    struct Join: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "join", abstract: "Make this host a node of a cluster, with a token.",
            discussion:
                "Afterwards start the node: selvage node. A join that was cut off can be tried again with the same token."
        )
        @OptionGroup var output: OutputOptions
        @Argument(help: "The output of selvage cluster token.") var token: String
        @OptionGroup var node: NodeOptions
        @Option(
            help:
                "File with the routers through which this host is reached. The node keeps a copy. See docs/underlay.md."
        )
        var underlay: String?

        func perform() async throws {
            guard let parsed = Founding.Token(token) else {
                throw Complaint("the token is incomplete: copy the whole output of selvage cluster token")
            }
            if NodeDirectory(node.data).underlayFile(underlay) == nil { try node.checkAddresses(mayComeLater: false) }
            let (cluster, role) = try await reachOthers { try await join(parsed, $0) }
            try output.show(["cluster": cluster, "node": node.name, "role": "\(role)"]) {
                print(
                    lines: """
                        \(node.name) joined cluster \(cluster) and becomes a \(role).
                        Start it:             \(ClusterCommand.start(node.data))
                        """)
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
            _ token: Founding.Token, _ daemon: UnderlayDaemon?
        ) async throws -> (cluster: String, role: String) {
            let deadline = ContinuousClock.now + Self.patience
            while true {
                do {
                    return try await Founding.join(token, node.node, in: NodeDirectory(node.data))
                } catch let error as NodeError {
                    guard let daemon, error.isUnreachable else { throw error }
                    if ContinuousClock.now < deadline {
                        try await Task.sleep(for: .milliseconds(200))
                        continue
                    }
                    let peers = daemon.status().peers.map {
                        "\($0.address) \($0.state)" + ($0.problem.map { " (\($0))" } ?? "")
                    }
                    throw Complaint("\(error)\nrouters next to this host: \(peers.joined(separator: ", "))")
                }
            }
        }
    }
}
