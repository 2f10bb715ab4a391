// SPDX-License-Identifier: Apache-2.0
import Client
import FoundationEssentials
import Linux
import Store
import TLS
import Wire

/// The API addresses of a cluster, and the credentials for it in any form that ``CredentialSource`` reads.
struct ServerChoice: Codable {
    /// The named remote that these settings come from.
    var remote: String?
    /// Addresses, separated by commas.
    var server: String?
    var ca: String?
    var cert: String?
    var key: String?
    var accessKey: String?

    static let maxAddresses = 16

    static func variable(_ name: String) -> String? {
        ProcessInfo.processInfo.environment[name].flatMap { $0.isEmpty ? nil : $0 }
    }

    static var ofVariables: ServerChoice {
        ServerChoice(
            server: variable("SELVAGE_SERVER"), ca: variable("SELVAGE_CA"), cert: variable("SELVAGE_CERT"),
            key: variable("SELVAGE_KEY"), accessKey: variable("SELVAGE_ACCESS_KEY"))
    }

    /// Fills in what is missing. Credentials go only to the servers that they were given for, and aren't mixed.
    func completed(by other: ServerChoice) -> ServerChoice {
        if let own = server, let known = other.server, !Set(Self.split(own)).isSubset(of: Self.split(known)) {
            return self
        }
        var choice = cert == nil && accessKey == nil && key == nil ? other : self
        choice.remote = server == nil ? other.remote : remote
        choice.server = server ?? other.server
        choice.ca = ca ?? other.ca
        return choice
    }

    func mappingCredentials(_ transform: (_ argument: String, _ option: String) throws -> String) rethrows
        -> ServerChoice
    {
        var copy = self
        for (path, option) in [(\Self.ca, "--ca"), (\.cert, "--cert"), (\.key, "--key"), (\.accessKey, "--access-key")]
        {
            copy[keyPath: path] = try self[keyPath: path].map { try transform($0, option) }
        }
        return copy
    }

    /// The form to store: absolute file names, and the text of standard input.
    func persistent() throws -> ServerChoice {
        try mappingCredentials {
            $0 == "-" || CredentialSource.isValue($0)
                ? try CredentialSource.read($0, for: $1) : URL(fileURLWithPath: $0).path
        }
    }

    /// The form to print.
    var withoutSecrets: ServerChoice {
        mappingCredentials { text, _ in CredentialSource.isValue(text) ? "(hidden)" : text }
    }

    /// Splits a list of addresses, and adds the default port.
    private static func split(_ list: String) -> [String] {
        list.pieces(between: ",").map { $0.trimmed }.map {
            splitAddress($0) != nil ? $0 : IPAddress($0)?.family == .ipv6 ? "[\($0)]:7421" : "\($0):7421"
        }
    }

    func addresses() throws -> [(host: String, port: Int)] {
        let list = server ?? ""
        let addresses = Self.split(list).compactMap(splitAddress)
        // A misplaced token or key must not go to a DNS server.
        guard addresses.count == Self.split(list).count, addresses.count <= Self.maxAddresses, !list.contains("@"),
            !CredentialSource.isValue(list)
        else {
            throw Complaint(
                """
                --server \(list): expected ADDRESS or ADDRESS:PORT, or up to \(Self.maxAddresses) of them separated by \
                commas
                """,
                ExitStatus.usage)
        }
        return addresses
    }

    func client(timeoutSeconds: Int64) throws -> APIClient {
        let (addresses, context) = (try addresses(), try tlsContext())
        let targets = addresses.map { APIClient.Target.tls(host: $0.host, port: $0.port, context, name: $0.host) }
        let bearer = try accessKey.map { try CredentialSource.read($0, for: "--access-key") }
        if bearer?.contains(where: \.isNewline) == true {
            throw Complaint("--access-key: has several lines", remedy: "use the output of selvage cluster keys create")
        }
        return APIClient(targets[0], fallbacks: Array(targets.dropFirst()), key: bearer, timeoutSeconds: timeoutSeconds)
    }

    private func tlsContext() throws -> TLSContext {
        guard let ca else {
            throw Complaint("--server needs --ca: a file with the cluster's CA certificates", ExitStatus.usage)
        }
        if key != nil, cert == nil, accessKey == nil {
            throw Complaint("--key needs --cert; to pass an access key, use --access-key")
        }
        let authorities = Certificate.all(pem: try CredentialSource.read(ca, for: "--ca"))
        guard !authorities.isEmpty else { throw Complaint("--ca \(ca): has no certificate") }
        return try TLSContext(
            identity: try identity(), authorities: authorities, verification: .required,
            expiry: .checked(by: wallSeconds))
    }

    private func identity() throws -> (certificate: Certificate, key: PrivateKey)? {
        guard let cert else { return nil }
        let pem = try CredentialSource.read(cert, for: "--cert")
        guard let certificate = try? Certificate(pem: pem) else {
            throw Complaint("--cert \(cert): has no certificate")
        }
        let keyPEM = try key.map { try CredentialSource.read($0, for: "--key") } ?? pem
        guard let secret = try? PrivateKey(pem: keyPEM) else {
            throw Complaint(
                key.map { "--key \($0): has no private key, or one with a passphrase" } ?? "--cert needs --key")
        }
        return (certificate, secret)
    }
}
