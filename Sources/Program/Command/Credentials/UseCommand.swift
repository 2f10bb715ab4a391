// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Client

/// `selvage use`.
struct UseCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "use", abstract: "Choose the remote or server for later commands, or show it.",
        discussion: """
            Options come first, then the variables SELVAGE_SERVER, SELVAGE_CA, SELVAGE_CERT, SELVAGE_KEY, SELVAGE_ACCESS_KEY and \
            SELVAGE_REMOTE, then this choice. It is stored in ~/.config/selvage/server.json.

                selvage use prod
                selvage use --server 192.0.2.1 --ca authorities.pem --access-key ci.key
                selvage use --local
            """)
    @Argument(help: "A remote (selvage remote add).") var name: String?
    @Flag(help: "Forget the choice.") var local = false
    @OptionGroup var output: OutputOptions
    @OptionGroup var client: ClientOptions

    func validate() throws {
        let choices = [name != nil, client.remote != nil, client.server != nil, local].count { $0 }
        if client.socket != nil || client.labName != nil || choices > 1 {
            throw ValidationError("pass either --server or --local, or the name of a remote")
        }
    }

    func perform() async throws {
        let settings = try ClientSettings()
        if local { try settings.clearDefault() }
        if let name = name ?? client.remote { try settings.setDefault(remote: name) }
        var choice = try client.choice()
        if client.server != nil {
            try await client.ask { try await $0.checkCredentials() }
            choice = try choice.persistent()
            try settings.setDefault(choice)
        }
        try output.show(choice.withoutSecrets) {
            print(
                "commands go to \(choice.remote.map { "remote \($0)" } ?? choice.server ?? "the node or lab of this computer")"
            )
        }
    }
}

extension APIClient {
    /// Makes a request that every role may make, even without a quorum.
    func checkCredentials() async throws {
        try await call("GET", "/v1/bridges", query: [("limit", "1"), ("stale", "true")])
    }
}
