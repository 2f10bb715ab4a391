// SPDX-License-Identifier: Apache-2.0
import Consensus
import Controllers
import Endpoints
import Foundation
import Linux
import ReplicaSupport
import Store
import Testing

@testable import Node

/// The migration of a real replica in an old format.
@Suite final class FormatMigrationControllerTests {
    private var archive = SnapshotArchive(
        path: NSTemporaryDirectory() + "selvage-migration-\(UUID().uuidString)", maxCount: 0, reserveBytes: 0)
    private var snapshot: String { archive.path + "/" + FormatMigrationController.snapshotName }
    private let lost = NodeRecord(
        id: NodeID(2), name: "n2", role: .voter, peerAddress: "127.0.0.1:3", apiAddress: "127.0.0.1:4",
        version: "0.2.0", format: Transaction.baseFormat)

    deinit { try? FileManager.default.removeItem(atPath: archive.path) }

    /// Runs the controller's first pass.
    private func reconcile(_ replica: Replica) async throws {
        let thread = try SerialThread("test-files")
        defer { thread.finish() }
        let service = FormatMigrationController(replica: replica, archive: archive, fileThread: thread, leases: { [] })
        let harness = ControllerHarness()
        try await harness.start(service.controllers)
        #expect(harness.runtime.metrics.map(\.failures) == [0])
    }

    @Test(arguments: [2, 4, 9, 14, 15] as [UInt8]) func `an old format is saved and then migrated`(format: UInt8)
        async throws
    {
        try await Replica.withSingleVoter(format: format) { replica in
            try await reconcile(replica)
            #expect(replica.state.format == 16 && !replica.alarms.isRaised(.oldFormat))
            let saved = try SnapshotFile.read(snapshot).0
            #expect(saved.format == format && saved.cluster == replica.state.cluster)
        }
    }

    @Test func `a lost voter blocks the migration until it is removed`() async throws {
        try await Replica.withSingleVoter(format: Transaction.baseFormat) { replica in
            try await replica.write([.putNode(lost)]).get()
            try await reconcile(replica)
            #expect(replica.alarms.first(.oldFormat)?.remedy.hasSuffix("selvage cluster remove n2") == true)
            #expect(replica.state.format == Transaction.baseFormat && !FileManager.default.fileExists(atPath: snapshot))

            try await replica.write([.removeNode(lost.id)]).get()
            try await reconcile(replica)
            #expect(replica.state.format == 16 && !replica.alarms.isRaised(.oldFormat))
        }
    }

    @Test func `nothing is migrated without a snapshot`() async throws {
        archive.reserveBytes = 1 << 62
        try await Replica.withSingleVoter(format: 9) { replica in
            try await reconcile(replica)
            #expect(replica.state.format == 9)
            #expect(replica.alarms.first(.oldFormat)?.cause.hasPrefix("n1 can't save the snapshot") == true)
        }
    }

    @Test func `a cluster in the format of the previous release is left alone`() async throws {
        try await Replica.withSingleVoter(format: 16) { replica in
            try await reconcile(replica)
            #expect(!replica.alarms.isRaised(.oldFormat) && !FileManager.default.fileExists(atPath: snapshot))
        }
    }

    @Test func `a node that hasn't received the cluster's state raises no alarm`() async throws {
        let replica = try Replica.singleVoter(in: archive.path, format: 16)
        try await reconcile(replica)
        #expect(replica.state.needsMigration && !replica.alarms.isRaised(.oldFormat))
        await replica.stop()
    }
}
