// SPDX-License-Identifier: Apache-2.0
import Datapath
import TestSupport
import Topology
import Wire

/// One run of connections in a ``TrackingNetwork``, while rules and pools change, workloads move and are replaced, and nodes restart.
///
/// The rules: every packet of an allowed connection arrives, always at the same server and with the same header, which has the
/// client's address. Nothing else reaches a closed port. A busy client causes less than 0.1 upcalls a connection.
package final class TrackingWorld {
    /// Bugs to put in, each of which a run must find.
    package enum Bug: String, Sendable, CaseIterable {
        case neverSweeps, neverFetches, stopsWithoutSweep, endingsIgnored, entryHostsConfused
    }

    private struct Connection {
        var client: PortPath
        var tuple: ConnectionTuple
        /// The ports that may get it, and the port number there.
        var servers: [PortPath]
        var service: UInt16
        /// Where and how its first packet arrived.
        var seen: TrackingCluster.Arrival?
        /// The packets still to be sent, last first.
        var script: [(flags: UInt8, isReply: Bool)] = []
        var sent = 0
        /// Whether the datapaths have had entries for it all along. Only then do they resolve all collisions of ports.
        var isTracked = false

        var isTCP: Bool { tuple.ipProtocol == IPProtocol.tcp }
    }

    private var random: SeededRandom
    private let cluster: TrackingCluster
    private let machines: [PortPath]
    private let say: (String) -> Void
    private var connections: [Connection] = []
    private var finished: [Connection] = []
    /// The tuples of all connections that each server has accepted.
    private var accepted: [PortPath: Set<ConnectionTuple>] = [:]
    private var limits = TrackingLimits()
    /// Whether the violation is a broken connection that the manual lists as a limitation.
    package private(set) var isKnownLimitation = false
    private var openPort: UInt16 = 80
    private var nextPort: UInt16 = 32_768
    private var violation: String?
    private var toldRows: [String] = []
    /// The source port of a connection whose rows are printed whenever they change.
    package var watchedPort: UInt16?
    package private(set) var counts: [String: Int] = [:]

    private static let steps = 2000
    private static let (syn, synAck, ack, fin, reset): (UInt8, UInt8, UInt8, UInt8, UInt8) = (2, 0x12, 0x10, 0x11, 4)

    package init(seed: UInt64, bug: Bug? = nil, say: @escaping (String) -> Void = { _ in }) {
        random = SeededRandom(seed: seed)
        self.say = say
        let topology = TrackingNetwork.topology(open: openPort)
        machines = topology.ports.values.filter { $0.interface != nil }.map(\.path).sorted()
        cluster = TrackingCluster(topology, bug: bug)
    }

    /// Returns what was violated, if anything was.
    package func live() -> String? {
        for _ in 0..<Self.steps where violation == nil {
            switch pick(0..<1000) {
            case ..<110: openSome()
            case ..<900: if !connections.isEmpty { advance(pick(connections.indices)) }
            case ..<985: intrude()
            default: disturb()
            }
            guard let rows = watchedPort.map(cluster.rows) else { continue }
            for row in rows where !toldRows.contains(row) { say("    \(row)") }
            toldRows = rows
        }
        return violation
    }

    private func pick<Items: Collection>(_ items: Items) -> Items.Element {
        items[items.index(items.startIndex, offsetBy: Int.random(in: 0..<items.count, using: &random))]
    }

    private func require(_ holds: Bool, _ text: @autoclosure () -> String) {
        if !holds, violation == nil { violation = text() }
    }

    private func isGuarded(_ machine: PortPath) -> Bool { machine.name.hasPrefix("m") }

    private func machine(_ name: String, like other: PortPath) -> PortPath {
        machines.first { $0.name == name && $0.device.tenant == other.device.tenant } ?? other
    }

    private func address(of machine: PortPath, _ family: AddressFamily) -> IPAddress {
        cluster.topology.ports[machine]?.addresses.first { $0.address.family == family }?.address
            ?? (family == .ipv4 ? IPAddress(IPv4Address(bits: 0x6440_0001)) : TrackingNetwork.address(99, 1, family))
    }

    // MARK: - Packets

    /// - Parameter to: the receiver's MAC is used if it is a neighbor with the destination address.
    private func send(_ tuple: ConnectionTuple, _ flags: UInt8, from: PortPath, to: PortPath) -> [TrackingCluster
        .Arrival]
    {
        let router = PortPath(device: DevicePath(tenant: from.device.tenant, name: "r"), name: from.device.name)
        let ports = cluster.topology.ports
        let isNeighbor = from.device == to.device && address(of: to, tuple.family) == tuple.destination
        let (source, next) = (ports[from]?.mac ?? Transit.hostMAC, ports[isNeighbor ? to : router]?.mac ?? Transit.mac)
        let frame =
            tuple.ipProtocol == IPProtocol.tcp
            ? Frame.tcp(
                etherSource: source, etherDestination: next, source: tuple.source, destination: tuple.destination,
                sourcePort: tuple.sourcePort, destinationPort: tuple.destinationPort, flags: flags)
            : Frame.udp(
                etherSource: source, etherDestination: next, source: tuple.source, destination: tuple.destination,
                sourcePort: tuple.sourcePort, destinationPort: tuple.destinationPort, data: [])
        counts["packets", default: 0] += 1
        let (before, arrivals) = (cluster.upcalls, cluster.send(frame, from: from))
        say(
            "\(cluster.now / FlowWorld.millisecond) ms: \(from) \(ports[from]?.host ?? ""): \(tuple), \(flags) -> \(arrivals.map { "\($0) \($1)" }), \(cluster.upcalls - before) upcalls"
        )
        return arrivals
    }

    private func expect(
        _ wanted: ConnectionTuple?, _ tuple: ConnectionTuple, _ flags: UInt8, from: PortPath, to: PortPath,
        of connection: Connection? = nil
    ) {
        let arrivals = send(tuple, flags, from: from, to: to)
        if arrivals.elementsEqual(wanted.map { [(port: to, tuple: $0)] } ?? [], by: ==) { return }
        noteBroken(
            connection, arrivals,
            "\(tuple) with flags \(flags) from \(from) became \(arrivals), not \(wanted.map { "\($0) at \(to)" } ?? "nothing")"
        )
    }

    /// No limitation covers a packet that reaches a third party.
    private func noteBroken(_ connection: Connection?, _ arrivals: [TrackingCluster.Arrival], _ text: String) {
        guard violation == nil else { return }
        violation = text
        guard let one = connection, limits.covers(one.tuple) else { return }
        isKnownLimitation = arrivals.map(\.port).allSatisfy {
            $0 == one.client || one.servers.contains($0) || $0.isOutside && $0.device == one.client.device
        }
    }

    private func direct(_ client: PortPath, _ server: PortPath, port: UInt16, like other: ConnectionTuple? = nil)
        -> Connection
    {
        let family = other?.family ?? pick(Transit.families)
        nextPort += 2
        let tuple = ConnectionTuple(
            source: address(of: client, family), destination: address(of: server, family),
            sourcePort: other?.sourcePort ?? nextPort,
            destinationPort: port,
            ipProtocol: other?.ipProtocol ?? pick([IPProtocol.tcp, IPProtocol.tcp, IPProtocol.udp]))
        return Connection(client: client, tuple: tuple, servers: [server], service: port)
    }

    /// The workloads that can reply to this one. The router doesn't know the decoy.
    private func partners(of one: PortPath) -> [PortPath] {
        machines.filter { other in
            other != one && other.device.tenant == one.device.tenant
                && (other.device == one.device || isGuarded(one) && isGuarded(other))
        }
    }

    /// A connection of a kind that the client can open.
    ///
    /// - Parameter other: a connection whose source address and port it shares.
    private func plan(from client: PortPath, port: UInt16, like other: ConnectionTuple? = nil) -> Connection {
        let members = TrackingNetwork.members.map { machine($0, like: client) }
        var new = direct(
            client, client.isOutside || client.name == "visitor" ? members[0] : pick(partners(of: client)), port: port,
            like: other)
        let family = new.tuple.family
        if client.isOutside {
            let host = pick(cluster.hosts).name
            new.client = PortPath(outsideOf: client.device, on: host)
            new.tuple.destination =
                Transit.entries(hosts: cluster.hosts.map(\.name))[host]?.first { $0.family == family }
                ?? new.tuple.destination
            new.tuple.destinationPort = TrackingNetwork.publishedPort(of: client.device.tenant) + port - 80
            new.servers = members
        } else if client.name != "decoy", !members.contains(client), pick(0..<2) == 0 {
            (new.tuple.destination, new.servers) = (TrackingNetwork.address(9, pick(1...2), family), members)
        } else if client.name == "visitor" {
            let (number, name) = pick(TrackingNetwork.floating.sorted(by: <))
            (new.tuple.destination, new.servers) = (
                TrackingNetwork.address(3, number, family), [machine(name, like: client)]
            )
        }
        return new
    }

    private func anyClient() -> PortPath {
        pick(0..<5) > 0
            ? pick(machines)
            : PortPath(outsideOf: DevicePath(tenant: pick(TrackingNetwork.tenants), name: "r"), on: "h1")
    }

    private func openSome() {
        var new = plan(from: anyClient(), port: pick([80, 81]))
        if cluster.full.isEmpty, pick(0..<4) == 0, let old = finished.popLast(), old.isTCP, old.service == openPort {
            new = old
        } else if cluster.full.isEmpty, pick(0..<3) == 0, let other = connections.last, other.service == openPort {
            new = plan(from: other.client, port: openPort, like: other.tuple)
        }
        let rivals = (connections + finished).filter { $0.tuple.sourcePort == new.tuple.sourcePort }
        guard rivals.allSatisfy({ $0.tuple != new.tuple && ($0.isTracked || !new.client.isOutside && $0.sent >= 3) })
        else { return }
        open(new, packets: pick([0, 2, 2, 30]))
    }

    private func open(_ planned: Connection, packets: Int) {
        var new = planned
        guard new.service == openPort || !isGuarded(new.servers[0]) else {
            return expect(nil, new.tuple, Self.syn, from: new.client, to: new.servers[0])
        }
        limits.noteOpening(new.tuple, isTableFull: !cluster.full.isEmpty)
        let arrivals = send(new.tuple, Self.syn, from: new.client, to: new.servers[0])
        guard arrivals.count == 1, let seen = arrivals.first, new.servers.contains(seen.port),
            seen.tuple.source == new.tuple.source,
            seen.tuple.destination == address(of: seen.port, new.tuple.family),
            seen.tuple.destinationPort == new.service,
            !connections.contains(where: { $0.seen.map { $0 == seen } == true })
        else {
            return noteBroken(new, arrivals, "the first packet of \(new.tuple) from \(new.client) became \(arrivals)")
        }
        accepted[seen.port, default: []].insert(seen.tuple)
        if seen.tuple.sourcePort != new.tuple.sourcePort { counts["changed ports", default: 0] += 1 }
        let first = Bool.random(using: &random)
        var script = [(Self.synAck, true), (Self.ack, false)]
        for _ in 0..<packets { script.append((Self.ack, Bool.random(using: &random))) }
        script += pick(0..<4) == 0 ? [(Self.reset, first)] : [(Self.fin, first), (Self.fin, !first), (Self.ack, first)]
        (new.script, new.sent, new.seen, new.isTracked) = (script.reversed(), 1, seen, cluster.full.isEmpty)
        connections.append(new)
    }

    private func advance(_ index: Int) {
        let (flags, isReply) = connections[index].script.removeLast()
        connections[index].sent += 1
        let one = connections[index]
        guard let (server, seen) = one.seen else { return }
        if isReply {
            expect(one.tuple.reversed, seen.reversed, flags, from: server, to: one.client, of: one)
        } else {
            expect(seen, one.tuple, flags, from: one.client, to: server, of: one)
        }
        if one.script.isEmpty { finished.append(connections.remove(at: index)) }
    }

    private func intrude() {
        let sender = machine("m11", like: pick(machines))
        let decoy = machine("decoy", like: sender)
        let flags = pick([Self.synAck, Self.ack, Self.fin, Self.reset, 0])
        switch pick(0..<4) {
        case 0:  // The reply of a connection of the other tenant.
            guard let one = connections.last, let seen = one.seen, one.client.device.tenant != sender.device.tenant,
                isGuarded(one.client)
            else { return }
            expect(
                nil, seen.tuple.reversed, flags, from: machine(seen.port.name, like: sender),
                to: machine(one.client.name, like: sender))
        case 1:  // A connection to the decoy goes on to the workload with the same address.
            let tuple = direct(sender, decoy, port: 22).tuple
            expect(tuple, tuple, Self.syn, from: sender, to: decoy)
            expect(tuple.reversed, tuple.reversed, Self.synAck, from: decoy, to: sender)
            expect(nil, tuple, flags, from: sender, to: machine("m23", like: sender))
        case 2:  // The decoy sends a request in a victim's name, and the reply goes to the victim.
            let victim = machine(pick(["m12", "m22"]), like: sender)
            let tuple = direct(victim, sender, port: openPort).tuple
            if nextPort.isMultiple(of: 64) { installWildcardFlow(near: tuple, from: decoy, to: sender) }
            let upcalls = cluster.upcalls
            _ = send(tuple, Self.syn, from: decoy, to: sender)
            if cluster.upcalls == upcalls { counts["spoofed through wildcard flows", default: 0] += 1 }
            expect(nil, tuple.reversed, flags, from: sender, to: victim)
        default:
            let victim = pick(partners(of: sender).filter(isGuarded))
            expect(nil, direct(sender, victim, port: 22).tuple, flags, from: sender, to: victim)
        }
    }

    /// Sends requests from unused addresses until the port is busy. Its flow then also matches the addresses of other workloads.
    private func installWildcardFlow(near tuple: ConnectionTuple, from: PortPath, to: PortPath) {
        let gap = exchange(&cluster.packetGap, with: 0)
        defer { cluster.packetGap = gap }
        var request = tuple
        request.source = tuple.source.advanced(by: 1024)
        for _ in 0..<250 {
            request.source = request.source.advanced(by: 1)
            _ = send(request, Self.syn, from: from, to: to)
        }
    }

    // MARK: - Disturbances

    private enum Disturbance: CaseIterable {
        case pause, silence, rules, pool, burst, move, replacement, kill, stop, fullTable
    }

    private func disturb() {
        let (kind, host, machine) = (pick(Disturbance.allCases), pick(cluster.hosts), pick(machines))
        counts["\(kind)", default: 0] += 1
        say("! \(kind): \(host.name), \(machine)")
        if kind == .move || kind == .stop { for index in connections.indices { connections[index].isTracked = false } }
        if [.move, .kill, .stop, .fullTable].contains(kind) { limits.noteInterruption() }
        for one in connections where kind == .move && one.client == machine && one.sent < (one.isTCP ? 3 : 2) {
            limits.noteMigration(whileOpening: one.tuple)
        }
        switch kind {
        case .pause: cluster.wait(milliseconds: pick(100..<2000))
        case .silence: staySilent()
        case .rules:
            openPort ^= 1
            cluster.change { $0.securityGroups = TrackingNetwork.topology(open: openPort).securityGroups }
        case .pool:
            let (pool, place, weight) = (
                DevicePath(tenant: machine.device.tenant, name: "p"), pick([0, 1, 3, 4]), pick(0...UInt16(2))
            )
            cluster.change { $0.pools[pool]?.members[place].weight = weight }
        case .burst: if cluster.full.isEmpty, nextPort < 50_000 { burst() }
        case .move:
            // By the manual, a younger UDP session may pass the rules and the load balancer again.
            if connections.contains(where: {
                $0.client == machine && !$0.isTCP && ($0.service != openPort || $0.servers.count > 1)
            }) {
                cluster.wait(milliseconds: 1000)
            }
            rebind(machine, host: host.name, interface: cluster.topology.ports[machine]?.interface)
            cluster.wait(milliseconds: pick([0, 200]))
        case .replacement: replace(machine)
        case .kill: cluster.restart(host, as: .kernel)
        case .stop: cluster.restart(host, as: .userspace)
        case .fullTable: cluster.switchTracking(of: cluster.hosts.first { cluster.full.contains($0.number) } ?? host)
        }
    }

    private func burst() {
        var new = plan(from: anyClient(), port: openPort)
        var upcalls = 0
        let gap = exchange(&cluster.packetGap, with: 0)
        defer { cluster.packetGap = gap }
        for _ in 0..<50 where violation == nil {
            let before = cluster.upcalls
            for _ in 0..<50 where violation == nil {
                nextPort += 2
                new.tuple.sourcePort = nextPort
                cluster.wait(milliseconds: gap)
                if new.client.isOutside { new.tuple.source = new.tuple.source.advanced(by: 8) }
                let count = connections.count
                open(new, packets: 0)
                while connections.count > count { advance(count) }
                _ = finished.popLast()
            }
            upcalls = cluster.upcalls - before
            if upcalls < 5 { return }
        }
        require(false, "50 connections like \(new.tuple) from \(new.client) cause \(upcalls) upcalls")
    }

    /// For longer than rows keep connections that open or close.
    private func staySilent() {
        for index in connections.indices.reversed() where !connections[index].isTCP { advance(index) }
        while let index = connections.firstIndex(where: { $0.sent < 3 || $0.script.count < 3 }) { advance(index) }
        cluster.wait(milliseconds: 80_000)
    }

    private func rebind(_ machine: PortPath, host: String?, interface: String?) {
        guard let host, let interface else { return }
        cluster.change { $0.ports[machine]?.attachment = .exterior(host: host, interface: interface) }
    }

    private func replace(_ machine: PortPath) {
        // Endings go by address, so those of the decoy and its twin would end each other's connections.
        guard isGuarded(machine), machine.name != "m23" else { return }
        nextPort += 2
        rebind(machine, host: cluster.topology.ports[machine]?.host, interface: "tap\(nextPort)")
        for one in connections {
            guard let (server, seen) = one.seen else { continue }
            if one.client == machine { expect(nil, seen.reversed, Self.ack, from: server, to: machine) }
            if server == machine, one.service != openPort {
                // Another pool member's group may still know an earlier connection with this tuple.
                let arrivals = send(one.tuple, Self.ack, from: one.client, to: machine)
                require(
                    arrivals.allSatisfy { $0.port != machine && accepted[$0.port]?.contains($0.tuple) == true },
                    "\(one.tuple) became \(arrivals) after its server was replaced")
            }
        }
        connections.removeAll { [$0.client, $0.seen?.port].contains(machine) }
    }
}
