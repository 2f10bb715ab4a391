// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Client
import Founding

extension ClusterCommand {
    struct Recover: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "recover",
            abstract: "Continue after a majority of the voters is permanently lost.",
            discussion: """
                Run this with --lost on a surviving voter, while its node is running. It removes the named nodes. \
                The cluster keeps its CA, its other nodes, and their workloads and connections. Changes that hadn't \
                been replicated to this node are lost.

                If no voter has survived, stop the node with the longest Raft log, and use --cluster on its host. \
                That node becomes the only member of a new cluster, with a new ID and a new CA. Then run \
                selvage cluster join --rejoin on all other hosts.

                    selvage cluster recover --lost n2,n3
                    selvage cluster recover --cluster ID
                """)
        @OptionGroup var output: OutputOptions
        @Option(help: ArgumentHelp("The nodes that are gone for good, separated by commas.", valueName: "names"))
        var lost: [String] = []
        @Flag(name: .shortAndLong, help: "With --lost: don't prompt for confirmation.") var yes = false
        @Option(help: "With --cluster: the node's data directory.") var data = NodeDirectory.standard
        @Option(help: "Create a new cluster in place of the one with this ID, as shown by selvage cluster status.")
        var cluster: String?
        @Flag(help: "Proceed even if a majority of the voters may be alive, or another node has a longer log.")
        var force = false
        @OptionGroup var client: ClientOptions

        func validate() throws {
            if !lost.isEmpty, cluster != nil { throw ValidationError("pass either --lost or --cluster") }
        }

        func perform() async throws {
            if lost.isEmpty { try await foundNewCluster() } else { try await keepSurvivors() }
        }

        private func keepSurvivors() async throws {
            let names = lost.flatMap { $0.split { $0 == "," || $0.isWhitespace } }.map(String.init)
            try confirm("Remove \(names.joined(separator: ", ")) permanently?", yes)
            let done: RecoveryAnswer = try await client.value(
                "POST", "/v1/cluster/recover", query: force ? [("force", "true")] : [], body: ["lost": names])
            try output.show(done) {
                print("The cluster accepts changes again, and \(done.node) is its leader.")
                for (label, names) in [
                    ("Removed; they can return with selvage cluster join --rejoin", done.removed),
                    ("Voters", done.voters),
                    ("Lost their latest changes", done.rolledBack),
                    ("Didn't respond; start them before any removed node", done.silent),
                ] where !names.isEmpty {
                    print("\(label): \(names.joined(separator: ", "))")
                }
                if done.voters.count < 3 { print("To survive the next failure, add voters: selvage cluster promote") }
                print("Secrets that the removed nodes had access to:")
                for secret in done.secrets { print(lines: "  \(secret.secret)\n      \(secret.remedy)") }
            }
        }

        private func foundNewCluster() async throws {
            let directory = NodeDirectory(data)
            let identity = try directory.identity()
            guard cluster == identity.cluster else {
                note(
                    lines:
                        """
                        refused: recovery drops every other node of the cluster
                            to keep the survivors, use --lost on a running voter; otherwise add --cluster \(identity.cluster)
                        """)
                throw ExitCode(ExitStatus.failed)
            }
            let survey = try await Founding.survey(directory)
            if !force, survey.isMajorityAlive {
                let leader = survey.leader.map { "; \($0) is the leader" } ?? ""
                note(
                    lines:
                        """
                        refused: a majority is alive: \(survey.answering.joined(separator: ", ")) respond\(survey.answering.count == 1 ? "s" : "")\(survey.votes ? ", and this node is a voter" : "")\(leader)
                            the cluster does not need to be recovered: restart this node, or remove it and join it again
                        """)
                throw ExitCode(ExitStatus.failed)
            }
            let done = try Founding.recover(directory)
            try output.show(["cluster": done.cluster, "node": identity.name]) {
                print(
                    lines: """
                        \(identity.name) is the only node of the new cluster \(done.cluster).
                        Kept: revision \(done.revision) of the topology\(done.unsure > 0 ? ", and \(done.unsure) entries that the cluster may not have committed" : "").
                        Lost: changes that the other nodes committed and \(identity.name) hadn't received.
                        Start it:             \(ClusterCommand.start(data))
                        Join with --rejoin:   \(done.lost.isEmpty ? "none" : done.lost.joined(separator: ", "))
                        """)
            }
        }
    }
}
