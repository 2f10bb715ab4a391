// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Docker
import Glibc

/// The process of a `DockerStandIn`.
struct DockerStandInCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: DockerStandIn.subcommand, abstract: "Answers Docker while the node is stopped.",
        shouldDisplay: false)

    @Argument var socket: String

    func run() async throws {
        // Only its owner may call, as at the node's socket.
        umask(0o077)
        try await DockerStandIn(DockerSocket(node: socket)).run()
    }
}
