// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Client
import Fields
import Topology

/// Subcommands that end a node's membership and its access.
extension ClusterCommand {
    struct Remove: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "remove", abstract: "Permanently remove a node from the cluster and revoke its certificate.",
            discussion: """
                Stops the tunnels to its host, and revokes the join tokens that were created there. Lists the other \
                secrets that the node had access to, such as access keys, or the CA key on a voter, and explains how \
                to replace them.

                    selvage cluster remove n3
                """)
        @OptionGroup var output: OutputOptions
        @Argument(help: "The node to remove.") var node: String
        @Flag(help: "Proceed even if the remaining voters can't form a quorum.") var force = false
        @Flag(name: .shortAndLong, help: "Don't prompt for confirmation.") var yes = false
        @OptionGroup var client: ClientOptions

        func perform() async throws {
            let bound = try await Objects.list(client, Port.kind, [("host", node), ("stale", "true")])
            let ports = bound.isEmpty ? "" : " Ports are bound to it."
            let secrets: [SecretAnswer] = try await client.value(
                "GET", "/v1/cluster/nodes/\(percentEncoded(node))/secrets")
            try confirm("Remove \(node) permanently?\(ports)", yes)
            try await client.call(
                "DELETE", "/v1/cluster/nodes/\(percentEncoded(node))", query: force ? [("force", "true")] : [])
            if !bound.isEmpty {
                note(
                    """
                    ports stay bound to \(node), in case a node joins under that name: selvage get ports --host \(node)
                    """
                )
            }
            struct Shown: Encodable {
                var removed: String
                var secrets: [SecretAnswer]
            }
            try output.show(Shown(removed: node, secrets: secrets)) {
                print("\(node) was removed; stop its node, or let it return with selvage cluster join TOKEN --rejoin")
                print("the other hosts exchange no tunnel packets with it from now on")
                print("if it won't return, run: selvage delete host \(node)")
                print("secrets that the node had access to:")
                for secret in secrets { print(lines: "  \(secret.secret)\n      \(secret.remedy)") }
            }
        }
    }

    struct Revoke: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "revoke",
            abstract: "Revoke all credentials that were created through a removed or demoted node.",
            discussion: """
                Revokes the access keys, client certificates and join tokens that the node issued, and all that were \
                later created with one of them.

                    selvage cluster revoke n3 --dry-run
                    selvage cluster revoke n3
                """)
        @OptionGroup var output: OutputOptions
        @Argument(help: "The former voter.") var node: String
        @Flag(help: "Only list the credentials.") var dryRun = false
        @Flag(name: .shortAndLong, help: "Don't prompt for confirmation.") var yes = false
        @OptionGroup var client: ClientOptions

        func perform() async throws {
            let path = "/v1/cluster/nodes/\(percentEncoded(node))/revoke"
            var found: RevokedCredentials = try await client.value("POST", path, query: [("dryRun", "true")])
            if !dryRun, !found.lines.isEmpty {
                try confirm("Revoke \(found.lines.joined(separator: "; "))?", yes)
                found = try await client.value("POST", path)
            }
            try output.show(found) {
                for line in found.lines { print("\(dryRun ? "would revoke" : "revoked") \(line)") }
                if found.lines.isEmpty { print("no valid credential was created through \(node)") }
            }
        }
    }
}

extension RevokedCredentials {
    fileprivate var lines: [String] {
        [("access keys", keys), ("client certificates", certificates), ("join tokens", tokens)]
            .filter { !$0.1.isEmpty }.map { "\($0): \($1.joined(separator: ", "))" }
    }
}
