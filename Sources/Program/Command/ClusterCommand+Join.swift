// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Fields
import Founding
import Gateway
import Linux
import Log
import Manifest
import Store
import Topology
import Wire

extension ClusterCommand {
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
        @Flag(
            help: """
                Replace this host's node by a new one of the same name and addresses, after a removal or a recovery. \
                The node may be running.
                """
        )
        var rejoin = false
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
            if rejoin, ifNeeded || underlay != nil || node.address != nil || node.tunnelAddress != nil {
                throw ValidationError(
                    "--rejoin keeps the node's settings: omit --if-needed, --underlay and the addresses")
            }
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
            if rejoin { return try await replaceNode(parsed) }
            if ifNeeded, let existing = try node.existingNode() { return try await reportUnchanged(existing, parsed) }
            let isRouted = NodeDirectory(node.data).underlayFile(underlay) != nil
            if isRouted, node.address == nil {
                throw Complaint("a routed underlay needs --address: pass its loopback address", ExitStatus.usage)
            }
            let new = try node.resolve(toward: parsed.addresses)
            if !isRouted { try node.checkAddresses(of: new, mayComeLater: false) }
            let directory = NodeDirectory(node.data)
            let answer = try await reachOthers { daemon in
                let answer = try await join(parsed, new, in: directory, daemon)
                if answer.encryptedZones?.clear.contains("default") == false {
                    let closedPorts = await new.closedPortWarnings(
                        in: directory, toward: parsed, isBehindNAT: node.anyAddress)
                    for warning in new.encryptionWarnings() + closedPorts { note(warning) }
                }
                return answer
            }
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

        private func replaceNode(_ token: Founding.Token) async throws {
            let directory = NodeDirectory(node.data)
            let old = try directory.identity()
            try node.refuseChanges(of: old)
            if directory.successor.isInUse {
                throw Complaint(
                    "\(old.name) has already rejoined", remedy: "start its node, or wait a few seconds for it to switch"
                )
            }
            if try await Founding.membership(of: directory, in: token) == .member {
                throw Complaint(
                    "\(old.name) is still a member of that cluster",
                    remedy: "to replace it, first run selvage cluster remove \(old.name)")
            }
            let new = Founding.Node(
                name: old.name, peerAddress: old.peerAddress, apiAddress: old.apiAddress,
                tunnelAddress: old.tunnelAddress)
            directory.prepareSuccessor()
            let answer = try await join(token, new, in: directory.successor, nil)
            try output.show(SetupResult(cluster: answer.cluster, node: old.name, role: answer.role)) {
                print(
                    lines: """
                        \(old.name) joined cluster \(answer.cluster) and becomes a \(answer.role).
                        A running node switches within seconds, and a stopped one when it starts.
                        Its former files move to \(node.data)/former.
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
                    remedy: "use --rejoin with a new token; or stop its node, delete \(node.data), and join again"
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
            _ token: Founding.Token, _ new: Founding.Node, in directory: NodeDirectory, _ daemon: UnderlayDaemon?
        ) async throws -> JoinAnswer {
            let deadline = ContinuousClock.now + (retry ?? (daemon == nil ? .zero : Self.patience))
            while true {
                do {
                    return try await Founding.join(token, new, in: directory)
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
