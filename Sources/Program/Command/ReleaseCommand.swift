// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Fields

/// `selvage release`.
struct ReleaseCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "release", abstract: "Give an interface that was bound to a port back to its host.",
        discussion: """
            An interface stays closed to its host after its port is gone, so that a machine behind it can't reach the host. \
            Release a card that the host should use again. selvage status lists the closed interfaces.

                selvage release h1 eth2

            \(ExitStatus.help)
            """)
    @OptionGroup var output: OutputOptions
    @Argument(help: "The host.", completion: .hosts) var host: String
    @Argument(help: "The interface there.") var interface: String
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        let answer: Value = try await client.value(
            "POST", "/v1/node/release", query: [("host", host), ("interface", interface)])
        try output.show(answer) {
            print(
                "\(interface) of \(host) \(answer["wasClosed"] == .boolean(true) ? "is the host's again" : "wasn't closed")"
            )
        }
    }
}
