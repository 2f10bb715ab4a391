// SPDX-License-Identifier: Apache-2.0
import ArgumentParser

/// What `make bench` measures from inside: the simulation alone, and small packets between two namespaces.
@main
struct BenchCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "selvage-bench",
        subcommands: [
            SimulateCommand.self, StateBench.self, HostileCommand.self, BlastCommand.self, ConnectionsCommand.self,
            ExchangesCommand.self,
            LogCommand.self,
            ApplyBench.self,
            StoreCommand.self,
            EtcdCommand.self,
        ])
}
