// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Testing

@testable import Command

struct HelpExampleTests {
    private struct Root: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "selvage",
            subcommands: Commands.topology + Commands.why + [Commands.cluster, Commands.use, Commands.lab])
    }

    private func examples(of command: any ParsableCommand.Type) -> [Substring] {
        command.configuration.discussion.split(separator: "\n").filter { $0.hasPrefix("    selvage ") }
            + command.configuration.subcommands.flatMap(examples)
    }

    /// Splits like a shell, up to a comment, pipe or redirection.
    private func arguments(_ line: Substring) -> [String] {
        line.matches(of: #/(?:'[^']*'|"[^"]*"|[^ ])+/#).map(\.output).dropFirst()
            .prefix { !"#|<>&".contains($0.prefix(1)) }.map { String($0.filter { !"'\"".contains($0) }) }
    }

    @Test func `every example in the help parses`() async {
        let all = examples(of: Root.self)
        #expect(all.count > 50)
        for example in all {
            do { _ = try await Root.asyncParseAsRoot(arguments(example)) } catch {
                Issue.record("\(example): \(Root.message(for: error))")
            }
        }
    }
}
