// SPDX-License-Identifier: Apache-2.0
import Agent
import FlowState
import Topology
import Wire

/// The lines about the cluster: time, changes and faults.
extension ScenarioRun {
    func performEvent(_ line: inout ScenarioLine) throws(ScenarioError) {
        func host() throws(ScenarioError) -> FlowHost {
            try line.value("a host") { name in cluster.hosts.first { $0.name == name } }
        }
        func tenant() throws(ScenarioError) -> String {
            try line.value("a tenant") { TrackingNetwork.tenants.contains($0) ? $0 : nil }
        }
        func boundPort() throws(ScenarioError) -> PortPath {
            try line.value("a bound port") { ports[$0].flatMap { $0.isOutside ? nil : $0 } }
        }
        let within = try line.option("within") { UInt64($0) } ?? 0
        switch line.verb {
        case "wait": return cluster.wait(milliseconds: try line.number())
        case "settle": return settle(fully: line.has("fully"))
        case "gap": return cluster.packetGap = try line.number()
        case "loss": return cluster.loss = (Int(try line.number()), Int(try line.number()))
        case "quota": cluster.countedTenants.formSymmetricDifference([try tenant()])
        case "rules":
            openPort ^= 1
            change(within: within) { $0.securityGroups = TrackingNetwork.topology(open: openPort).securityGroups }
        case "weight":
            let pool = DevicePath(tenant: try tenant(), name: "p")
            let members = cluster.topology.pools[pool]?.members.indices ?? 0..<0
            let member = try line.value("a member's index") { Int($0).flatMap { members.contains($0) ? $0 : nil } }
            let weight = try line.value("a weight") { UInt16($0) }
            change(within: within) { $0.pools[pool]?.members[member].weight = weight }
        case "capture": capture(at: line.has("off") ? nil : try boundPort(), within: within)
        case "move": bind(try boundPort(), host: try host().name, within: within)
        case "replace": replace(try boundPort(), within: within)
        case "flush": flush(try host())
        case "partition": partition(try host(), evacuating: try boundPort(), within: within)
        default:
            if let outage = TrackingCluster.Outage(rawValue: line.verb) {
                interrupt(try host(), by: outage, milliseconds: try line.number(), isSuspected: line.has("suspected"))
            } else if let kind = TrackingCluster.Stall(rawValue: line.verb) {
                stall(try host(), by: kind, milliseconds: try line.number())
            } else {
                throw ScenarioError("\(line.verb) isn't a verb")
            }
        }
        counts[line.verb, default: 0] += 1
    }

    /// Waits until all nodes run by the same topology, and have restored their zones.
    ///
    /// - Parameter fully: whether to wait also until they may lose no packet.
    private func settle(fully: Bool = false) {
        while !cluster.isSteady || cluster.isRestoring || cluster.now < lastFlush?.end ?? 0
            || fully && cluster.now < unsteadyUntil
        {
            cluster.wait(milliseconds: 10)
        }
    }

    // MARK: - Changes

    /// - Parameter within: the milliseconds within which all hosts apply it.
    private func change(within: UInt64, _ edit: (inout Topology) -> Void) {
        cluster.change(within: within, edit)
        allowLosses(forMilliseconds: 40)
    }

    private func bind(_ machine: PortPath, host: String? = nil, interface: String? = nil, within: UInt64) {
        let port = cluster.topology.ports[machine]
        guard let host = host ?? port?.host, let interface = interface ?? port?.interface else { return }
        change(within: within) { $0.ports[machine]?.attachment = .exterior(host: host, interface: interface) }
    }

    private func capture(at machine: PortPath?, within: UInt64) {
        capturedPort = machine
        change(within: within) { topology in
            for path in topology.mirrors.keys { topology.mirrors[path] = nil }
            guard let machine else { return }
            var mirror = Mirror(
                path: Captures.mirror(1, at: machine, isInward: false), target: .capture(1, isInward: false))
            (mirror.sources, mirror.direction) = (["\(machine.device.name)/\(machine.name)"], .out)
            topology.mirrors[mirror.path] = mirror
        }
    }

