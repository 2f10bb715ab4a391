// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser

extension StateCommand {
    struct End: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "end", abstract: "Terminate a tracked connection on all hosts.",
            discussion: """
                Each endpoint of a TCP connection receives a reset the next time it sends a packet. For other \
                protocols, later packets are evaluated as a new connection.

                    selvage state end 'tcp 10.0.1.11:40312 > 10.0.2.21:5432' --tenant acme
                """
        )
        @OptionGroup var output: OutputOptions
        @Argument(help: "The connection as shown by selvage state list, in quotes.") var connection: String
        @Option(help: "The connection's tenant, if there are several tenants.", completion: .tenants) var tenant:
            String?
        @OptionGroup var client: ClientOptions

        func perform() async throws {
            let answer: HostsAnswer<String> = try await client.value(
                "POST", "/v1/connections/end", query: given(["tenant": tenant, "connection": connection]))
            try output.show(answer) { print("\(answer.items.joined()) was terminated") }
            if !answer.silent.isEmpty {
                throw Complaint(
                    """
                    no response from \(answer.silent.joined(separator: ", ")): the connection may still be active there
                    """,
                    ExitStatus.unavailable)
            }
        }
    }
}
