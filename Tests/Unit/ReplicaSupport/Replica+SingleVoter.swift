// SPDX-License-Identifier: Apache-2.0
import Consensus
import Foundation
import NIOCore
import Store
import TLS
import Topology
import Wire

extension Replica {
    /// Runs `body` with a bootstrapped cluster whose only voter is n1, in a temporary directory.
    package static func withSingleVoter(
        format: UInt8 = Transaction.format, _ body: (Replica) async throws -> Void
    ) async throws {
        let directory = NSTemporaryDirectory() + "selvage-replica-\(UUID().uuidString)"
        defer { try? FileManager.default.removeItem(atPath: directory) }
        let replica = try singleVoter(in: directory, format: format)
        try await replica.start()
        do {
            while replica.state.cluster == nil { try await replica.barrier(timeout: .seconds(120)) }
            try await body(replica)
        } catch {
            await replica.stop()
            throw error
        }
        await replica.stop()
    }

    /// That cluster's replica before its start, when its state is still empty.
    package static func singleVoter(in directory: String, format: UInt8) throws -> Replica {
        let identity = PeerIdentity(cluster: hexadecimal(Cryptography.random(16)), node: NodeID(1))
        let now = Int64(Date().timeIntervalSince1970)
        let authority = try Authority(commonName: "test", from: now - 60, until: now + 86_400)
        let key = try PrivateKey()
        var names = CertificateNames(commonName: "n1")
        names.uris = [identity.uri]
        let certificate = try authority.sign(
            CertificateRequest(key: key, commonName: "n1"), names: names, from: now - 60, until: now + 86_400)
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        try LogStore.create(path: directory + "/log.db", owner: identity, members: Members(voters: [identity.node]))
        var configuration = Replica.Configuration(
            directory: directory, identity: identity, listen: ("127.0.0.1", 0), address: "127.0.0.1:1",
            program: "0.8.0",
            credentials: try PeerCredentials(certificate: certificate, key: key, authorities: [authority.certificate]))
        configuration.bootstrap = [
            .setCluster(ClusterRecord(id: identity.cluster, name: "test")),
            .putNode(
                NodeRecord(
                    id: identity.node, name: "n1", role: .voter, peerAddress: "127.0.0.1:1", apiAddress: "127.0.0.1:2",
                    version: "test")),
            .put(TopologyObject(TunnelZone(name: "default"))), .setFormat(format),
        ]
        return try Replica(configuration)
    }
}
