// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Gateway

/// The process of a `BirdKeeper`.
struct BirdKeeperCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: BirdKeeper.subcommand, abstract: "Keeps the BGP sessions for VIPs while the node restarts.",
        shouldDisplay: false)

    @Argument(help: "The path prefix of BIRD's files.") var files: String

    func run() throws { try BirdKeeper.run(files: files) }
}
