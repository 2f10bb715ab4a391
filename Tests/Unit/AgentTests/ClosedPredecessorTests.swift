// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Simulation
import TestSupport
import Testing
import Topology
import Wire

@testable import Agent

/// The closed entry of an external client, when a connection with the same tuple opens at another port.
@Suite struct ClosedPredecessorTests {
    private static let manifest = """
        hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 } }
        tenants:
          shop:
            bridges:
              web:
                subnet: 10.0.1.0/24
                ports: { www: { host: h1, interface: tap1, mac: "0e:00:00:00:00:01", address: 10.0.1.2/24 } }
            routers: { gw: { links: [{ bridge: web }], outside: hosts } }
            pools: { www: { members: [{ address: 10.0.1.2 }] } }
            vips: { public: { router: gw, address: 192.0.2.100, port: 80, pool: www, publish: true, announce: true } }
        """

    /// Any tenant can use the VIP's address inside its own network.
    @Test(arguments: [true, false]) func `only a connection to the announced VIP removes it`(isExternal: Bool) throws {
        let topology = try draw(Self.manifest).withClusterKeys.withOutside(on: "h1")
        let fabric = Fabric(topology.withEntryAddresses(on: "h1") { _ in [] }, localHost: "h1")
        let scope = TrackingPlan(fabric, bound: fabric.localPorts.map(fabric.path)).scope
        let edge = try #require(fabric.localPorts.first { fabric.ports[Int($0.value)].isOutside })
        let zone = try #require(scope.zones[fabric.tag(edge)])
        let (tracker, state) = (UserspaceTracker(), StateTable())
        let collector = ConnectionCollector(tracker, state, omitting: .recordRequests) { _ in }
        let now: UInt64 = 10_000_000_000
        collector.follow(fabric, scope, nil, now: now)
        collector.settle()
        collector.step(now: now)

        let tuple = ConnectionTuple(
            source: IPAddress(IPv4Address(bits: 0xcb00_7163)), destination: IPAddress(IPv4Address(bits: 0xc000_0264)),
            sourcePort: 40_000, destinationPort: 80, ipProtocol: IPProtocol.tcp)
        let label = TrackingLabel(isClient: true, peer: 1)
        var closed = DatapathConnection(zone: zone, tuple, translated: tuple, label, used: now)
        closed.phase = .closed
        try #require(tracker.add(closed, now: now))

        let owner = ConnectionOwner(port: .port(try #require(PortPath("other/lan/vm"))), tenant: .tenant("other"))
        var record = EntryRecord(
            translated: tuple, label: label, phase: .open, lifetimeSeconds: 60, server: owner.port, delivered: tuple,
            claimant: TrackingLabel.portClaimant, host: .host("h2"), charged: owner, path: PackedPath(bytes: []))
        if isExternal { record.traits.insert(.external) }
        var entries = NewLogEntries()
        _ = state.publish(EntryKey(owner: owner.port, tuple), record, used: now, newEntries: &entries)
        let later = now + ConnectionCollector.stepInterval
        collector.step(now: later)
        #expect((tracker.find(tuple, in: zone, now: later) == nil) == isExternal)
    }
}
