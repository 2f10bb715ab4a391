// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser

/// `selvage suggest`.
struct SuggestCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "suggest", abstract: "Watch workloads, and print the narrowest security groups for their traffic.",
        discussion: """
            Each argument gets one group. The output is a manifest to review, and nothing is changed. Unanswered \
            connection attempts never become rules. Pools, rules and routes that name the workloads' old groups are \
            extended to the new ones.

            The observed connections are replayed through the result. If one would fail, no manifest is printed, and the \
            command exits with status 1.

                selvage suggest 'web-*' app db --seconds 600 > groups.yaml
                selvage apply --merge groups.yaml
            """)
    @OptionGroup var output: OutputOptions
    @Argument(help: "Ports, name prefixes such as web-*, or group:NAME; 16 workloads at most.", completion: .ports)
    var workloads: [String]
    @Option(help: "How long to watch each workload. Four are watched at a time.") var seconds = 60
    @Option(help: "Look up names only in this tenant.", completion: .tenants) var tenant: String?
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        note("watching for \(seconds) s")
        let query = given(["workloads": workloads.joined(separator: " "), "seconds": seconds, "tenant": tenant])
        let response: GroupsResponse = try await client.value("GET", "/v1/suggest", query: query)
        try output.show(response) { if response.failures == nil { printVerbatim(response.manifest, terminator: "") } }
        if let failures = response.failures {
            throw Complaint(
                "no groups are suggested, because they failed their check: \(failures.joined(separator: "; "))",
                remedy: "correct that, or watch for longer")
        }
    }
}
