// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Client
import Fields
import Founding
import TLS
import Wire

/// `selvage remote`: named connections to clusters.
struct RemoteCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "remote", abstract: "Manage remotes, which are saved connections to clusters.",
        discussion: """
            Run the first command on a node, and the second on your computer:

                selvage cluster keys create laptop --role operator --token
                selvage remote add prod TOKEN
            """,
        subcommands: [Add.self, List.self, Remove.self], defaultSubcommand: List.self)

    struct Add: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "add", abstract: "Verify a cluster's addresses and credentials, and save them as a remote.",
            discussion: """
                The new remote becomes the default if no default is set and this computer has no node. If you pass a \
                token, --server overrides the addresses in the token.

                    selvage remote add prod TOKEN
                    selvage remote add ci --server 192.0.2.1,192.0.2.2 --ca authorities.pem --access-key ci.key
                """)
        @Argument(help: "A name for the remote.") var name: String
        @Argument(help: "The token from selvage cluster keys create --token, or - for standard input.") var token:
            String?
        @Flag(help: "Replace an existing remote with the same name.") var replace = false
        @OptionGroup var output: OutputOptions
        @OptionGroup var client: ClientOptions

        func validate() throws {
            if !isValidName(name) { throw ValidationError("the first argument is the remote's name: \(nameRule)") }
            let hasCredentials = [client.ca, client.cert, client.key, client.accessKey].contains { $0 != nil }
            let hasOtherTarget = [client.socket, client.labName, client.remote].contains { $0 != nil }
            if hasOtherTarget || (token == nil ? client.server == nil : hasCredentials) {
                throw ValidationError("pass either a token, or --server with --ca and credentials")
            }
        }

        func perform() async throws {
            let settings = try ClientSettings()
            guard replace || !settings.remoteNames.contains(name) else {
                throw Complaint(
                    "remote \(name) exists already", remedy: "choose another name, or add --replace",
                    ExitStatus.conflict)
            }
            var choice = client.explicit
            if let token {
                choice = try await resolve(token == "-" ? CredentialSource.read(token, for: "the token") : token)
            }
            try await choice.client(timeoutSeconds: client.timeout).checkCredentials()
            try settings.save(try choice.persistent(), as: name)
            if !settings.hasDefault, !ClientOptions.hasNode { try settings.setDefault(remote: name) }
            let row = try Row(name, settings)
            try output.show(row) {
                print(
                    "added remote \(name); "
                        + (row.isDefault
                            ? "it is the default" : "select it with --remote \(name), or: selvage use \(name)"))
            }
        }

        private func resolve(_ text: String) async throws -> ServerChoice {
            // A token must not be able to name a local file as its key.
            guard let token = RemoteToken(text), CredentialSource.isValue(token.accessKey) else {
                throw Complaint(
                    "the token is incomplete, or isn't for a remote",
                    remedy: "copy the whole output of selvage cluster keys create NAME --token"
                )
            }
            var choice = ServerChoice(
                server: client.server ?? token.addresses.joined(separator: ","), accessKey: token.accessKey)
            choice.ca = try await pinnedAuthority(token, at: try choice.addresses()).pem()
            // During a CA rotation, the verified connection also provides the next CA.
            let all: AuthoritiesAnswer = try await choice.client(timeoutSeconds: client.timeout).value(
                "GET", "/v1/cluster/authorities")
            choice.ca = all.authorities.map(\.certificate).joined()
            return choice
        }

        private func pinnedAuthority(_ token: RemoteToken, at addresses: [(host: String, port: Int)]) async throws
            -> Certificate
        {
            for address in addresses.dropLast() {
                do { return try await Founding.authority(pinnedBy: token.fingerprint, at: address) } catch {
                    note(lines: "warning: \(error)")
                }
            }
            return try await Founding.authority(pinnedBy: token.fingerprint, at: addresses[addresses.count - 1])
        }
    }

    struct List: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "list", abstract: "List the remotes.", discussion: "    selvage remote list")
        @OptionGroup var output: OutputOptions

        func perform() async throws {
            let settings = try ClientSettings()
            let rows = try settings.remoteNames.map { try Row($0, settings) }
            try output.show(rows) {
                output.table(
                    ["NAME", "DEFAULT", "ADDRESSES"],
                    rows.map { [$0.name, $0.isDefault ? "yes" : "", $0.addresses.joined(separator: ", ")] },
                    none: "no remotes")
            }
        }
    }

    struct Remove: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "remove",
            abstract: "Remove a remote. Its access key stays valid until you run selvage cluster keys delete.",
            discussion: "    selvage remote remove prod")
        @Argument(help: "The remote to remove.") var name: String
        @OptionGroup var output: OutputOptions

        func perform() async throws {
            try ClientSettings().remove(name)
            try output.show(["removed": name]) { print("removed remote \(name)") }
        }
    }

    private struct Row: Encodable {
        let name: String
        let addresses: [String]
        let isDefault: Bool

        init(_ name: String, _ settings: ClientSettings) throws {
            self.name = name
            addresses = try settings.remote(name).server?.pieces(between: ",") ?? []
            isDefault = settings.defaultRemote == name
        }
    }
}
