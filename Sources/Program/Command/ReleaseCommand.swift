// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Fields

/// `selvage release`.
struct ReleaseCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "release", abstract: "Return a previously bound interface to its host.",
        discussion: """
            After its port is unbound or deleted, an interface stays isolated from the host's network stack, so that a \
            workload behind it can't reach the host. Release a NIC to let the host use it again. selvage status lists \
            the isolated interfaces.

                selvage release h1 eth2

            \(ExitStatus.help)
            """)
    @OptionGroup var output: OutputOptions
    @Argument(help: "The host that has the interface.", completion: .hosts) var host: String
    @Argument(help: "The interface to release.") var interface: String
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        let answer: Value = try await client.value(
            "POST", "/v1/node/release", query: [("host", host), ("interface", interface)])
        try output.show(answer) {
            print(
                "\(interface) on \(host) \(answer["wasClosed"] == .boolean(true) ? "was released" : "wasn't isolated")"
            )
        }
    }
}
