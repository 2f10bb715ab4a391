// SPDX-License-Identifier: Apache-2.0
import Agent
import Fabric
import FlowState
import FlowTables
import Machines
import Simulation
import TestSupport
import Testing
import Topology
import Wire

@Suite struct LeaseSearchTests {
    @Test func `an address has one holder or an alarm, and a port has only its own lease`() throws {
        var seen: Set<String> = []
        // In this one, a port loses its lease to another while it is deleted, and is then restored.
        let rareSeed: UInt64 = 17_989_140_000_387
        for seed in [rareSeed] + (SeededRandom.seed..<SeededRandom.seed + UInt64(scaled(600))) {
            var world = try LeaseWorld(seed: seed)
            for _ in 0..<60 {
                try world.step()
                if let fault = world.fault {
                    Issue.record("seed \(seed): \(fault), after \(world.history.joined(separator: "; "))")
                    break
                }
            }
            seen.formUnion(world.events)
        }
        #expect(seen.isSuperset(of: ["declared twice", "leased twice", "probe answered", "undo", "assigned"]))
    }
}

/// Two hosts with DHCP clients on one bridge. In a partition, only h1 has the changes of the topology.
private struct LeaseWorld {
    private struct Host {
        let name: String
        var state = StateTable()
        var fabric: Fabric
        var duplicates: DuplicateAddresses
    }

    private struct Workload {
        let mac: MACAddress
        let host: Int
        /// The address that it uses.
        var address: IPAddress? { didSet { if let address { earlier.insert(address) } } }
        /// A snapshot may still have one of these for it.
        var earlier: Set<IPAddress> = []
    }

    private var random: SeededRandom
    private var topology: Topology
    private var hosts: [Host] = []
    private var workloads: [Workload] = []
    private var deleted: (port: Port, workload: Workload)?
    private var snapshot: (topology: Topology, leases: [UInt8])?
    private var isPartitioned = false
    private var now: UInt64 = 1_000_000_000
    private var serial: UInt32 = 100
    private(set) var history: [String] = []
    private(set) var events: Set<String> = []
    private(set) var fault: String?

    private static let names = ["a", "b", "c", "d", "e", "f"]
    private let bridge = DevicePath(tenant: "t", name: "lan")
    private let first = IPAddress(IPv4Address(bits: 0x0a00_0064))

    init(seed: UInt64) throws {
        random = SeededRandom(seed: seed)
        topology = try draw(
            """
            hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 } }
            tenants: { t: { bridges: { lan: { subnet: 10.0.0.0/24, dhcp: { range: 10.0.0.100-10.0.0.105, lease: 86400 } } } } }
            """)
        startHosts()
    }

    private mutating func startHosts() {
        hosts = ["h1", "h2"].map {
            Host(name: $0, fabric: Fabric(topology, localHost: $0), duplicates: DuplicateAddresses(host: $0))
        }
        for (number, host) in hosts.enumerated() {
            host.state.set(RowStamps(origin: UInt16(number + 1), offset: 1_700_000_000_000_000_000))
        }
    }

    private func port(of workload: Workload, in topology: Topology) -> Port? {
        topology.ports.values.first { $0.mac == workload.mac }
    }

    mutating func step() throws {
        now += 2_000_000_000
        for host in hosts { _ = host.state.expire(now: now) }
        let chosen = workloads.indices.randomElement(using: &random)
        let free = Self.names.map { PortPath(device: bridge, name: $0) }.filter { topology.ports[$0] == nil }
            .randomElement(using: &random)
        let port = chosen.flatMap { self.port(of: workloads[$0], in: topology) }
        switch (Int.random(in: 0..<20, using: &random), chosen, port, free) {
        case (0...3, _, _, let path?): create(path, address: nil)
        case (4...9, let index?, let port?, _) where port.addresses.isEmpty: lease(index)
        case (10, _, _, let path?):
            let address = first.advanced(by: Int.random(in: 0...5, using: &random))
            if !topology.ports.values.contains(where: { $0.addresses.first?.address == address }) {
                create(path, address: address)
            }
        case (11, _, _, let path?): try assign(path)
        case (12...13, _, var port?, let path?):
            history.append("rename \(port.path.name) \(path.name)")
            topology.ports[port.path] = nil
            (port.originalName, port.path) = (port.originalName ?? port.path.localName, path)
            topology.ports[path] = port
        case (14, let index?, let port?, _):
            history.append("delete \(port.path.name)")
            topology.ports[port.path] = nil
            deleted = (port, workloads.remove(at: index))
        case (15, _, _, _): undo()
        case (16...17, _, _, _):
            isPartitioned.toggle()
            history.append(isPartitioned ? "partition" : "heal")
        case (18, _, _, _):
            history.append("snapshot")
            snapshot = (topology, hosts[0].state.savedLeases)
        case (19, _, _, _) where !isPartitioned: try restore()
        default: break
        }
        try replicate()
        check()
    }

