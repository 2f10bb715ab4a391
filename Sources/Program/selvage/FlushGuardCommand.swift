// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import HostStack

/// The process of a `FlushGuard`.
struct FlushGuardCommand: ParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: FlushGuard.subcommand, abstract: "Holds the nftables table that survives a flush.",
        shouldDisplay: false)

    func run() { FlushGuard.run() }
}
