// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser

extension StateCommand {
    struct End: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "end", abstract: "End a connection on all hosts.",
            discussion: """
                Each end of a TCP connection is reset when it sends next. Other packets are judged as those of a new connection.

                    selvage state end 'tcp 10.0.1.11:40312 > 10.0.2.21:5432' --tenant acme
                """
        )
        @OptionGroup var output: OutputOptions
        @Argument(help: "As lists show it, in quotes: 'tcp 10.0.1.11:40312 > 10.0.2.21:5432'.") var connection: String
        @Option(help: "Its tenant, if there are several.", completion: .tenants) var tenant: String?
        @OptionGroup var client: ClientOptions

        func perform() async throws {
            let answer: HostsAnswer<String> = try await client.value(
                "POST", "/v1/connections/end", query: given(["tenant": tenant, "connection": connection]))
            try output.show(answer) { print("\(answer.items.joined()) has ended") }
            if !answer.silent.isEmpty {
                throw Complaint(
                    "no answer from \(answer.silent.joined(separator: ", ")): it may go on there",
                    ExitStatus.unavailable)
            }
        }
    }
}
