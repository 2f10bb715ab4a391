// SPDX-License-Identifier: Apache-2.0
import TestSupport
import Testing
import Topology
import Wire

import enum Topology.Attachment

/// What a manifest does to bindings, states and MACs that commands and machines set meanwhile.
@Suite struct RunningStateTests {
    private let path = PortPath(device: DevicePath(tenant: "t", name: "b"), name: "vm")
    private let pool = DevicePath(tenant: "t", name: "www")

    private func bound(_ host: String, _ interface: String) -> Attachment {
        .exterior(host: host, interface: interface)
    }

    /// The topology after `apply` of a drawing that names a binding, or none.
    private func apply(_ binding: RunningState.Binding?, to topology: Topology) -> Topology {
        var wanted = Topology()
        wanted.bridges[path.device] = Bridge(path: path.device)
        var port = Port(path: path, kind: .bridge)
        port.addresses = topology.ports[path]?.addresses ?? []
        var running = RunningState()
        running.bindings[path] = binding
        if case .bound(let host, let interface)? = binding { port.attachment = bound(host, interface) }
        wanted.ports[path] = port
        let plan = Plan(from: topology, to: wanted, tenants: ["t"], others: [], running: running)
        var result = topology
        for item in plan.items { result[item.key] = item.object }
        return result
    }

    @Test func `a binding that the manifest leaves out stays`() {
        var topology = apply(nil, to: Topology())
        topology.ports[path]?.attachment = bound("n1", "tap0")
        #expect(apply(nil, to: topology).ports[path]?.attachment == bound("n1", "tap0"))
    }

    @Test func `a binding takes effect when it differs from what was applied last`() {
        let named = RunningState.Binding.bound(host: "n2", interface: "tap1")
        var topology = apply(named, to: Topology())
        #expect(topology.ports[path]?.attachment == bound("n2", "tap1"))
        // The machine moved; the same manifest doesn't move it back.
        topology.ports[path]?.attachment = bound("n3", "tap1")
        topology = apply(named, to: topology)
        #expect(topology.ports[path]?.attachment == bound("n3", "tap1"))
        // Another one moves it.
        topology = apply(.bound(host: "n1", interface: "tap1"), to: topology)
        #expect(topology.ports[path]?.attachment == bound("n1", "tap1"))
        #expect(apply(.unbound, to: topology).ports[path]?.attachment == Attachment.none)
    }

    @Test func `only recording what was applied is no visible change`() {
        var topology = apply(.bound(host: "n2", interface: "tap1"), to: Topology())
        topology.ports[path]?.appliedBinding = nil
        var wanted = topology
        wanted.revision = 0
        var running = RunningState()
        running.bindings[path] = .bound(host: "n2", interface: "tap1")
        let plan = Plan(from: topology, to: wanted, tenants: ["t"], others: [], running: running)
        #expect(plan.items.count == 1 && !plan.items[0].isVisible)
    }

    @Test func `a member's state stays unless the manifest names another than before`() throws {
        let address = try #require(IPAddress("10.0.0.1"))
        func apply(_ state: PoolMember.State?, to topology: Topology) -> Topology {
            var wanted = Topology()
            var pool = Pool(path: self.pool)
            pool.members = [PoolMember(address, port: 80, weight: 2, state: state ?? .up)]
            wanted.pools[pool.path] = pool
            var running = RunningState()
            if let state { running.memberStates[pool.path] = [pool.members[0].name: state] }
            var result = topology
            let plan = Plan(from: topology, to: wanted, tenants: ["t"], others: [], running: running)
            for item in plan.items { result[item.key] = item.object }
            return result
        }
        func state(_ topology: Topology) -> PoolMember.State? { topology.pools[pool]?.members.first?.state }
        var topology = apply(nil, to: Topology())
        topology.pools[pool]?.members[0].state = .drain
        topology = apply(nil, to: topology)
        #expect(state(topology) == .drain && topology.pools[pool]?.members.first?.weight == 2)
        topology = apply(.up, to: topology)
        #expect(state(topology) == .up)
        topology.pools[pool]?.members[0].state = .down
        #expect(state(apply(.up, to: topology)) == .down)
        #expect(state(apply(.drain, to: topology)) == .drain)
    }

    @Test func `a learned MAC stays with its interface and moves with the machine`() throws {
        let mac = try #require(MACAddress("52:54:00:12:34:56"))
        var topology = apply(.bound(host: "n1", interface: "tap0"), to: Topology())
        topology.ports[path]?.addresses = [try InterfaceAddress(parsing: "10.0.0.1/24")]
        #expect(topology.ports[path]?.awaitsMAC == true && topology.ports[path]?.learnsMAC == true)
        topology.ports[path]?.mac = mac
        topology.ports[path]?.learnedAt = 7
        #expect(apply(nil, to: topology).ports[path]?.mac == mac)
        // A client sends back what it read, with another interface.
        let old = try #require(topology.ports[path])
        var sent = old
        (sent.learnedAt, sent.appliedBinding) = (nil, nil)
        func put(_ attachment: Attachment, isMoving: Bool) -> Port? {
            sent.attachment = attachment
            var object = TopologyObject.port(sent)
            object.keepRecords(of: .port(old), isMoving: isMoving)
            return object.as(Port.self)
        }
        #expect(put(old.attachment, isMoving: false) == old)
        #expect(put(bound("n2", "tap0"), isMoving: false)?.awaitsMAC == true)
        let moved = put(bound("n2", "tap0"), isMoving: true)
        #expect(moved?.mac == mac && moved?.learnedAt == 0)
    }

    @Test func `what is recorded survives the log`() throws {
        var port = Port(path: path, kind: .bridge)
        port.learnedAt = 0
        port.appliedBinding = .bound(host: "n1", interface: "tap0")
        var pool = Pool(path: self.pool)
        pool.appliedStates = ["10.0.0.1 port 80": .drain]
        for object in [TopologyObject.port(port), .pool(pool)] {
            var out = ByteWriter()
            object.encode(&out)
            var reader = ByteReader(out.bytes)
            #expect(try TopologyObject(from: &reader) == object && reader.isAtEnd)
            #expect(object.commandFormat == TopologyObject.recordFormat)
        }
    }
}
