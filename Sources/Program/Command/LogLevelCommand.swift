// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Client
import Log

/// `selvage log-level`.
struct LogLevelCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "log-level", abstract: "Show or change the log level of a running node.",
        discussion: """
            The change lasts until the node restarts. To make it permanent, pass --log-level to selvage node.

                selvage log-level debug --host h2

            \(ExitStatus.help)
            """)
    @OptionGroup var output: OutputOptions
    @Argument(help: "The new log level. Omit to show the current level.") var level: LogLevel?
    @OptionGroup var node: NodeOptions

    func perform() async throws {
        try await node.report(output: output) { client, host -> [String: LogLevel] in
            try await client.value(
                level == nil ? "GET" : "PUT", "/v1/node/log-level", query: host.map { [("host", $0)] } ?? [],
                body: level.map { ["level": $0] })
        } show: { replies in
            output.table(
                ["HOST", "LEVEL"], replies.map { [$0.host, $0.answer["level"]?.rawValue ?? ""] }, none: "no nodes")
        }
    }
}

extension LogLevel: ExpressibleByArgument {}
