// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Datapath

/// The process of a `TunnelKeeper`.
struct KeeperCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: TunnelKeeper.subcommand, abstract: "Keeps the kernel's encrypted tunnels open while no node runs.",
        shouldDisplay: false)

    @Argument var port: UInt16

    func run() { TunnelKeeper.run() }
}
