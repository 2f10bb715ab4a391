// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Datapath

/// The process of a `SocketHolder`.
struct SocketHolderCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: SocketHolder.subcommand, abstract: "Closes a node's packet sockets after it exits.",
        shouldDisplay: false)

    func run() throws { try SocketHolder.run() }
}
