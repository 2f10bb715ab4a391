// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Command
import Founding
import Log
import Node

/// `selvage dismantle`: for the package's removal.
struct DismantleCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "dismantle", abstract: "Remove what a stopped node leaves in the kernel. Its files stay.",
        shouldDisplay: false)

    @Option(help: "Directory of the node.") var data = NodeDirectory.standard
    @Argument(parsing: .allUnrecognized, help: "The node's other options, which are ignored.") var others: [String] = []

    func run() throws {
        ServiceManager().startLogging(format: .text)
        try Node.dismantle(NodeDirectory(data), socket: ClientOptions.standardSocket)
    }
}
