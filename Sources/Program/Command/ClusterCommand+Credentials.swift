// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Client
import Fields
import Founding
import Glibc
import Linux
import Manifest
import Store
import TLS
import Topology

/// Commands for certificates and API keys.
extension ClusterCommand {
    struct Certs: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "certs",
            abstract: "List certificates, issue or revoke client certificates, or rotate the CA.",
            discussion: """
                Nodes renew their certificates automatically when a third of the lifetime remains.

                --rotate replaces the CA without interrupting connections. Both CAs are valid during a grace period, 7 \
                days by default, so that you can give clients the new authorities.pem and new certificates. Nodes then \
                switch to the new CA. Any node that is down must be brought back or removed first.

                    selvage cluster certs create alice --role operator
                    selvage cluster certs list
                    selvage cluster certs delete alice
                """)
        @OptionGroup var output: OutputOptions
        @OptionGroup var action: CredentialAction
        @Flag(help: "Replace the cluster's CA with a new one.") var rotate = false
        @Option(
            help:
                "With --rotate: the number of days that the old CA stays valid. Use 0 if its key may be compromised."
        ) var graceDays = 7
        @Flag(
            help:
                "For a CA from before version 0.7: once a former voter has its key, accept only the certificates that the cluster has recorded."
        ) var requireRecords = false
        @Flag(help: "With --require-records: proceed even if older client certificates will stop working.")
        var force = false
        // The spellings of `create` and `delete` that 0.7.0 documents.
        @Option(help: .private) var issue: String?
        @Option(help: .private) var revoke: String?
        @Option(help: "With create: the client's role (viewer, tenant:NAME or operator).") var role = "viewer"
        @Option(help: "With create: the number of days until the certificate expires.") var days = 365
        @Option(help: "With create: the output directory, or - to print the key, certificate and CA as a PEM bundle.")
        var out = "."
        @OptionGroup var client: ClientOptions

        func perform() async throws {
            if requireRecords { return try await requireRecordedCertificates() }
            let issue = try action.name(for: .create) ?? issue
            if let revoke = try action.name(for: .delete) ?? revoke {
                guard !rotate, issue == nil else {
                    throw Complaint("delete can't be combined with --rotate or create", ExitStatus.usage)
                }
                return try await revokeClient(revoke)
            }
            if rotate { return try await startRotation() }
            if let issue { return try await makeClient(issue) }
            let known: AuthoritiesAnswer = try await client.value("GET", "/v1/cluster/authorities")
            let cluster: ClusterAnswer = try await client.value("GET", "/v1/cluster")
            struct Shown: Encodable {
                var authorities: [AuthoritiesAnswer.Authority]
                var nodes: [String: String]
                var clients: [ClientAnswer]?
            }
            let clients = try await listClients()
            let nodes = Dictionary(
                cluster.nodes.map { ($0.name, $0.certificateExpires) }, uniquingKeysWith: { a, _ in a })
            try output.show(Shown(authorities: known.authorities, nodes: nodes, clients: clients)) {
                output.table(
                    ["CA", "STATE", "EXPIRES"],
                    known.authorities.map { [String($0.fingerprint.prefix(32)), $0.state, $0.expires] })
                print("")
                output.table(
                    ["NODE", "CERTIFICATE EXPIRES"], nodes.sorted { $0.key < $1.key }.map { [$0.key, $0.value] })
                guard let clients, !clients.isEmpty else { return }
                print("")
                output.table(
                    ["CLIENT", "ROLE", "SERIAL", "EXPIRES", "ISSUED BY", "REVOKED"],
                    clients.map {
                        [$0.name ?? "-", $0.role ?? "-", $0.serial, $0.expires, $0.issuedBy ?? "-", $0.revoked ?? ""]
                    })
            }
        }

        private func requireRecordedCertificates() async throws {
            guard !rotate, issue == nil, revoke == nil, action.verb == nil else {
                throw Complaint("--require-records can't be combined with another action", ExitStatus.usage)
            }
            try await client.call(
                "POST", "/v1/cluster/authorities/require-records", query: force ? [("force", "true")] : [])
            try output.show(["requiresRecords": true]) {
                print(
                    "Once a voter is removed or demoted, nodes accept only the certificates that the cluster has recorded."
                )
                print("Client certificates from before version 0.7 aren't among them.")
            }
        }

        /// The records of clients' certificates; `nil` if the caller is no operator.
        private func listClients() async throws -> [ClientAnswer]? {
            do {
                let clients: [ClientAnswer] = try await client.value(
                    "GET", "/v1/cluster/clients", query: [("stale", "true")])
                return clients
            } catch let refusal as APIRefusal where refusal.status == 403 { return nil }
        }

        private func revokeClient(_ text: String) async throws {
            let answer: ClientAnswer = try await client.value(
                "POST", "/v1/cluster/clients/revoke", body: try await revocation(of: text))
            if answer.name == nil {
                note("warning: the cluster has no record of this serial, so check it for typos")
            }
            try output.show(answer) {
                print(
                    "certificate \(answer.name.map { $0 + " " } ?? "")with serial \(answer.serial) is revoked"
                )
            }
        }

        private func revocation(of text: String) async throws -> RevocationRequest {
            // Send the certificate alone: the file may have its key too.
            if let bytes = try? FileArgument.read(text, limit: 1 << 20) {
                let pem = try ManifestFile.text(of: bytes, file: text)
                guard let certificate = try? Certificate(pem: pem) else {
                    throw Complaint("\(text): the file has no certificate", remedy: "use the client's NAME.crt")
                }
                return RevocationRequest(certificate: try certificate.pem())
            }
            if Files.size(text) > 1 << 20 {
                throw Complaint("\(text): the file is too large for a certificate", remedy: "use the client's NAME.crt")
            }
            let named = (try await listClients() ?? []).filter { $0.name == text }
            let valid = named.filter { $0.revoked == nil }.map(\.serial)
            guard valid.count <= 1 else {
                throw Complaint(
                    "\(text) has \(valid.count) certificates",
                    remedy: "revoke each by its serial: \(valid.joined(separator: ", "))"
                )
            }
            if let serial = valid.first ?? named.first?.serial { return RevocationRequest(serial: serial) }
            // Serials have 127 random bits. A short one is a name such as "db", or a mistake.
            guard let serial = ClientRecord.serial(from: text), serial.count >= 24 else {
                throw Complaint(
                    "\(text): there is no such file, serial or client",
                    remedy:
                        "selvage cluster certs lists the certificates; for one from before version 0.4, use its file or serial",
                    ExitStatus.notFound)
            }
            return RevocationRequest(serial: serial)
        }

        private func startRotation() async throws {
            guard (0...90).contains(graceDays) else {
                throw Complaint("--grace-days \(graceDays): use 0 to 90", ExitStatus.usage)
            }
            let keys: [KeyAnswer] = try await client.value("GET", "/v1/cluster/keys")
            try await client.call("POST", "/v1/cluster/authorities/rotate", query: [("days", "\(graceDays)")])
            let known: AuthoritiesAnswer = try await client.value("GET", "/v1/cluster/authorities")
            try output.show(known) {
                let end = known.authorities.map(\.expires).min() ?? "?"
                print(
                    graceDays == 0
                        ? "A new CA takes over now."
                        : """
                        A new CA takes over at \(end). The old CA is valid until then; --grace-days 0 retires it \
                        now.
                        """
                )
                print(
                    "Give all clients the new authorities.pem from any node"
                        + (keys.isEmpty
                            ? "."
                            : ", including those that use access keys: \(keys.map(\.name).joined(separator: ", "))."))
                print(
                    "Reissue all client certificates."
                        + (graceDays == 0 ? "" : " selvage status lists the clients that still use an old one."))
            }
        }

        private func makeClient(_ name: String) async throws {
            await client.warnOfUnknownTenant(in: role)
            let secret = try PrivateKey()
            let request = ClientCertificateRequest(
                name: name, role: role, days: days,
                certificateRequest: try CertificateRequest(key: secret, commonName: name).pem)
            let earlier = try await listClients()?.filter { $0.name == name && $0.revoked == nil } ?? []
            let answer: ClientCertificateAnswer = try await client.value("POST", "/v1/cluster/clients", body: request)
            for old in earlier {
                note("the earlier certificate stays valid until you run: selvage cluster certs delete \(old.serial)")
            }
            if out == "-" {
                return try FileArgument.write(
                    Array((try secret.pem() + answer.certificate + answer.authorities).utf8), to: out)
            }
            try Files.replace("\(out)/\(name).key", Array(try secret.pem().utf8))
            try Files.replace("\(out)/\(name).crt", Array(answer.certificate.utf8), mode: 0o644)
            try Files.replace("\(out)/authorities.pem", Array(answer.authorities.utf8), mode: 0o644)
            print("\(out)/\(name).crt, \(out)/\(name).key, \(out)/authorities.pem: \(role) for \(days) days")
        }
    }

    struct Keys: AsyncParsableCommand {
        static let configuration = CommandConfiguration(
            commandName: "keys", abstract: "Manage access keys for the HTTP API.",
            discussion: "    selvage cluster keys create ci --role tenant:shop",
            subcommands: [List.self, Create.self, Delete.self], defaultSubcommand: List.self)

        struct List: ReportingCommand {
            static let configuration = CommandConfiguration(
                commandName: "list", abstract: "List access keys. Secrets aren't shown.",
                discussion: "    selvage cluster keys list")
            @OptionGroup var output: OutputOptions
            @OptionGroup var client: ClientOptions

            func perform() async throws {
                let keys: [KeyAnswer] = try await client.value("GET", "/v1/cluster/keys")
                try output.show(keys) {
                    output.table(
                        ["NAME", "ROLE", "CREATED", "EXPIRES", "CREATED BY", "LAST USED"],
                        keys.map {
                            [
                                $0.name, $0.role, $0.created, $0.expires ?? "never", $0.createdBy ?? "",
                                $0.lastUsed ?? "",
                            ]
                        },
                        none: "no keys")
                }
            }
        }

        struct Create: ReportingCommand {
            static let configuration = CommandConfiguration(
                commandName: "create",
                abstract: "Create an access key or replace its secret. The secret is shown only once.",
                discussion: """
                        selvage cluster keys create ci --role tenant:shop > ci.key
                        selvage cluster keys create laptop --role operator --token
                    """)
            @OptionGroup var output: OutputOptions
            @Argument(help: "Name of the access key.") var name: String
            @Option(
                help: "The key's role: viewer, tenant:NAME or operator. If omitted, an existing key keeps its role.")
            var role = "viewer"
            @Option(
                help: "Days until the key expires. Default: the lifetime of the key that it replaces, or else never.")
            var days: Int?
            @Flag(help: "Create a key that never expires, even if it replaces one that does.") var permanent = false
            @Flag(help: "Replace the secret of an existing key without a prompt or warning.") var renew = false
            @Flag(
                help:
                    "Print a token for selvage remote add. It contains the key, the CA's fingerprint and the voters' addresses."
            )
            var token = false
            @OptionGroup var client: ClientOptions

            func perform() async throws {
                if permanent, days != nil {
                    throw Complaint("--permanent can't be combined with --days", ExitStatus.usage)
                }
                let keys: [KeyAnswer] = try await client.value("GET", "/v1/cluster/keys")
                let old = renew ? nil : keys.first { $0.name == name }
                // The default role would let a tenant's key read all tenants.
                let namesRole = CommandLine.arguments.contains { $0.hasPrefix("--role") }
                let role = namesRole ? role : keys.first { $0.name == name }?.role ?? role
                try confirm("Key \(name) exists. Replace it? The old secret will stop working.", old == nil)
                // Prepared first, so that a failure here replaces no key.
                var remote = token ? try await tokenWithoutKey() : nil
                await client.warnOfUnknownTenant(in: role)
                let days = days ?? (permanent ? nil : keys.first { $0.name == name }?.days)
                let request = KeyRequest(name: name, role: role, days: days)
                var key: KeyAnswer = try await client.value("POST", "/v1/cluster/keys", body: request)
                if renew, !keys.contains(where: { $0.name == name }) {
                    note("warning: there was no key \(name) to renew, so this one is new")
                }
                if days == nil, !permanent, keys.contains(where: { $0.name == name && $0.expires != nil }) {
                    note("warning: unlike the old key, this one never expires; use --days to set an expiration")
                }
                if let old {
                    note(
                        """
                        warning: replaced key \(name) (\(old.role)): its old secret no longer works; --renew \
                        suppresses this warning
                        """
                    )
                }
                remote?.accessKey = key.key ?? ""
                key.token = remote?.text
                try output.show(key) { print(key.token ?? key.key ?? "") }
            }

            private func tokenWithoutKey() async throws -> RemoteToken {
                let known: AuthoritiesAnswer = try await client.value("GET", "/v1/cluster/authorities")
                let cluster: ClusterAnswer = try await client.value("GET", "/v1/cluster")
                guard let active = known.authorities.first(where: { $0.state == AuthorityRecord.State.active.word })
                else {
                    throw Complaint(
                        "the cluster has no CA yet", remedy: "try again in a moment", ExitStatus.unavailable)
                }
                let voters = cluster.nodes.filter { $0.wanted == NodeRecord.Role.voter.word }.prefix(
                    ServerChoice.maxAddresses)
                return RemoteToken(
                    fingerprint: try Certificate(pem: active.certificate).fingerprint, accessKey: "",
                    addresses: voters.map(\.apiAddress))
            }
        }

        struct Delete: ReportingCommand {
            static let configuration = CommandConfiguration(
                commandName: "delete", abstract: "Delete an access key.",
                discussion: "    selvage cluster keys delete ci")
            @OptionGroup var output: OutputOptions
            @Argument(help: "Name of the access key.") var name: String
            @OptionGroup var client: ClientOptions

            func perform() async throws {
                try await client.call("DELETE", "/v1/cluster/keys/\(percentEncoded(name))")
                try output.show(["deleted": name]) { note("key \(name) was deleted") }
            }
        }
    }
}

