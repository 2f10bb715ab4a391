// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Command
import Founding
import Glibc
import Runtimes
import TLS

/// The `selvage` command. Its subcommands are in `Command`, except those that run a node.
@main
struct Selvage: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "selvage",
        abstract: "Selvage is a multi-tenant overlay network for VMs and containers.",
        discussion: """
            Try it on this computer, without root:
                selvage lab up
                selvage lab check
                selvage trace acme/web/vm1 'icmp to 10.0.1.12'
                selvage lab down
            """,
        version: Founding.version,
        subcommands: [
            FarewellCommand.self, DismantleCommand.self, KeeperCommand.self, SocketHolderCommand.self,
            FlushGuardCommand.self, DockerStandInCommand.self, BirdKeeperCommand.self, KubernetesCommand.self,
        ],
        groupedSubcommands: [
            CommandGroup(name: "Topology", subcommands: Commands.topology),
            CommandGroup(name: "Troubleshooting", subcommands: Commands.why),
            CommandGroup(
                name: "Administration",
                subcommands: [Commands.cluster] + Commands.maintenance + [
                    Commands.remote, Commands.use, NodeCommand.self, Commands.lab,
                    InstallCommand.self, UninstallCommand.self,
                ]),
        ])

    /// For a node, blocks SIGTERM and SIGINT before the first thread starts. All threads inherit that, so only a thread that waits for
    /// signals gets them.
    static func main() async {
        Cryptography.disableCleanupAtExit()
        if CommandLine.arguments.dropFirst().first == "node" {
            var signals = sigset_t()
            sigemptyset(&signals)
            for number in [SIGTERM, SIGINT] { sigaddset(&signals, number) }
            sigprocmask(SIG_BLOCK, &signals, nil)
        }
        Commands.superviseLab(if: CommandLine.arguments.dropFirst())
        if let status = await Plugins.run(CommandLine.arguments, version: Founding.version) { Glibc.exit(status) }
        if let message = Commands.misspelling(in: CommandLine.arguments.dropFirst(), of: self) {
            Commands.exit(self, with: ValidationError(message))
        }
        do {
            var command = try await asyncParseAsRoot(Commands.prepare(Array(CommandLine.arguments.dropFirst())))
            if var command = command as? any AsyncParsableCommand { try await command.run() } else { try command.run() }
        } catch { Commands.exit(self, with: error) }
    }
}
