// SPDX-License-Identifier: Apache-2.0
import Answers
import Client
import Consensus
import Linux
import NIOCore
import NIOPosix
import Store
import TLS
import Topology
import Wire

/// Recovery of a cluster that lost its majority of voters. A surviving node, or a snapshot, becomes the first node of a new cluster with
/// the old topology.
extension Founding {
    /// Number of log entries skipped when a snapshot is restored, so that no revision of the old cluster is used twice.
    static let revisionGap: UInt64 = 1_000_000

    /// Result of a recovery.
    package struct Recovered: Sendable {
        /// ID of the new cluster.
        package var cluster: String
        /// Last topology revision that was kept.
        package var revision: UInt64
        /// Number of log entries that were kept, although they may not have been committed.
        package var unsure: Int
        /// Names of the removed nodes. They must be wiped before they join again.
        package var lost: [String]
    }

    /// Answers of the other voters, before a recovery.
    package struct Survey: Sendable {
        package var answering: [String]
        /// Voters that don't answer.
        package var silent: [String]
        /// Leader that an answering voter reports.
        package var leader: String?
        /// Number of voters, including this node if it is one.
        package var voters: Int
        /// Whether this node is a voter.
        package var votes: Bool

        /// Whether the cluster has a majority once this node is started again. Then it needs no recovery.
        package var isMajorityAlive: Bool {
            leader != nil || answering.count + (votes ? 1 : 0) >= voters / 2 + 1 && !answering.isEmpty
        }
    }

    /// Queries the other voters of the cluster.
    package static func survey(_ directory: NodeDirectory) async throws -> Survey {
        try directory.finishRenewal()
        let identity = try directory.identity()
        // The stored state may be behind the log, so apply the rest of the log.
        var state = try loadState(directory)
        let contents = try LogStore.open(path: directory.logFile, of: identity.id).load()
        for entry in LogStore.tail(of: contents, behind: state.applied) { _ = try state.apply(entry) }
        let (certificate, key) = try directory.credential()
        let context = try TLSContext(
            identity: (certificate, key), authorities: try directory.authorities(), verification: .required,
            expiry: .leftToCaller)
        var survey = Survey(
            answering: [], silent: [], leader: nil, voters: state.nodes.values.count { $0.role == .voter },
            votes: state.nodes[identity.id]?.role == .voter)
        for node in state.nodes.values.sorted(by: { $0.name < $1.name })
        where node.role == .voter && node.id != identity.id {
            guard let address = splitAddress(node.apiAddress) else { continue }
            let client = APIClient(.tls(host: address.host, port: address.port, context, name: nil), timeoutSeconds: 3)
            do {
                let answer: ClusterAnswer = try await client.value("GET", "/v1/cluster")
                survey.answering.append(node.name)
                survey.leader = survey.leader ?? answer.leader
            } catch is APIRefusal { survey.answering.append(node.name) } catch {
                // A node that accepts connections is alive, even if our certificate has expired.
                let isThere = await listens(address)
                if isThere { survey.answering.append(node.name) } else { survey.silent.append(node.name) }
            }
        }
        return survey
    }

    private static func listens(_ address: (host: String, port: Int)) async -> Bool {
        let bootstrap = ClientBootstrap(group: .singletonMultiThreadedEventLoopGroup).connectTimeout(.seconds(2))
        guard let channel = try? await bootstrap.connect(host: address.host, port: address.port).get() else {
            return false
        }
        try? await channel.close().get()
        return true
    }

    /// Makes the stopped node of a directory the only node of a new cluster.
    ///
    /// An interrupted recovery can be repeated. Until it is finished, the directory is marked, and no node starts in it.
    package static func recover(_ directory: NodeDirectory, lifetime: Int64 = certificateLifetime) throws -> Recovered {
        var identity = try directory.identity()
        let log = try LogStore.open(path: directory.logFile, of: identity.id)
        let contents = try log.load()
        let store = try StateStore(path: directory.stateFile)
        var state = try store.load()
        let lost = state.nodes.values.filter { $0.id != identity.id }.map(\.name).sorted()
        // These entries may not have been committed. Apply them all, because losing an acknowledged one would be worse. Old membership no
        // longer matters.
        let tail = LogStore.tail(of: contents, behind: state.applied)
        for entry in tail {
            var entry = entry
            if case .members = entry.content { entry.content = .nothing }
            _ = try state.apply(entry)
        }
        // A manifest may have changed the address since the node joined.
        if let host = state.topology.hosts[identity.name] {
            identity.tunnelAddress = host.tunnelAddresses["default"]?.description
        }
        try directory.mark("recovering")
        let new = try refound(state, identity, directory, at: state.applied, lifetime)
        try store.overwrite(with: new.state)
        try log.refound(
            as: new.identity, at: state.applied, term: max(contents.hard.term, state.applied.term) + 1)
        identity.cluster = new.identity.cluster
        identity.isFounder = false
        identity.peers = [:]
        identity.roster = nil
        identity.encryptedZones = new.state.topology.encryptedZones
        try directory.write(identity)
        directory.unmark()
        return Recovered(
            cluster: identity.cluster, revision: state.topology.revision, unsure: tail.count, lost: lost)
    }

