// SPDX-License-Identifier: Apache-2.0
import Agent
import Fabric
import FlowState
import FlowTables
import Linux
import Machines
import Store
import TestSupport
import Testing
import Topology
import Wire

/// Stored data that releases have had since 0.6.0.
@Suite struct ReleasedFileTests {
    private static let releases = Array(Releases.all.drop { $0 != "0.6.0" })

    private func read(_ name: String, of release: String) throws -> [UInt8] {
        try #require(try Files.read("\(Releases.directory)/\(release)/\(name)"))
    }

    @Test(arguments: releases) func `the DHCP lease in a release's snapshot is restored`(_ release: String) throws {
        let snapshot = try read("snapshot.snap", of: release)
        let topology = try SnapshotFile.decode(snapshot).state.topology
        let table = StateTable()
        try table.restoreLeases(try SnapshotFile.leases(in: snapshot), of: topology, now: monotonicNanoseconds())
        let leases = table.givenAddresses.filter(\.lease.isGranted)
        #expect(leases.map { "\($0.address)".hasPrefix("10.0.1.") } == [true])
        let port = try #require(topology.ports.keys.first { "\($0)" == "acme/web/leased" })
        #expect(leases.map(\.port) == [.port(port)])
    }

    @Test(arguments: releases) func `a binding that a release made without quorum is read`(_ release: String) throws {
        let ports = try Reattachments(host: "n1", bytes: try read("reattachments", of: release)).ports
        #expect(ports.map { "\($0.path)" } == ["acme/web/vm"])
        #expect(ports.map(\.interface) == ["vnet1"])
    }
}
