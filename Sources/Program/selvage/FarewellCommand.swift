// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Gateway

/// Ends the routing daemons of a node that was killed. A shell that outlives the node runs it (`ProcessWatch`).
struct FarewellCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: GracefulShutdownRelay.subcommand, abstract: "Stops the routing daemons of a node that was killed.",
        shouldDisplay: false)

    @Option var terminal: String?
    @Argument var uplink: String
    @Argument var daemon: String
    @Argument var processes: [Int32]

    func run() { GracefulShutdownRelay(uplink: uplink, daemon: daemon, terminal: terminal).run(processes) }
}
