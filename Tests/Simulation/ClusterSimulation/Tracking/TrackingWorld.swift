// SPDX-License-Identifier: Apache-2.0
import Datapath
import TestSupport
import Topology
import Wire

/// One life of machines in security groups, judged by the manual's two rules: every segment of an allowed connection
/// arrives, and nothing else reaches a closed port. Meanwhile rules change, machines move and are replaced, and nodes restart.
///
/// Two tenants have the same addresses. Each has two bridges and a router. The first bridge also has a `decoy` without a group,
/// which has the address of a machine of the second.
package final class TrackingWorld {
    /// Bugs to put in, each of which a life must find.
    package enum Bug: String, Sendable, CaseIterable {
        case neverSweeps, neverFetches, stopsWithoutSweep, endingsIgnored, duplicatesIgnored
    }

    private struct Connection {
        var client: PortPath
        var server: PortPath
        var tuple: ConnectionTuple
        /// The segments still to be sent, last first.
        var script: [(flags: UInt8, isReturn: Bool)] = []
        var sent = 0
        var reusesPorts = false
        /// Whether it began in the datapaths, and no disturbance has hit one of its ends since.
        var staysTracked = false
        /// Whether it falls under the manual's limit on silence after an unusual start.
        var isFragile = false
    }

    private var random: SeededRandom
    private let cluster: TrackingCluster
    private let machines: [PortPath]
    private let say: (String) -> Void
    private var connections: [Connection] = []
    private var finished: [Connection] = []
    private var openPort: UInt16 = 80
    private var nextPort: UInt16 = 10_000
    private var violation: String?
    private var toldRows: [String] = []
    /// The source port of a connection whose rows are told whenever they change.
    package var watchedPort: UInt16?
    package private(set) var counts: [String: Int] = [:]

    private static let steps = 2000
    private static let (syn, synAck, ack, fin, reset): (UInt8, UInt8, UInt8, UInt8, UInt8) = (2, 0x12, 0x10, 0x11, 4)

    package init(seed: UInt64, bug: Bug? = nil, say: @escaping (String) -> Void = { _ in }) {
        random = SeededRandom(seed: seed)
        self.say = say
        var topology = Self.drawing(open: 80)
        // Keys as a cluster hands them out.
        for (key, path) in zip(UInt32(100)..., topology.ports.keys.sorted()) { topology.ports[path]?.tunnelKey = key }
        for (key, path) in zip(UInt32(20)..., topology.bridges.keys.sorted()) { topology.bridges[path]?.floodKey = key }
        machines = topology.ports.values.filter { $0.interface != nil }.map(\.path).sorted()
        cluster = TrackingCluster(topology, bug: bug)
    }

    private static func drawing(open: UInt16) -> Topology {
        func tenant(_ name: String) -> String {
            func port(_ own: String, _ network: Int, _ number: Int) -> String {
                let addresses = "[10.0.\(network).1\(number)/24, 'fd00:\(network)::1\(number)/64']"
                let group = own == "decoy" ? "" : ", security: g"
                return "\(own): { host: h\(number), interface: tap\(name)\(own), address: \(addresses)\(group) }"
            }
            func ports(_ network: Int) -> String {
                (1...3).map { port("m\(network)\($0)", network, $0) }.joined(separator: ", ")
            }
            let links = [1, 2].map { "{ bridge: b\($0), address: [10.0.\($0).1/24, 'fd00:\($0)::1/64'] }" }
            return """
                \(name): { securityGroups: { g: { in: [{ protocol: tcp, port: \(open) }] } }, \
                bridges: { b1: { ports: { \(ports(1)), \(port("decoy", 2, 3)) } }, b2: { ports: { \(ports(2)) } } }, \
                routers: { r: { links: [\(links.joined(separator: ", "))] } } }
                """
        }
        let hosts = (1...3).map { "h\($0): { address: 192.0.2.\($0) }" }.joined(separator: ", ")
        do {
            return try draw("{ tunnel: gre, hosts: { \(hosts) }, tenants: { \(tenant("s")), \(tenant("t")) } }")
        } catch {
            preconditionFailure("\(error)")
        }
    }

    /// Returns what was violated, if anything was.
    package func live() -> String? {
        for _ in 0..<Self.steps where violation == nil {
            switch Int.random(in: 0..<1000, using: &random) {
            case ..<110: open()
            case ..<900: if !connections.isEmpty { advance(pick(connections.indices)) }
            case ..<985: intrude()
            default: disturb()
            }
            tellOfWatched()
        }
        return violation
    }

    private func tellOfWatched() {
        guard let rows = watchedPort.map(cluster.rows) else { return }
        for row in rows where !toldRows.contains(row) { say("    \(row)") }
        toldRows = rows
    }

    private func pick<Items: Collection>(_ items: Items) -> Items.Element {
        items[items.index(items.startIndex, offsetBy: Int.random(in: 0..<items.count, using: &random))]
    }

    private func isGuarded(_ machine: PortPath) -> Bool { machine.name != "decoy" }

    // MARK: - Segments

    private func send(_ tuple: ConnectionTuple, _ flags: UInt8, from: PortPath, to: PortPath) -> [PortPath] {
        let router = PortPath(device: DevicePath(tenant: from.device.tenant, name: "r"), name: from.device.name)
        let ports = cluster.topology.ports
        let frame = Frame.tcp(
            etherSource: ports[from]?.mac ?? .zero,
            etherDestination: ports[from.device == to.device ? to : router]?.mac ?? .zero, source: tuple.source,
            destination: tuple.destination, sourcePort: tuple.sourcePort, destinationPort: tuple.destinationPort,
            flags: flags)
        counts["segments", default: 0] += 1
        say("\(cluster.now / FlowWorld.millisecond) ms: \(from) on \(ports[from]?.host ?? ""): \(tuple), \(flags)")
        return cluster.send(frame, from: from)
    }

    private func expect(_ arrives: Bool, _ tuple: ConnectionTuple, _ flags: UInt8, from: PortPath, to: PortPath) {
        let receivers = send(tuple, flags, from: from, to: to)
        guard receivers != (arrives ? [to] : []), violation == nil else { return }
        violation =
            "\(tuple) with flags \(flags) from \(from) reached \(receivers), not \(arrives ? "\(to)" : "nobody")"
    }

    private func connection(_ client: PortPath, _ server: PortPath, port: UInt16) -> Connection {
        let family = pick(0...1)
        let ends = [client, server].compactMap { cluster.topology.ports[$0]?.addresses[family].address }
        nextPort += 1
        let tuple = ConnectionTuple(
            source: ends[0], destination: ends[1], sourcePort: nextPort, destinationPort: port,
            ipProtocol: IPProtocol.tcp)
        return Connection(client: client, server: server, tuple: tuple)
    }

    /// The machines that can answer this one. The router doesn't know the decoy.
    private func partners(of one: PortPath) -> [PortPath] {
        machines.filter { other in
            other != one && other.device.tenant == one.device.tenant
                && (other.device == one.device || isGuarded(one) && isGuarded(other))
        }
    }

    private func open() {
        let client = pick(machines)
        var new = connection(client, pick(partners(of: client)), port: pick([80, 81]))
        if pick(0..<4) == 0, let old = finished.popLast(), old.tuple.destinationPort == openPort, isTracked(old) {
            new = old
            new.reusesPorts = true
        }
        let isAllowed = new.tuple.destinationPort == openPort || !isGuarded(new.server)
        expect(isAllowed, new.tuple, Self.syn, from: new.client, to: new.server)
        guard isAllowed else { return }
        let first = Bool.random(using: &random)
        var script = [(Self.synAck, true), (Self.ack, false)]
        for _ in 0..<pick([0, 2, 2, 30]) { script.append((Self.ack, Bool.random(using: &random))) }
        script += pick(0..<4) == 0 ? [(Self.reset, first)] : [(Self.fin, first), (Self.fin, !first), (Self.ack, first)]
        (new.script, new.sent) = (script.reversed(), 1)
        new.staysTracked = isTracked(new)
        connections.append(new)
    }

    /// Rows alone can mistake ports that are used again at once: see the limits in docs/connections.md.
    private func isTracked(_ one: Connection) -> Bool {
        let host = cluster.hosts.first { $0.isBound(one.client) }
        let hasTwin = one.client.device != one.server.device && [one.client.name, one.server.name].contains("m23")
        return !hasTwin && !cluster.untracked.contains(host?.number ?? 0)
    }

    private func advance(_ index: Int) {
        let (flags, isReturn) = connections[index].script.removeLast()
        connections[index].sent += 1
        let one = connections[index]
        let (from, to) = isReturn ? (one.server, one.client) : (one.client, one.server)
        expect(true, isReturn ? one.tuple.reversed : one.tuple, flags, from: from, to: to)
        if one.script.isEmpty { finished.append(connections.remove(at: index)) }
    }

    private func intrude() {
        let tenant = pick(["s", "t"])
        func machine(_ bridge: String, _ name: String) -> PortPath {
            PortPath(device: DevicePath(tenant: tenant, name: bridge), name: name)
        }
        let (sender, decoy) = (machine("b1", "m11"), machine("b1", "decoy"))
        let flags = pick([Self.synAck, Self.ack, Self.fin, Self.reset, 0])
        switch pick(0..<4) {
        case 0:  // The answer of a connection of the other tenant.
            guard let one = connections.last, one.client.device.tenant != tenant, isGuarded(one.client) else { return }
            let ends = [one.server, one.client].map { machine($0.device.name, $0.name) }
            expect(false, one.tuple.reversed, flags, from: ends[0], to: ends[1])
        case 1:  // A connection to the decoy goes on to the machine with the same address.
            let tuple = connection(sender, decoy, port: 22).tuple
            expect(true, tuple, Self.syn, from: sender, to: decoy)
            expect(true, tuple.reversed, Self.synAck, from: decoy, to: sender)
            expect(false, tuple, flags, from: sender, to: machine("b2", "m23"))
        case 2:  // The decoy asks in a victim's name, and the answer goes to the victim.
            let victim = pick([machine("b1", "m12"), machine("b2", "m22")])
            let tuple = connection(victim, sender, port: openPort).tuple
            _ = send(tuple, Self.syn, from: decoy, to: sender)
            expect(false, tuple.reversed, flags, from: sender, to: victim)
        default:
            let victim = pick(partners(of: sender).filter(isGuarded))
            expect(false, connection(sender, victim, port: 22).tuple, flags, from: sender, to: victim)
        }
    }

    // MARK: - Disturbances

    private enum Disturbance: CaseIterable { case pause, silence, rules, move, replacement, kill, stop, fullTable }

    private func disturb() {
        let (kind, host, machine) = (pick(Disturbance.allCases), pick(cluster.hosts), pick(machines))
        counts["\(kind)", default: 0] += 1
        say("! \(kind): \(host.name), \(machine)")
        if kind == .move { noteTakeover { $0 == machine } }
        if kind == .fullTable || kind == .stop { noteTakeover(of: host.isBound) }
        switch kind {
        case .pause: cluster.wait(milliseconds: pick(100..<2000))
        case .silence: staySilent()
        case .rules:
            openPort ^= 1
            cluster.change { $0.securityGroups = Self.drawing(open: openPort).securityGroups }
        case .move: rebind(machine, host: host.name, interface: cluster.topology.ports[machine]?.interface)
        case .replacement: replace(machine)
        case .kill: cluster.restart(host, as: .kernel)
        case .stop: cluster.restart(host, as: .userspace)
        case .fullTable: cluster.switchTracking(of: host)
        }
    }

    /// Nodes take over the connections of these machines. A handshake that datapaths track must outlast that once.
    private func noteTakeover(of isHit: (PortPath) -> Bool) {
        for (index, one) in connections.enumerated() where isHit(one.client) || isHit(one.server) {
            if one.reusesPorts || one.sent < 3 && !one.staysTracked { connections[index].isFragile = true }
            connections[index].staysTracked = false
        }
    }

    /// For longer than datapaths keep open connections, and than rows keep those that open or close.
    private func staySilent() {
        while let index = connections.firstIndex(where: { $0.sent < 3 || $0.script.count < 3 || $0.isFragile }) {
            advance(index)
        }
        cluster.wait(milliseconds: 80_000)
    }

    private func rebind(_ machine: PortPath, host: String?, interface: String?) {
        guard let host, let interface else { return }
        cluster.change { $0.ports[machine]?.attachment = .exterior(host: host, interface: interface) }
    }

    private func replace(_ machine: PortPath) {
        // Endings go by address, so those of the decoy and its twin would end each other's connections.
        guard isGuarded(machine), machine.name != "m23" else { return }
        nextPort += 1
        rebind(machine, host: cluster.topology.ports[machine]?.host, interface: "tap\(nextPort)")
        for one in connections where one.client == machine {
            expect(false, one.tuple.reversed, Self.ack, from: one.server, to: machine)
        }
        connections.removeAll { [$0.client, $0.server].contains(machine) }
    }
}
