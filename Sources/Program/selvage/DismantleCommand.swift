// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Command
import FoundationEssentials
import Founding
import Glibc
import Linux
import Log
import Node

/// `selvage dismantle`: for the removal of a package or a container.
struct DismantleCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "dismantle", abstract: "Remove a stopped node's kernel state, but keep its data.",
        shouldDisplay: false)

    @Option(help: "The node's data directory.") var data = NodeDirectory.standard
    @Option(help: "Unix socket of the node.") var socket = ClientOptions.standardSocket
    @Argument(parsing: .allUnrecognized, help: "The node's other options, which are ignored.") var others: [String] = []

    func run() throws {
        ServiceManager().startLogging(format: .text)
        if (try? UnixSocket.connect(to: socket)) != nil {
            throw NodeError("a node is still listening on \(socket)", "stop it first")
        }
        try Node.dismantle(NodeDirectory(data), socket: socket)
        for path in NodeConfiguration(directory: NodeDirectory(data), socket: socket).runtimeFiles {
            try? FileManager.default.removeItem(atPath: path)
        }
        unlink(socket)
        for directory in ["/run/selvage-frr", "/run/selvage-labs"] { rmdir(directory) }
    }
}
