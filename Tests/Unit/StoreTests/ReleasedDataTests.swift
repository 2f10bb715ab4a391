// SPDX-License-Identifier: Apache-2.0
import Consensus
import Foundation
import Manifest
import TestSupport
import Testing
import Topology

@testable import Store

/// Every version opens what nodes of released versions stored, all of it.
@Suite struct ReleasedDataTests {
    /// The part of `node.json` that names the owner of a log.
    private struct Identity: Decodable {
        var cluster: String
        var node: String
    }

    private static func state(ofLog path: String, of release: String) throws -> ClusterState {
        let file = URL(filePath: "\(Releases.directory)/\(release)/node/node.json")
        let identity = try JSONDecoder().decode(Identity.self, from: Data(contentsOf: file))
        let owner = PeerIdentity(
            cluster: identity.cluster, node: NodeID(try #require(UInt64(identity.node, radix: 16))))
        var state = ClusterState()
        for entry in try LogStore(path: path, owner: owner).load().entries { _ = try state.apply(entry) }
        return state
    }

    @Test func `the releases with files are among them`() {
        #expect(Releases.all.starts(with: ["0.2.0", "0.3.0", "0.4.0", "0.5.0", "0.6.0", "0.7.0"]))
    }

    @Test(arguments: Releases.all) func `log, state and snapshot of a release hold what it exported`(
        _ release: String
    ) throws {
        let scratch = try Scratch()
        for name in ["log.db", "state.db"] {
            try copyFiles("\(Releases.directory)/\(release)/\(name)", "\(scratch.path)/\(name)")
        }
        let state = try StateStore(path: "\(scratch.path)/state.db").load()
        let replayed = try Self.state(ofLog: "\(scratch.path)/log.db", of: release)
        let (saved, _) = try SnapshotFile.read("\(Releases.directory)/\(release)/snapshot.snap")
        #expect(!state.topology.keys.isEmpty)
        #expect(replayed.topology == state.topology)
        #expect(saved.topology == state.topology)
        // Nodes, tokens, keys, authorities, sessions and leases as well.
        #expect(replayed.rowKeys == state.rowKeys && replayed.digest == state.digest)
        #expect(replayed.applied == state.applied && replayed.members == state.members)
        for key in state.rowKeys {
            // A replay words its refusals as this version does. The digest covers the rest of these rows.
            if case .answer = key { continue }
            #expect(replayed.row(key) == state.row(key), "\(key)")
        }
        #expect(SnapshotFile.encode(saved) == SnapshotFile.encode(state))

        let text = try String(contentsOfFile: "\(Releases.directory)/\(release)/export.yaml", encoding: .utf8)
        let exported = try ManifestReader.read(text, file: "export.yaml", isBounded: false)
        // Manifests leave out what programs manage: ports of containers and of health checks, and Neutron's objects.
        let drawn = state.topology.keys.filter { state.topology[$0]?.content.manager == nil }
        #expect(Set(drawn).subtracting(exported.topology.keys).isEmpty)
        // A drain is no part of a manifest, and `apply` leaves it unchanged.
        var wanted = exported.topology
        for (name, host) in state.topology.hosts { wanted.hosts[name]?.isDrained = host.isDrained }
        let plan = Plan(
            from: state.topology, to: wanted, tenants: Set(state.topology.tenants),
            others: Set(exported.topology.keys))
        let differences = plan.items.filter(\.isVisible)
        #expect(differences.isEmpty, "\(differences.map { "\($0.key): \($0.changes)" })")
    }
}
