// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Client
import Fields
import Topology

/// `selvage cluster`: management of the cluster and its nodes.
struct ClusterCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "cluster", abstract: "Create a cluster and manage its nodes, credentials and snapshots.",
        discussion: """
            On the first host:

                selvage cluster init --encrypt
                systemctl enable --now selvage
                selvage cluster token --uses 2

            On two more hosts:

                selvage cluster join TOKEN
                systemctl enable --now selvage

            \(ExitStatus.help)
            """,
        subcommands: [
            Init.self, Token.self, Join.self, List.self, Status.self, Promote.self, Demote.self, Remove.self,
            Revoke.self,
            Transfer.self, Upgrade.self, SnapshotCommand.self, Recover.self, Renumber.self, Certs.self, Keys.self,
        ])

    struct List: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "List the cluster's nodes with their roles and status.",
            discussion: "    selvage cluster list")
        @OptionGroup var output: OutputOptions
        @OptionGroup var client: ClientOptions

        func perform() async throws { try await Self.show(nil, client, output) }

        /// Lists all nodes, or one.
        static func show(_ name: String?, _ client: ClientOptions, _ output: OutputOptions) async throws {
            let cluster: ClusterAnswer = try await client.value("GET", "/v1/cluster")
            let nodes = try name.map { [try cluster.node(named: $0)] } ?? cluster.nodes
            try output.show(nodes) {
                output.table(
                    [
                        "NAME", "ID", "ROLE", "LEADER", "STATUS", "BEHIND", "LAST CONTACT", "GOSSIP",
                        "PEER ADDRESS",
                        "VERSION",
                    ],
                    nodes.map { node in
                        let wanted = node.role == node.wanted ? "" : " (becoming \(node.wanted))"
                        return [
                            node.name, node.id, node.role + wanted, node.isLeader ? "yes" : "", node.status,
                            node.isLeader
                                ? "0"
                                // A new leader has 0 for nodes that it hasn't reached.
                                : node.matchIndex.flatMap { $0 == 0 ? nil : "\(max(cluster.lastIndex, $0) - $0)" }
                                    ?? "-",
                            node.lastContactSeconds.map { "\(milliseconds($0)) ms" } ?? "-", node.gossip ?? "-",
                            node.peerAddress,
                            node.version,
                        ]
                    })
            }
            if cluster.leader == nil {
                note("there is no leader, so STATUS is only this node's view; selvage cluster status shows more")
                throw ExitCode(ExitStatus.unavailable)
            }
        }
    }

    struct Status: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "status",
            abstract: "Show the Raft leader, log replication, certificate expiration and alarms.",
            discussion: """
                Exits with status 1 if there is an alarm, or 5 if there is no leader.

                    selvage cluster status --strict
                """)
        @OptionGroup var output: OutputOptions
        @Flag(help: "Also exit with status 1 if any node is down or degraded.") var strict = false
        @OptionGroup var client: ClientOptions

        func perform() async throws {
            let cluster: ClusterAnswer = try await client.value("GET", "/v1/cluster")
            try output.show(cluster) { ClusterPrinter.status(cluster, output) }
            if cluster.leader == nil { throw ExitCode(ExitStatus.unavailable) }
            if !cluster.alarms.isEmpty { throw ExitCode(ExitStatus.failed) }
            if strict, cluster.nodes.contains(where: { $0.status != "up" || $0.shortfall != nil }) {
                throw ExitCode(ExitStatus.failed)
            }
        }
    }

    /// Changes a node's role, and waits up to 10 seconds for it to take effect.
    static func setRole(_ name: String, _ role: String, _ force: Bool, _ client: ClientOptions, _ output: OutputOptions)
        async throws
    {
        try await client.call(
            "PUT", "/v1/cluster/nodes/\(percentEncoded(name))/role/\(role)",
            query: force ? [("force", "true")] : [])
        // The change takes effect when the node's log has caught up, usually at once.
        let deadline = ContinuousClock.now + .seconds(10)
        while true {
            let cluster: ClusterAnswer = try await client.value("GET", "/v1/cluster")
            let node = try cluster.nodes.first { $0.id == name } ?? cluster.node(named: name)
            if node.role == role || ContinuousClock.now > deadline {
                return try output.show(node) {
                    print(
                        node.role == role
                            ? "\(name) is a \(role)"
                            : "\(name) becomes a \(role) as soon as it has caught up; selvage cluster list shows when")
                }
            }
            try await Task.sleep(for: .milliseconds(100))
        }
    }

    struct Promote: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "promote", abstract: "Promote a learner to a voter once it has caught up.",
            discussion: "    selvage cluster promote n4")
        @OptionGroup var output: OutputOptions
        @Argument(help: "The node to promote.") var node: String
        @Flag(help: "Proceed even if the node is unreachable.") var force = false
        @OptionGroup var client: ClientOptions

        func perform() async throws { try await ClusterCommand.setRole(node, "voter", force, client, output) }
    }

    struct Demote: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "demote",
            abstract: "Demote a voter to a learner, which receives all changes but doesn't vote.",
            discussion: "    selvage cluster demote n4")
        @OptionGroup var output: OutputOptions
        @Argument(help: "The node to demote.") var node: String
        @Flag(help: "Proceed even if some of the remaining voters are unreachable.") var force = false
        @OptionGroup var client: ClientOptions

        func perform() async throws {
            try await ClusterCommand.setRole(node, "learner", force, client, output)
            note(
                lines: """
                    note: a former voter may still know the CA's key, and the credentials that were created through it
                        if you no longer trust it: selvage cluster revoke \(node), then selvage cluster certs --rotate --grace-days 0
                    """)
        }
    }

    struct Transfer: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "transfer", abstract: "Transfer leadership to another voter.",
            discussion: "    selvage cluster transfer n2")
        @OptionGroup var output: OutputOptions
        @Argument(help: "The new leader. Default: the voter with the most recent log.") var node: String?
        @OptionGroup var client: ClientOptions

        func perform() async throws {
            let answer: [String: String] = try await client.value(
                "POST", "/v1/cluster/transfer", query: node.map { [("to", $0)] } ?? [])
            try output.show(answer) {
                print("\(answer["leader"] ?? "?") is the leader")
            }
        }
    }

    struct Upgrade: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "upgrade", abstract: "Finalize an upgrade after all nodes are running the new version.",
            discussion: """
                First replace the binary and restart the node on each host, one host at a time. You can roll any node \
                back to the previous version until you run this command, but not afterward.

                    selvage cluster upgrade
                """)
        @OptionGroup var output: OutputOptions
        @Flag(help: "Proceed even if some nodes are unreachable.") var force = false
        @Flag(name: .shortAndLong, help: "Don't prompt for confirmation.") var yes = false
        @OptionGroup var client: ClientOptions

        func perform() async throws {
            try confirm("Finish the upgrade? No node can go back to the previous version.", yes)
            let answer: UpgradeAnswer = try await client.value(
                "POST", "/v1/cluster/upgrade", query: force ? [("force", "true")] : [])
            try output.show(answer) {
                print(
                    answer.wasFinished
                        ? "nothing to do: the cluster has the data format of version \(answer.version) already"
                        : "the cluster is at version \(answer.version) now")
            }
        }
    }
}

func milliseconds(_ seconds: Double) -> Int { Int((seconds * 1000).rounded()) }

extension ClusterAnswer {
    func node(named name: String) throws -> NodeAnswer {
        if let node = nodes.first(where: { $0.name == name }) { return node }
        throw Complaint(
            "\(name): there is no such node", remedy: "the nodes are \(nodes.map(\.name).joined(separator: ", "))",
            ExitStatus.notFound)
    }
}
