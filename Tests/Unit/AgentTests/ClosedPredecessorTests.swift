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
    /// Both tenants announce the same address and port, on different hosts.
    private static let manifest = """
        hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 }, h3: { address: 192.0.2.3 } }
        tenants:
        \(tenant("shop", hosts: "h1, h2"))
        \(tenant("other", hosts: "h3"))
        """

    private static func tenant(_ name: String, hosts: String) -> String {
        """
          \(name):
            bridges:
              web:
                subnet: 10.0.1.0/24
                ports: { www: { host: h1, interface: \(name), mac: "0e:00:00:00:00:01", address: 10.0.1.2/24 } }
            routers: { gw: { links: [{ bridge: web }], outside: hosts } }
            pools: { www: { members: [{ address: 10.0.1.2 }] } }
            vips:
              public: { router: gw, address: 192.0.2.100, port: 80, pool: www, publish: true, announce: true, hosts: [\(hosts)] }
        """
    }

    private static func outsidePort(of tenant: String, on host: String) -> PortPath {
        PortPath(outsideOf: DevicePath(tenant: tenant, name: "gw"), on: host)
    }

    @Test(arguments: [
        (outsidePort(of: "shop", on: "h2"), true), (outsidePort(of: "other", on: "h3"), false),
        // Any tenant can use the VIP's address inside its own network.
        (PortPath(device: DevicePath(tenant: "other", name: "web"), name: "www"), false),
    ])
    func `only a connection to the same VIP at another host removes it`(ingress: PortPath, isRemoved: Bool) throws {
        let topology = try draw(Self.manifest).withClusterKeys.withOutside(on: "h1")
        let fabric = Fabric(topology.withEntryAddresses(on: "h1") { _ in [] }, localHost: "h1")
        let scope = TrackingPlan(fabric, bound: fabric.localPorts.map(fabric.path)).scope
        let edge = try #require(fabric.port(Self.outsidePort(of: "shop", on: "h1")))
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

        let port = try #require(fabric.port(ingress))
        let owner = fabric.owner(of: port)
        var record = EntryRecord(
            translated: tuple, label: label, phase: .open, lifetimeSeconds: 60, server: owner.port, delivered: tuple,
            claimant: TrackingLabel.portClaimant, host: .host("h2"), charged: owner, path: PackedPath(bytes: []))
        if fabric.isExternal(tuple, at: port) { record.traits.insert(.external) }
        var entries = NewLogEntries()
        _ = state.publish(EntryKey(owner: fabric.trackingID(of: port), tuple), record, used: now, newEntries: &entries)
        let later = now + ConnectionCollector.stepInterval
        collector.step(now: later)
        #expect((tracker.find(tuple, in: zone, now: later) == nil) == isRemoved)
    }
}