/// The words `create`, `list` and `delete`, which all kinds of credentials accept.
struct CredentialAction: ParsableArguments {
    enum Verb: String, CaseIterable, ExpressibleByArgument { case create, list, delete }

    @Argument(help: .init("What to do.", valueName: "action")) var verb: Verb?
    @Argument(help: "The credential to create or delete.") var name: String?

    func validate() throws {
        if verb == .list, name != nil { throw ValidationError("list takes no name") }
    }

    /// `nil` if the command line has another verb.
    func name(for wanted: Verb) throws -> String? {
        guard verb == wanted else { return nil }
        guard let name else { throw Complaint("\(wanted.rawValue) needs a name", ExitStatus.usage) }
        return name
    }
}

extension ClientOptions {
    /// A credential may come before its tenant, so this is no error.
    fileprivate func warnOfUnknownTenant(in role: String) async {
        guard case .tenant(let name)? = AccessRole(role),
            let known = try? await Objects.list(self, TenantSettings.kind, [("stale", "true")]).compactMap({
                $0["name"]?.text
            }),
            !known.contains(name)
        else { return }
        let hint = known.isEmpty ? "" : "; " + suggestion(name, Array(known.prefix(20)))
        note("warning: there is no tenant \(name) yet\(hint)")
    }
}
