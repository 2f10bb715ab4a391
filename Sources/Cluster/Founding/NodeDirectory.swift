// SPDX-License-Identifier: Apache-2.0
import Consensus
import FoundationEssentials
import Glibc
import Linux
import Store
import TLS
import Topology
import Wire

/// Files of a node: identity, certificate, trusted authorities, and the databases of the store.
package struct NodeDirectory: Sendable {
    package let path: String

    /// Default directory.
    package static let standard = "/var/lib/selvage"

    package init(_ path: String) { self.path = path }

    /// Identity and addresses of a node. Everything else is in the store.
    package struct Identity: Codable, Sendable, Equatable {
        package var cluster: String
        package var clusterName: String
        /// Node ID, hexadecimal.
        package var node: String
        /// Name of the node's host.
        package var name: String
        /// Address for other nodes, `address:port`.
        package var peerAddress: String
        /// Address for API clients, `address:port`.
        package var apiAddress: String
        /// Address for tunnels in the zone `default`.
        package var tunnelAddress: String?
        /// Whether it founded the cluster, and so proposes the first log entries.
        package var isFounder: Bool
        /// Peer addresses by node ID, tried besides those in the store.
        package var peers: [String: String]
        /// New addresses by host that the cluster hasn't stored yet, see ``Renumbering``.
        package var renumbering: [String: HostAddresses]?
        /// The node's addresses that the host has had on an interface. The others are those of a NAT.
        package var localAddresses: [String]?
        /// The MACs of the host's NICs. A clone of the disk finds others.
        package var hardwareAddresses: [String]?
        package var encryptedZones: EncryptedZones?
        /// The MTU with which a founder creates the zone `default`; `nil`: the usual one.
        package var underlayMTU: Int?
        /// Whether a founder restricts workers from the start.
        package var restrictsWorkers: Bool?
        /// The cluster's roster when the node joined, if that was restrictive.
        package var roster: Roster?

        package var id: NodeID { NodeID(UInt64(node, radix: 16) ?? 0) }
        /// Identity as written in certificates.
        package var peer: PeerIdentity { PeerIdentity(cluster: cluster, node: id) }
    }

    var identityFile: String { path + "/node.json" }
    var keyFile: String { path + "/node.key" }
    var certificateFile: String { path + "/node.crt" }
    var authoritiesFile: String { path + "/authorities.pem" }
    package var stateKeysFile: String { path + "/flow-state.keys" }
    package var journalFile: String { path + "/flowstate.db" }
    /// Exists from a restore until the node's journal has the leases.
    package var restoredLeasesFile: String { path + "/restored-leases" }
    package var logFile: String { path + "/log.db" }
    package var stateFile: String { path + "/state.db" }
    package var snapshots: String { path + "/snapshots" }
    package var standInSocket: String { path + "/stand-in.sock" }
    package var interfacesFile: String { path + "/interfaces" }
    /// See ``CrashRecord``.
    package var crashesFile: String { path + "/crashes" }
    package var translatedSourcesFile: String { path + "/translated-sources.json" }
    /// The addresses of other hosts, which machines must not reach by a way out.
    package var hostAddressesFile: String { path + "/host-addresses.json" }

    /// Key file of an authority. Only voters have it.
    package func authorityKeyFile(_ fingerprint: String) -> String { path + "/authority-\(fingerprint.prefix(16)).key" }

    private var markFile: String { path + "/unfinished" }

    /// Marks the directory: an operation has begun that must be finished before a node can start here.
    func mark(_ what: String) throws { try Files.replace(markFile, Array(what.utf8)) }

    func unmark() { Files.remove(markFile) }

    /// Operation that was begun but not finished.
    package var unfinished: String? {
        ((try? Files.read(markFile)) ?? nil).map { String(decoding: $0, as: UTF8.self) }
    }

    /// Whether the directory belongs to a node.
    package var isInUse: Bool { FileManager.default.fileExists(atPath: identityFile) }

    /// Configuration of the host's underlay, unless another file is named.
    private var underlayFile: String { path + "/underlay.yaml" }

    /// Configuration file of the host's underlay: the named one, or the one stored here; `nil` if neither exists.
    package func underlayFile(_ named: String?) -> String? {
        named ?? (FileManager.default.fileExists(atPath: underlayFile) ? underlayFile : nil)
    }

    /// Stores the underlay configuration, which may contain passwords.
    package func keepUnderlay(_ text: String) throws { try Files.replace(underlayFile, Array(text.utf8)) }

    /// Directory of the host's own routing daemon.
    package var underlay: String { path + "/underlay" }

    package func create() throws {
        try FileManager.default.createDirectory(
            atPath: path, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
    }

    /// Removes log and state that an interrupted operation left before a node used the directory.
    func removeStore() {
        for file in [logFile, stateFile] {
            for suffix in ["", "-wal", "-shm"] { Files.remove(file + suffix) }
        }
    }

    package func identity() throws -> Identity {
        guard let bytes = try Files.read(identityFile) else {
            throw NodeError(
                "\(path): there is no node in this directory",
                "selvage cluster init creates a cluster, selvage cluster join TOKEN joins one")
        }
        do {
            let identity = try JSONDecoder().decode(Identity.self, from: Data(bytes))
            guard identity.id.value != 0 else { throw NodeError("", "") }
            return identity
        } catch {
            throw NodeError(
                "\(identityFile): can't be read", "restore it from a backup, or remove the node and join again")
        }
    }

    package func write(_ identity: Identity) throws {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
        try Files.replace(identityFile, Array(try encoder.encode(identity)) + [10])
    }

    /// Reads the node's certificate and key, and checks that they match. These may be the ones that ``finishRenewal()``
    /// couldn't install yet.
    package func credential() throws -> (certificate: Certificate, key: PrivateKey) {
        let manager = FileManager.default
        let isRenewed = manager.fileExists(atPath: certificateFile + ".next")
        let isKeyWaiting = isRenewed && manager.fileExists(atPath: keyFile + ".next")
        let certificate = try Certificate(pem: try text(isRenewed ? certificateFile + ".next" : certificateFile))
        let key = try PrivateKey(pem: try text(isKeyWaiting ? keyFile + ".next" : keyFile))
        guard certificate.isFor(key) else {
            throw NodeError(
                "\(certificateFile) doesn't match the key in \(keyFile)",
                "restore both from the same backup, or join again")
        }
        return (certificate, key)
    }

    package func write(_ certificate: Certificate, _ key: PrivateKey) throws {
        // Otherwise the certificate of an earlier attempt could be left with the key of this one.
        try finishRenewal()
        // A crash or a full disk between the writes does no harm: the old files stay in use until both new ones are written.
        try Files.replace(keyFile + ".next", Array(try key.pem().utf8))
        try Files.replace(certificateFile + ".next", Array(try certificate.pem().utf8), mode: 0o644)
        try finishRenewal()
    }

    /// Installs a new certificate and its key, if both were written. The certificate is written last.
    package func finishRenewal() throws {
        let manager = FileManager.default
        guard manager.fileExists(atPath: certificateFile + ".next") else { return }
        if manager.fileExists(atPath: keyFile + ".next") { try Files.rename(keyFile + ".next", to: keyFile) }
        try Files.rename(certificateFile + ".next", to: certificateFile)
    }

    /// Certificates of the trusted authorities.
    package func authorities() throws -> [Certificate] { Certificate.all(pem: try text(authoritiesFile)) }

    package func write(authorities: [Certificate]) throws {
        let text = try authorities.map { try $0.pem() }.joined()
        try Files.replace(authoritiesFile, Array(text.utf8), mode: 0o644)
    }

    /// Authority with its key; `nil` if the key isn't stored here.
    package func authority(_ certificate: Certificate) throws -> Authority? {
        guard let bytes = try Files.read(authorityKeyFile(hexadecimal(certificate.fingerprint))) else { return nil }
        return Authority(certificate: certificate, key: try PrivateKey(pem: String(decoding: bytes, as: UTF8.self)))
    }

    private func text(_ file: String) throws -> String {
        guard let bytes = try Files.read(file) else {
            throw NodeError("\(file) is missing", "restore it from a backup, or remove the node and join again")
        }
        return String(decoding: bytes, as: UTF8.self)
    }
}

/// Error of a node or cluster, for operators.
package struct NodeError: ExplainedError, Sendable {
    package let explanation: Explanation

    /// Whether the cluster's nodes couldn't be reached, which may be temporary.
    package let isUnreachable: Bool

    package init(_ reason: String, _ remedy: String, isUnreachable: Bool = false) {
        explanation = Explanation(reason, remedy)
        self.isUnreachable = isUnreachable
    }
}