    /// Makes a new cluster of one node from a snapshot.
    package static func restore(
        _ snapshot: [UInt8], _ node: Node, cluster name: String?, in directory: NodeDirectory,
        lifetime: Int64 = certificateLifetime
    ) throws -> Recovered {
        guard !directory.isInUse else {
            throw NodeError("\(directory.path): it already belongs to a node", "specify another directory with --data")
        }
        let (state, summary) = try SnapshotFile.decode(snapshot)
        if let address = node.tunnelAddress.flatMap({ IPAddress($0) }),
            let other = state.topology.hosts.values.first(where: { $0.tunnelAddresses.values.contains(address) }),
            other.name != node.name
        {
            throw NodeError(
                "\(address) is the address of host \(other.name) in this snapshot",
                "take its place and its ports with --name \(other.name), or use another address")
        }
        try directory.create()
        // Remove the store of an interrupted restore. No node uses it.
        directory.removeStore()
        let identity = NodeDirectory.Identity(
            cluster: "", clusterName: name ?? state.cluster?.name ?? "selvage",
            node: NodeID(Cryptography.randomID()).description, name: node.name, peerAddress: node.peerAddress,
            apiAddress: node.apiAddress, tunnelAddress: node.tunnelAddress, isFounder: false, peers: [:])
        var position = summary.info.position
        position.index += revisionGap
        let new = try refound(state, identity, directory, at: position, lifetime)
        try LogStore.create(
            path: directory.logFile, owner: new.identity, members: Members(voters: [new.identity.node]))
        try StateStore(path: directory.stateFile).overwrite(with: new.state)
        try Files.replace(directory.restoredLeasesFile, try SnapshotFile.leases(in: snapshot))
        var kept = identity
        kept.cluster = new.identity.cluster
        try directory.write(kept)
        return Recovered(
            cluster: kept.cluster, revision: summary.revision, unsure: 0,
            lost: state.nodes.values.map(\.name).sorted())
    }

    private static func loadState(_ directory: NodeDirectory) throws -> ClusterState {
        try StateStore(path: directory.stateFile).load()
    }

    /// Makes a new authority and certificate, and converts the state to that of a new cluster.
    private static func refound(
        _ state: ClusterState, _ identity: NodeDirectory.Identity, _ directory: NodeDirectory,
        at position: LogPosition, _ lifetime: Int64
    ) throws -> (state: ClusterState, identity: PeerIdentity) {
        let cluster = hexadecimal(Cryptography.random(16))
        let peer = PeerIdentity(cluster: cluster, node: identity.id)
        let names = names(peer, identity.name, [identity.peerAddress, identity.apiAddress])
        let (authority, certificate) = try writeFirstCertificates(
            cluster: identity.clusterName, node: identity.name, names, in: directory, lifetime: lifetime)
        let fingerprint = hexadecimal(authority.certificate.fingerprint)
        var node = NodeRecord(
            id: identity.id, name: identity.name, role: .voter, peerAddress: identity.peerAddress,
            apiAddress: identity.apiAddress, version: version, joined: wallSeconds())
        node.certificate = CertificateRecord(
            serial: certificate.serial, authority: fingerprint, notAfter: certificate.notAfter)
        let record = AuthorityRecord(
            fingerprint: fingerprint, certificate: try authority.certificate.pem(), state: .active,
            notAfter: authority.certificate.notAfter)
        let name = identity.clusterName.isEmpty ? state.cluster?.name ?? "selvage" : identity.clusterName
        return (
            state.refounded(
                as: ClusterRecord(id: cluster, name: name), node: node, keyHash: certificate.keyHash, authority: record,
                host: state.topology.host(identity.name, at: identity.tunnelAddress), at: position), peer
        )
    }
}
