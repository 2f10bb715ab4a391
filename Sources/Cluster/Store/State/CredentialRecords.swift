// SPDX-License-Identifier: Apache-2.0
import Consensus
import Wire

/// A certificate that was issued to a client of the API, or one that was revoked. Command format 5.
package struct ClientRecord: Sendable, Equatable {
    /// Hexadecimal, as ``Certificate/serial`` has it.
    package var serial: String
    /// Empty if the certificate was revoked by its serial alone.
    package var name = ""
    /// Such as `tenant:acme`. Empty if it is unknown.
    package var role = ""
    /// Fingerprint of the authority that signed it. Empty if it is unknown.
    package var authority = ""
    /// Expiry, in seconds since the Unix epoch.
    package var notAfter: Int64
    /// `nil` if the certificate is older than these records. The cluster sets it.
    package internal(set) var issued: Act?
    /// The cluster sets it.
    package internal(set) var revoked: Act?
    /// SHA-256 of the certificate in hexadecimal. Empty before command format 16.
    package internal(set) var fingerprint = ""
    /// See ``Transaction/Operation/noteIssuers(_:_:)``.
    package internal(set) var issuers: [NodeID] = []

    /// The time and caller of a command.
    package struct Act: Sendable, Equatable {
        /// Seconds since the Unix epoch.
        package var time: Int64
        package var caller: String?
    }

    package init(serial: String, name: String = "", role: String = "", authority: String = "", notAfter: Int64) {
        self.serial = serial
        self.name = name
        self.role = role
        self.authority = authority
        self.notAfter = notAfter
    }

    /// Reads a serial as people and tools write it: in either case, with or without colons and leading zeros.
    package static func serial(from text: String) -> String? {
        let digits = text.lowercased().filter { $0 != ":" }.drop { $0 == "0" }
        // RFC 5280 section 4.1.2.2 allows 20 bytes.
        guard (1...40).contains(digits.count), digits.allSatisfy({ $0.isASCII && $0.isHexDigit }) else { return nil }
        return (digits.count % 2 == 0 ? "" : "0") + digits
    }
}

/// Identifies a join token, an API key or a client certificate.
package enum CredentialName: Sendable, Equatable {
    case token(String)
    case key(String)
    case client(serial: String)
}

/// The secrets that a node knew when it was demoted or removed. Command format 5.
package struct KnownSecrets: Sendable, Equatable {
    package var node: NodeID
    /// Fingerprints of the authorities whose keys it had, sorted.
    package var authorities: [String]
    /// Hashes of the topology's passwords, sorted. They tell whether a password is still in use.
    package var passwords: [UInt64]

    package init(node: NodeID, authorities: [String], passwords: [UInt64]) {
        self.node = node
        self.authorities = authorities
        self.passwords = passwords
    }
}

extension ByteWriter {
    mutating func client(_ client: ClientRecord) {
        text(client.serial)
        text(client.name)
        text(client.role)
        text(client.authority)
        number(UInt64(bitPattern: client.notAfter))
        act(client.issued)
        act(client.revoked)
    }

    private mutating func act(_ act: ClientRecord.Act?) {
        flag(act != nil)
        guard let act else { return }
        number(UInt64(bitPattern: act.time))
        text(act.caller ?? "")
    }

    mutating func credential(_ credential: CredentialName) {
        let (kind, name): (UInt8, String) =
            switch credential {
            case .token(let id): (1, id)
            case .key(let name): (2, name)
            case .client(let serial): (3, serial)
            }
        number(kind)
        text(name)
    }

    mutating func nodeIDs(_ nodes: [NodeID]) { list(nodes) { $0.number($1.value) } }

    mutating func knownSecrets(_ known: KnownSecrets) {
        number(known.node.value)
        list(known.authorities) { $0.text($1) }
        list(known.passwords) { $0.number($1) }
    }
}

extension ByteReader {
    mutating func client() throws(MalformedBytes) -> ClientRecord {
        var client = ClientRecord(
            serial: try text(), name: try text(), role: try text(), authority: try text(), notAfter: try time())
        client.issued = try act()
        client.revoked = try act()
        return client
    }

    private mutating func act() throws(MalformedBytes) -> ClientRecord.Act? {
        guard try flag() else { return nil }
        return ClientRecord.Act(time: try time(), caller: try caller())
    }

    mutating func credential() throws(MalformedBytes) -> CredentialName {
        switch try number(UInt8.self) {
        case 1: return .token(try text())
        case 2: return .key(try text())
        case 3: return .client(serial: try text())
        default: throw MalformedBytes("a kind of credential that a later version wrote")
        }
    }

    mutating func nodeIDs() throws(MalformedBytes) -> [NodeID] {
        try list { reader throws(MalformedBytes) in NodeID(try reader.number()) }
    }

    mutating func keyHashes() throws(MalformedBytes) -> [String] {
        let hashes = try list { reader throws(MalformedBytes) in try reader.text() }
        guard hashes.count <= ClusterState.keysPerNode, hashes.allSatisfy({ $0.utf8.count <= 64 }) else {
            throw MalformedBytes("too many or too long hashes of keys")
        }
        return hashes
    }

    mutating func knownSecrets() throws(MalformedBytes) -> KnownSecrets {
        KnownSecrets(
            node: NodeID(try number()),
            authorities: try list { reader throws(MalformedBytes) in try reader.text() },
            passwords: try list { reader throws(MalformedBytes) in try reader.number(UInt64.self) })
    }
}
