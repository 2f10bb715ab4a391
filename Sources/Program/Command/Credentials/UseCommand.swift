// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Client

/// `selvage use`.
struct UseCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "use", abstract: "Set or show the default remote or server.",
        discussion: """
            The default is stored in ~/.config/selvage/server.json. The environment variables SELVAGE_SERVER, \
            SELVAGE_CA, SELVAGE_CERT, SELVAGE_KEY, SELVAGE_ACCESS_KEY and SELVAGE_REMOTE override it, and command-line \
            options override both.

                selvage use prod
                selvage use --server 192.0.2.1 --ca authorities.pem --access-key ci.key
                selvage use --local
            """)
    @Argument(help: "The remote to use by default (see selvage remote add).") var name: String?
    @Flag(help: "Clear the default, so that commands use the local node or lab.") var local = false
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