    // MARK: - Changes

    private mutating func create(_ path: PortPath, address: IPAddress?) {
        serial += 1
        let workload = Workload(
            mac: MACAddress(bits: 0x0200_0000_0000 + UInt64(serial)), host: Int.random(in: 0...1, using: &random),
            address: address)
        var port = Port(path: path, kind: .bridge)
        (port.mac, port.tunnelKey) = (workload.mac, serial)
        port.attachment = .exterior(host: hosts[workload.host].name, interface: "tap\(serial)")
        port.addresses = address.map { [InterfaceAddress($0, length: 24)] } ?? []
        topology.ports[path] = port
        workloads.append(workload)
        history.append("create \(path.name) on \(hosts[workload.host].name) \(address?.description ?? "")")
    }

    /// Assigns an address from a range that DHCP has used before.
    private mutating func assign(_ path: PortPath) throws {
        var (planned, settings) = (topology, try #require(topology.bridges[bridge]))
        (settings.assignable, settings.dhcp) = (settings.dhcp.flatMap(\.ranges), [])
        planned.leases = hosts[0].state.leaseDirectory { [fabric = hosts[0].fabric] in fabric }
        guard let own = try? AddressPool(of: settings, in: planned).freeAddress(for: path.name, in: settings.networks)
        else { return }
        if !isPartitioned, workloads.contains(where: { $0.address == own.address }), deleted == nil,
            !alarms().contains(own.address)
        {
            fault = "\(own) is assigned although it is in use"
        }
        events.insert("assigned")
        create(path, address: own.address)
    }

    private mutating func undo() {
        guard let (port, workload) = deleted, topology.ports[port.path] == nil else { return }
        var restored = topology
        restored.ports[port.path] = port
        guard restored.problems().isEmpty else { return }
        (topology, deleted) = (restored, nil)
        workloads.append(workload)
        events.insert("undo")
        history.append("undo")
    }

    /// Workloads keep running, and sooner or later send ARP packets.
    private mutating func restore() throws {
        guard let snapshot else { return }
        history.append("restore")
        // The ports that the snapshot lacks are gone, and so is the history.
        (topology, deleted) = (snapshot.topology, nil)
        workloads = workloads.filter { port(of: $0, in: topology) != nil }
        startHosts()
        try hosts[0].state.restoreLeases(snapshot.leases, of: topology, now: now)
        try replicate()
        if let index = workloads.indices.filter({ workloads[$0].address == nil }).randomElement(using: &random) {
            lease(index)
            if let own = workloads[index].address, workloads.count(where: { $0.address == own }) > 1 {
                fault = "\(own) is leased although it is in use"
            }
        }
        for workload in workloads { try announce(workload) }
        // Nobody takes a confirmed lease by ARP.
        guard let victim = workloads.first, var other = workloads.last, other.mac != victim.mac,
            let tag = port(of: victim, in: topology).map({ Wire.Tag.port($0.path) }),
            let own = hosts[0].state.leasedAddress(at: tag, family: .ipv4), own == victim.address
        else { return }
        other.address = own
        try announce(other)
        if hosts[0].state.leasedAddress(at: tag, family: .ipv4) != own { fault = "\(own) was taken by ARP" }
    }

    private mutating func announce(_ workload: Workload, operation: UInt16 = 1) throws {
        guard let own = workload.address?.v4 else { return }
        now += 2_000_000
        _ = send(
            Frame.arp(
                operation: operation, sender: (workload.mac, own), target: (.zero, own), etherDestination: .broadcast),
            from: workload)
        try replicate()
    }

    private mutating func replicate() throws {
        let isSlowerHostFirst = Bool.random(using: &random)
        apply(on: 0)
        if isPartitioned { return }
        if isSlowerHostFirst { apply(on: 1) }
        for _ in 0..<2 {
            for (from, to) in [(0, 1), (1, 0)] {
                var news: Set<Wire.Tag> = []
                try hosts[to].state.merge(hosts[from].state.allRows(now: now), now: now, &news)
            }
            apply(on: 1)
        }
    }

    private mutating func apply(on index: Int) {
        let (old, state) = (hosts[index].fabric.topology, hosts[index].state)
        if old == topology { return }
        let moves = LeaseMoves(TopologyDifference(from: old, to: topology), before: old, after: topology)
        _ = moves.apply(to: state, areAllHostsUp: !isPartitioned, now: now)
        hosts[index].fabric = Fabric(topology, localHost: hosts[index].name)
    }

    // MARK: - DHCP

    private mutating func lease(_ index: Int) {
        let workload = workloads[index]
        guard port(of: workload, in: hosts[workload.host].fabric.topology) != nil else { return }
        defer {
            history.append(
                "\(port(of: workload, in: topology)?.path.name ?? "") leases \(workloads[index].address?.description ?? "nothing")"
            )
        }
        if let own = workload.address, ask(.request, for: own, as: workload)?.kind == .ack { return }
        workloads[index].address = nil
        for _ in 0..<8 {
            guard let offer = ask(.discover, for: nil, as: workloads[index]) else { continue }
            let offered = IPAddress(offer.yourAddress)
            if ask(.request, for: offered, as: workload)?.kind == .ack { workloads[index].address = offered }
            return
        }
    }

    private mutating func ask(_ kind: DHCPMessage.Kind, for address: IPAddress?, as workload: Workload) -> DHCPMessage?
    {
        var message = DHCPMessage(kind, isRequest: true, transaction: 1, mac: workload.mac)
        if let bits = address?.v4?.bits {
            message.options[DHCPMessage.Option.requestedAddress] = withUnsafeBytes(of: bits.bigEndian, Array.init)
        }
        let frame = Frame.udp(
            etherSource: workload.mac, etherDestination: .broadcast, source: IPAddress(IPv4Address(bits: 0)),
            destination: IPAddress(IPv4Address(bits: .max)), sourcePort: 68, destinationPort: 67,
            data: message.encoded(message.options.keys.sorted()))
        guard let reply = send(frame, from: workload) else { return nil }
        let key = reply.withUnsafeBytes { bytes in
            var layout = PacketLayout()
            return FlowKey(parsing: bytes.bytes, layout: &layout)
        }
        guard key.etherType == EtherType.arp else { return DHCPMessage(Array(reply[42...])) }
        for holder in workloads
        where holder.address == key.ipDestination && (!isPartitioned || holder.host == workload.host) {
            events.insert("probe answered")
            try? replicate()
            try? announce(holder, operation: 2)
        }
        return nil
    }

    private func send(_ frame: [UInt8], from workload: Workload) -> [UInt8]? {
        let host = hosts[workload.host]
        guard let index = port(of: workload, in: host.fabric.topology).flatMap({ host.fabric.port($0.path) }) else {
            return nil
        }
        var simulator = Simulator(fabric: host.fabric, state: host.state)
        frame.withUnsafeBytes { bytes in
            var layout = PacketLayout()
            let key = FlowKey(parsing: bytes.bytes, layout: &layout)
            simulator.simulate(
                SimulatedPacket(key: key, layout: layout, bytes: bytes.bytes, length: bytes.count - 14), at: index)
        }
        var entries = NewLogEntries()
        for learned in simulator.verdict.learned { _ = host.state.learn(learned, now: now, newEntries: &entries) }
        return simulator.verdict.packets.first?.frame
    }

    // MARK: - Rules

    private mutating func alarms() -> Set<IPAddress> {
        var found: Set<IPAddress> = []
        for (index, host) in hosts.enumerated() {
            for conflict in hosts[index].duplicates.find(in: host.fabric, host.state, now: now) {
                events.insert(conflict.isLeasedTwice ? "leased twice" : "declared twice")
                found.insert(conflict.address)
            }
        }
        return found
    }

    private mutating func check() {
        let alarms = alarms()
        if isPartitioned || fault != nil { return }
        for workload in workloads {
            guard let port = port(of: workload, in: topology) else { continue }
            let isShared = workload.address != nil && workloads.count { $0.address == workload.address } > 1
            if isShared, let own = workload.address, !alarms.contains(own) {
                fault = "\(own) has two holders and no alarm"
            }
            for host in hosts {
                let leased = host.state.leasedAddress(at: .port(port.path), family: .ipv4)
                let expected = port.addresses.isEmpty ? workload.address : nil
                let isDisplaced =
                    leased.map(workload.earlier.contains) != false && expected.map(alarms.contains) == true
                let isRestored = expected == nil && leased.map(workload.earlier.contains) == true
                if leased != expected, !isDisplaced, !isRestored {
                    fault = "\(host.name) has \(leased?.description ?? "no lease") for \(port.path.name)"
                }
            }
        }
    }
}