    /// Another workload takes a port. It must get no packet of the last one's connections.
    private func replace(_ machine: PortPath, within: UInt64) {
        bind(machine, interface: "tap\(lines.count)", within: within)
        settle()
        for (name, connection) in connections.sorted(by: { $0.key < $1.key }) {
            guard let (server, seen) = connection.seen, connection.client == machine || server == machine else {
                continue
            }
            abandon(name)
            guard machine.isGuarded else { continue }
            if connection.client == machine { expectNothing(seen.reversed, Segment.ack, from: server, to: machine) }
            if server == machine, connection.service != openPort {
                // A connection that may break may also have fallen back to its predecessor's server.
                let mayStray = connection.judge.exemption != nil
                expectNothing(connection.tuple, Segment.ack, from: connection.client, to: machine, mayStray: mayStray)
            }
        }
    }

    // MARK: - Faults

    /// Tells the judges of a host's connections about a crash, flush or partition.
    private func noteFault(of host: FlowHost) {
        for (name, connection) in connections {
            let ends = [connection.client, connection.seen?.port].compactMap { $0.flatMap(cluster.host(of:)) }
            if connection.hosts.contains(host.name) || ends.contains(where: { $0 === host }) {
                connections[name]?.judge.noteFault(downtime, now: cluster.now)
            }
        }
        // A UDP session goes on if its client uses the same ports again.
        for (key, judge) in ended
        where key.tuple.ipProtocol == IPProtocol.udp && cluster.now < judge.lastPacket + 2 * judge.timeout {
            ended[key]?.noteFault(downtime, now: cluster.now)
        }
    }

    private func noteDowntime(milliseconds: UInt64) {
        downtime.add(from: cluster.now, to: cluster.now + milliseconds * FlowWorld.millisecond)
        allowLosses(forMilliseconds: milliseconds)
    }

    private func flush(_ host: FlowHost) {
        noteFault(of: host)
        cluster.flush(host)
        lastFlush = (host.name, cluster.now + ConnectionCollector.stepInterval)
        // The node first restores its zones from its own copies of records, which may be a second old.
        allowLosses(forMilliseconds: ConnectionCollector.stepInterval / FlowWorld.millisecond + 20)
    }

    /// - Parameter isSuspected: whether BFD tells the other nodes.
    private func interrupt(_ host: FlowHost, by outage: TrackingCluster.Outage, milliseconds: UInt64, isSuspected: Bool)
    {
        if outage.isCrash { noteFault(of: host) }
        cluster.interrupt(host, by: outage, milliseconds: milliseconds)
        if isSuspected {
            let start = cluster.now + milliseconds * FlowWorld.millisecond
            cluster.suspect(host, until: start, handshake: cluster.delay(), isMutual: false)
        }
        // A new node refuses what it can't know until it has compared its tables.
        noteDowntime(milliseconds: milliseconds + 300)
    }

    /// A host's gossip fails for longer than a barrier waits, and a workload moves meanwhile.
    private func partition(_ host: FlowHost, evacuating machine: PortPath, within: UInt64) {
        noteFault(of: host)
        // The others don't wait for the host's answers until they hear from it again, and comparisons are retried each second.
        noteDowntime(milliseconds: 2500)
        cluster.cutOff = host
        bind(machine, host: cluster.hosts.first { $0 !== host }?.name, within: within)
        cluster.wait(milliseconds: 1200)
        cluster.cutOff = nil
        cluster.wait(milliseconds: 300)
    }

    /// No stall exempts a connection.
    private func stall(_ host: FlowHost, by kind: TrackingCluster.Stall, milliseconds: UInt64) {
        // The cluster has one stalled host at a time.
        while cluster.stalled != nil { cluster.wait(milliseconds: 10) }
        cluster.stall(host, by: kind, milliseconds: milliseconds)
        // Gossip repairs what was lost.
        noteDowntime(milliseconds: milliseconds + 1300)
    }
}
