// SPDX-License-Identifier: Apache-2.0
import Answers
import Client
import Consensus
import FoundationEssentials
import Glibc
import Linux
import Store
import TLS
import Topology
import Wire

/// Creates nodes that found a cluster or join one. Recovery.swift does so with the rest of a failed cluster.
package enum Founding {
    /// Version of the program.
    package static let version = "0.8.0"
    /// Validity of a cluster's authority, seconds: ten years.
    package static let authorityLifetime: Int64 = 3650 * 86_400
    /// Validity of a node's certificate, seconds: ninety days. The node renews it when a third of that is left.
    package static let certificateLifetime: Int64 = 90 * 86_400
    /// Beginning of all certificates: the Unix epoch. So clients and older nodes, which check it, accept a certificate
    /// whatever their clocks or the signer's showed.
    package static let notBefore: Int64 = 0

    /// Name and addresses of a new node.
    package struct Node: Sendable {
        /// Name of the node's host.
        package var name: String
        /// Address for other nodes, `address:port`.
        package var peerAddress: String
        /// Address for API clients, `address:port`.
        package var apiAddress: String
        /// Address for tunnels in the zone `default`.
        package var tunnelAddress: String?

        package init(name: String, peerAddress: String, apiAddress: String, tunnelAddress: String?) {
            self.name = name
            self.peerAddress = peerAddress
            self.apiAddress = apiAddress
            self.tunnelAddress = tunnelAddress
        }
    }

    /// Names in a node's certificate.
    package static func names(_ identity: PeerIdentity, _ name: String, _ addresses: [String], dnsNames: [String] = [])
        -> CertificateNames
    {
        var names = CertificateNames(commonName: name)
        names.uris = [identity.uri]
        names.dns = [name, "localhost"]
        names.addresses = ["127.0.0.1"]
        for host in addresses.compactMap({ splitAddress($0)?.host }) + dnsNames {
            if IPAddress(host) != nil {
                if !names.addresses.contains(host) { names.addresses.append(host) }
            } else if !names.dns.contains(host) {
                names.dns.append(host)
            }
        }
        return names
    }

    /// Founds a cluster of one node.
    ///
    /// - Returns: the cluster's id.
    package static func found(
        _ node: Node, cluster name: String, in directory: NodeDirectory, lifetime: Int64 = certificateLifetime,
        encrypts: Bool = false, underlayMTU: Int? = nil, restrictsWorkers: Bool = false
    ) throws -> String {
        guard !directory.isInUse else { throw inUse(directory) }
        try directory.create()
        let cluster = hexadecimal(Cryptography.random(16))
        let identity = PeerIdentity(cluster: cluster, node: NodeID(Cryptography.randomID()))
        let names = names(identity, node.name, [node.peerAddress, node.apiAddress])
        _ = try writeFirstCertificates(cluster: name, node: node.name, names, in: directory, lifetime: lifetime)
        directory.removeStore()
        try LogStore.create(path: directory.logFile, owner: identity, members: Members(voters: [identity.node]))
        try directory.write(
            NodeDirectory.Identity(
                cluster: cluster, clusterName: name, node: identity.node.description, name: node.name,
                peerAddress: node.peerAddress, apiAddress: node.apiAddress, tunnelAddress: node.tunnelAddress,
                isFounder: true, peers: [:], encryptedZones: encrypts ? .fromFounding : nil, underlayMTU: underlayMTU,
                restrictsWorkers: restrictsWorkers ? true : nil))
        return cluster
    }

    /// Makes and stores the authority of a new cluster, and the certificate of its first node.
    static func writeFirstCertificates(
        cluster: String, node: String, _ names: CertificateNames, in directory: NodeDirectory, lifetime: Int64
    ) throws -> (Authority, Certificate) {
        let now = max(wallSeconds(), ClusterClock.earliest)
        let authority = try makeAuthority(ofCluster: cluster, now: now)
        try write(authority, directory)
        let key = try PrivateKey()
        let certificate = try authority.sign(
            CertificateRequest(key: key, commonName: node), names: names, from: notBefore,
            until: now + lifetime)
        try directory.write(authorities: [authority.certificate])
        try directory.write(certificate, key)
        return (authority, certificate)
    }

    /// Makes an authority for a cluster of this name.
    package static func makeAuthority(ofCluster name: String, now: Int64 = wallSeconds()) throws(TLSError) -> Authority
    {
        // Common names have 64 characters at most, so a long cluster name goes without the prefix.
        let long = "Selvage \(name)"
        return try Authority(
            commonName: long.unicodeScalars.count <= CertificateNames.longestCommonName ? long : name,
            from: notBefore, until: max(now, ClusterClock.earliest) + authorityLifetime)
    }

    /// The time at which an authority was made, in seconds since the Unix epoch.
    package static func creation(of authority: Certificate) -> Int64 { authority.notAfter - authorityLifetime }

    package static func write(_ authority: Authority, _ directory: NodeDirectory) throws {
        let file = directory.authorityKeyFile(hexadecimal(authority.certificate.fingerprint))
        try Files.replace(file, Array(try authority.keyPEM().utf8))
    }

    private static func inUse(_ directory: NodeDirectory) -> NodeError {
        let who =
            (try? directory.identity()).map {
                "node \($0.name) of cluster \($0.clusterName.isEmpty ? $0.cluster : $0.clusterName)"
            } ?? "a node"
        return NodeError(
            "\(directory.path): it already belongs to \(who)",
            "specify another directory with --data, or remove this one if that node was removed from its cluster")
    }

    // MARK: - Joining

    /// Token that lets a host join a cluster.
    package struct Token: Sendable, Equatable {
        /// API addresses of the cluster's nodes, `address:port`. They are tried in order.
        package var addresses: [String]
        package var id: String
        package var secret: [UInt8]
        /// SHA-256 of the authority's certificate. It proves that an answer comes from this cluster.
        package var fingerprint: [UInt8]

        private static let randomBytes = 24

        /// Makes a secret that ends with the cluster's time. Older versions pass it on like any other.
        package static func makeSecret(now: Int64) -> [UInt8] {
            var out = ByteWriter()
            out.raw(Cryptography.random(randomBytes))
            out.number(UInt64(bitPattern: now))
            return out.bytes
        }

        /// The cluster's time when the token was made, in seconds since the Unix epoch; `nil` if an older version made it.
        package var made: Int64? {
            guard secret.count == Token.randomBytes + 8 else { return nil }
            return Int64(bitPattern: secret.suffix(8).reduce(0) { $0 << 8 | UInt64($1) })
        }

        /// Text form: one word that can be copied.
        package var text: String {
            "selvage-join." + id + "." + hexadecimal(secret) + "." + hexadecimal(fingerprint) + "@"
                + addresses.joined(separator: ",")
        }

        package init(addresses: [String], id: String, secret: [UInt8], fingerprint: [UInt8]) {
            self.addresses = addresses
            self.id = id
            self.secret = secret
            self.fingerprint = fingerprint
        }

        package init?(_ text: String) {
            let halves = text.filter { !$0.isWhitespace }.split(separator: "@", maxSplits: 1)
            guard halves.count == 2 else { return nil }
            let parts = halves[0].split(separator: ".")
            guard parts.count == 4, parts[0] == "selvage-join", let secret = bytes(hexadecimal: parts[2]),
                let fingerprint = bytes(hexadecimal: parts[3]), fingerprint.count == 32
            else { return nil }
            self.init(
                addresses: halves[1].split(separator: ",").map(String.init), id: String(parts[1]), secret: secret,
                fingerprint: fingerprint)
            guard !addresses.isEmpty, addresses.allSatisfy({ splitAddress($0) != nil }) else { return nil }
        }
    }

    /// Joins a cluster: requests a certificate from one of its nodes, and writes the files that a node needs to start.
    package static func join(
        _ token: Token, _ node: Node, in directory: NodeDirectory
    ) async throws -> JoinAnswer {
        guard !directory.isInUse else { throw inUse(directory) }
        try directory.create()
        var failures: [String] = []
        var sawExpiredCertificate = false
        for text in token.addresses {
            guard let address = splitAddress(text) else { continue }
            do { return try await join(token, node, directory, address) } catch let error as APIRefusal {
                // This node has no quorum or lacks the authority's key. Another one may answer.
                guard error.status >= 500 || JoinRefusal(detail: error.detail) == .missingCAKey else { throw error }
                failures.append("\(address.host):\(address.port): \(error)")
            } catch {
                if error as? TLSError == .expired { sawExpiredCertificate = true }
                failures.append("\(error)")
            }
        }
        let reason = "no node of the cluster let this host join: \(failures.joined(separator: "; "))"
        if sawExpiredCertificate {
            let made =
                token.made.map { ", and the cluster's clock showed \(rfc3339($0)) when it created the token" } ?? ""
            throw NodeError(
                "\(reason); the clock of this host shows \(rfc3339(wallSeconds()))\(made)",
                "correct the clock that is wrong; if both are right, run selvage cluster status on a node")
        }
        throw NodeError(
            reason, "check that \(token.addresses.joined(separator: " or ")) can be reached from here",
            isUnreachable: true)
    }

    /// Downloads the CA certificate that a token pins. The connection isn't verified, so it carries no secret.
    package static func authority(pinnedBy fingerprint: [UInt8], at address: (host: String, port: Int)) async throws
        -> Certificate
    {
        let unverified = try TLSContext(identity: nil, authorities: [], verification: .none)
        let offered: AuthoritiesAnswer = try await APIClient(
            .tls(host: address.host, port: address.port, unverified, name: nil),
            maxBodyBytes: ClientLimits.unverifiedBodyBytes
        ).value("GET", "/v1/cluster/authorities")
        let certificates = offered.authorities.compactMap { try? Certificate(pem: $0.certificate) }
        guard let authority = certificates.first(where: { $0.fingerprint == fingerprint }) else {
            throw NodeError(
                "the token is for another cluster than the one at \(address.host):\(address.port)",
                "check the address, or create a new token")
        }
        return authority
    }

    private static func join(
        _ token: Token, _ node: Node, _ directory: NodeDirectory, _ address: (host: String, port: Int)
    ) async throws -> JoinAnswer {
        let authority = try await authority(pinnedBy: token.fingerprint, at: address)
        // Send the secret only to a node with a certificate of that authority. The token tells the time for
        // that check, because a new host's clock is often wrong.
        let now = token.made ?? wallSeconds()
        let context = try TLSContext(
            identity: nil, authorities: [authority], verification: .required, expiry: .checked(by: { now }))
        // The CA signs client certificates too. Every node's certificate has this address, even behind NAT, and no client's has.
        let client = APIClient(.tls(host: address.host, port: address.port, context, name: "127.0.0.1"))
        let key = try persistentKey(directory)
        let id = nodeID(publicKey: try key.publicKeyPEM())
        let request = JoinRequest(
            token: token.id, secret: hexadecimal(token.secret), node: id.description, name: node.name,
            peerAddress: node.peerAddress, apiAddress: node.apiAddress, tunnelAddress: node.tunnelAddress,
            version: version, certificateRequest: try CertificateRequest(key: key, commonName: node.name).pem)
        let answer: JoinAnswer = try await client.value("POST", "/v1/cluster/join", body: request)
        let identity = PeerIdentity(cluster: answer.cluster, node: id)
        try directory.write(authorities: Certificate.all(pem: answer.authorities))
        try directory.write(try Certificate(pem: answer.certificate), key)
        // Remove the store of an interrupted join. No node uses it yet.
        directory.removeStore()
        try LogStore.create(path: directory.logFile, owner: identity, members: Members())
        try directory.write(
            NodeDirectory.Identity(
                cluster: answer.cluster, clusterName: "", node: id.description, name: node.name,
                peerAddress: node.peerAddress, apiAddress: node.apiAddress, tunnelAddress: node.tunnelAddress,
                isFounder: false, peers: answer.peers, encryptedZones: answer.encryptedZones, roster: answer.roster))
        try? FileManager.default.removeItem(atPath: directory.path + "/joining")
        return answer
    }

    /// The ID of a joining node: the first 64 bits of the SHA-256 of its public key in PEM form.
    package static func nodeID(publicKey pem: String) -> NodeID {
        NodeID(Cryptography.sha256(Array(pem.utf8)).prefix(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) })
    }

    /// The new node's key. It is stored before the request, so that a repeated join has the same node ID.
    private static func persistentKey(_ directory: NodeDirectory) throws -> PrivateKey {
        let file = directory.path + "/joining"
        if let bytes = try Files.read(file), let key = try? PrivateKey(pem: String(decoding: bytes, as: UTF8.self)) {
            return key
        }
        let key = try PrivateKey()
        try Files.replace(file, Array(try key.pem().utf8))
        return key
    }
}
