// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Command
import KubernetesLifecycle
import Log

/// `selvage kubernetes`: the commands inside a pod of the Helm chart.
struct KubernetesCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "kubernetes", abstract: "Commands for the pods of the Helm chart.", shouldDisplay: false,
        subcommands: [Recover.self, Supervise.self, Enroll.self, Cleanup.self])

    struct Recover: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "recover",
            abstract: "Rebuild the cluster from this pod's node after a permanent loss of quorum.",
            discussion: """
                Stops the node, runs selvage cluster recover, and restarts the node. The other pods rejoin \
                automatically.

                    selvage kubernetes recover --cluster ID
                """)
        @Option(help: "The cluster ID, as shown by selvage cluster status. Required as confirmation.") var cluster:
            String
        @Flag(help: "Proceed even if a majority of the voters is still reachable.") var force = false

        func run() throws {
            // The text output would advise steps that pods take by themselves.
            let status = try PodSupervisor.recover(
                arguments: ["--cluster", cluster, "--json"] + (force ? ["--force"] : []))
            throw ExitCode(status)
        }
    }

    struct Supervise: ParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "supervise", abstract: "Run as the pod's first process.", shouldDisplay: false)
        @Argument var apiServer: String
        @Flag var cleanup = false
        @Argument(parsing: .postTerminator) var nodeArguments: [String] = []

        func run() throws {
            // Wrong options must fail before the previous pod's node stops.
            ServiceManager().startLogging(format: try NodeCommand.parse(nodeArguments).logFormat)
            throw ExitCode(try PodSupervisor(apiServer: apiServer).run(nodeArguments: nodeArguments, cleansUp: cleanup))
        }
    }

    struct Enroll: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "enroll", abstract: "Bootstrap or join the cluster.", shouldDisplay: false)
        @Argument var apiServer: String

        func run() async throws {
            ServiceManager().startLogging(format: .text)
            try await ChartPod(apiServer: apiServer).enroll()
        }
    }

    struct Cleanup: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "cleanup", abstract: "Remove the files of a dismantled node.", shouldDisplay: false)
        @Argument var apiServer: String

        func run() async throws {
            ServiceManager().startLogging(format: .text)
            try await ChartPod(apiServer: apiServer).cleanUp()
        }
    }
}
