// SPDX-License-Identifier: Apache-2.0
import Agent
import FlowState
import TestSupport
import Topology
import Wire

/// What happens to the cluster while connections are open.
extension TrackingWorld {
    private enum Disturbance: CaseIterable {
        case pause, silence, weather, rules, pool, burst, capture, quota, replacement
        case move, outage, flush, partition
    }

    func disturb() {
        // Those that move state come twice as often.
        let kind = pick(Disturbance.allCases + [.move, .outage])
        // Half of them hit an end of a young connection.
        var machine = pick(machines)
        if Bool.random(using: &random), let one = connections.last, let server = one.seen?.port {
            machine = pick([one.client, server])
        }
        let host = cluster.host(of: machine) ?? pick(cluster.hosts)
        // A second failure before the first is over may lose both copies of any state.
        if [.move, .outage, .flush, .partition, .replacement, .burst, .rules].contains(kind) { awaitSteadiness() }
        counts["\(kind)", default: 0] += 1
        say("! \(kind): \(host.name), \(machine)")
        switch kind {
        case .pause: cluster.wait(milliseconds: pick(100..<2000))
        case .silence: cluster.wait(milliseconds: pick([15_000, 45_000, 45_000, 150_000]))
        case .weather: cluster.loss = pick([(0, 0), (0, 0), (0, 10), (5, 5)])
        case .rules:
            openPort ^= 1
            change { $0.securityGroups = TrackingNetwork.topology(open: openPort).securityGroups }
            awaitSteadiness()
        case .pool:
            let pool = DevicePath(tenant: machine.device.tenant, name: "p")
            let (place, weight) = (pick([0, 1, 3, 4]), pick(0...UInt16(2)))
            change { $0.pools[pool]?.members[place].weight = weight }
        case .burst: if nextPort < 50_000, !isDense { burst() }
        case .capture: if !machine.isOutside { toggleCapture(at: machine) }
        case .quota: cluster.countedTenants.formSymmetricDifference([machine.device.tenant])
        case .replacement: replace(machine)
        case .move: if !machine.isOutside { rebind(machine, host: pick(cluster.hosts).name) }
        case .outage: interrupt(host)
        case .flush:
            excuseUnreplicated(on: host, outside: [])
            cluster.flush(host)
            // The node first restores its zones from its own copies of records, which may be a second old.
            unsteadyUntil = max(
                unsteadyUntil, cluster.now + ConnectionCollector.stepInterval + 20 * FlowWorld.millisecond)
            unnoticedFlush = (
                host, cluster.now + ConnectionCollector.stepInterval, host.node?.collector.counters.flushes
            )
        case .partition: partition(host, evacuating: machine)
        }
        tellState()
    }

    /// No stall excuses a connection. A starved node is one that pauses briefly again and again.
    func stall() {
        awaitSteadiness()
        let (host, kind) = (pick(cluster.hosts), pick(TrackingCluster.Stall.allCases))
        let isStarved = kind != .totalLoss && pick(0..<3) == 0
        counts[isStarved ? "starvation" : "\(kind)", default: 0] += 1
        for turn in 0..<(isStarved ? 10 : 1) where violation == nil {
            if turn > 0 {
                if !connections.isEmpty { advance(pick(connections.indices)) }
                awaitSteadiness()
                cluster.wait(milliseconds: pick(1..<20))
            }
            let milliseconds: UInt64 = isStarved ? pick(20..<400) : pick([500, 500, 3000, 8000])
            say("! \(kind): \(host.name) for \(milliseconds) ms")
            cluster.stall(host, by: kind, milliseconds: milliseconds)
            // Gossip repairs what was lost.
            unsteadyUntil = max(unsteadyUntil, cluster.now + (milliseconds + 1300) * FlowWorld.millisecond)
        }
    }

    func awaitSteadiness() {
        while !cluster.isSteady || cluster.isRestoring || cluster.now < unnoticedFlush?.until ?? 0 {
            cluster.wait(milliseconds: 10)
        }
    }

    private func change(_ edit: (inout Topology) -> Void) {
        cluster.change(within: pick([0, 5, 40]), edit)
        unsteadyUntil = max(unsteadyUntil, cluster.now + 40 * FlowWorld.millisecond)
    }

    private func rebind(_ machine: PortPath, host: String?, interface: String? = nil) {
        guard let host, let interface = interface ?? cluster.topology.ports[machine]?.interface else { return }
        change { $0.ports[machine]?.attachment = .exterior(host: host, interface: interface) }
    }

    private func toggleCapture(at machine: PortPath) {
        capturedPort = capturedPort == nil ? machine : nil
        change { topology in
            for path in topology.mirrors.keys { topology.mirrors[path] = nil }
            guard capturedPort != nil else { return }
            var mirror = Mirror(
                path: Captures.mirror(1, at: machine, isInward: false), target: .capture(1, isInward: false))
            (mirror.sources, mirror.direction) = (["\(machine.device.name)/\(machine.name)"], .out)
            topology.mirrors[mirror.path] = mirror
        }
    }

    private func interrupt(_ host: FlowHost) {
        let (outage, milliseconds) = (pick(TrackingCluster.Outage.allCases), pick([0, 100, 800] as [UInt64]))
        say("  \(outage) for \(milliseconds) ms")
        if outage == .userspaceCrash || outage == .kernelCrash {
            excuseUnreplicated(on: host, outside: [host], keepsEntries: outage == .kernelCrash)
        }
        cluster.interrupt(host, by: outage, milliseconds: milliseconds)
        if hasStalls, outage == .userspaceCrash || outage == .kernelCrash {
            let start = cluster.now + milliseconds * FlowWorld.millisecond
            cluster.suspect(host, until: start, handshake: cluster.delay(), isMutual: false)
        }
        // A new node refuses what it can't know until it has compared its tables.
        unsteadyUntil = max(unsteadyUntil, cluster.now + (milliseconds + 300) * FlowWorld.millisecond)
    }

    /// A host's gossip fails for longer than a barrier waits, and a workload leaves it meanwhile.
    private func partition(_ host: FlowHost, evacuating machine: PortPath) {
        guard !machine.isOutside, let other = cluster.hosts.first(where: { $0 !== host }) else { return }
        excuseUnreplicated(on: host, outside: [host]) { one in
            // A node that has just crashed may have yet to fetch the only copy from that host.
            let node = cluster.host(of: one.client).flatMap { $0 === host ? nil : $0.node }
            return one.client == machine || one.seen?.port == machine
                || node?.replication.hasCompared(with: host.id) == false
        }
        cluster.cutOff = host
        rebind(machine, host: other.name)
        cluster.wait(milliseconds: 1200)
        cluster.cutOff = nil
        cluster.wait(milliseconds: 300)
        // The others don't wait for the host's answers until they hear from it again, and comparisons are retried each second.
        unsteadyUntil = max(unsteadyUntil, cluster.now + FlowWorld.second)
    }

    // MARK: - Load and replacement

    private func burst() {
        var new = plan(from: anyClient(), port: openPort, isOutbound: pick(0..<3) == 0)
        // Nodes follow a change of quotas at their next step.
        cluster.wait(milliseconds: 2 * ConnectionCollector.stepInterval / FlowWorld.millisecond)
        var upcalls = 0
        let (gap, loss) = (exchange(&cluster.packetGap, with: 0), exchange(&cluster.loss, with: (0, 0)))
        defer { (cluster.packetGap, cluster.loss) = (gap, loss) }
        // The node decides each connection that rows own, that a rule logs or that a quota counts. It also compares the
        // datagrams of a client that has sessions at several edges.
        let number = Transit.number(of: new.tuple.destination) & 0xff
        let isVIP = new.servers.count > 1 && !new.client.isOutside && new.returnEdges.isEmpty
        let isDecidedByNode =
            new.hasSNAT && (!new.isTCP || !cluster.hasFreeWindows) || !new.edges.isEmpty && !new.isTCP
            || cluster.countedTenants.contains(new.client.device.tenant)
            || isVIP
                && (number == 3 || number == 1 && (new.client.isUplink || new.client.name == "remote")
                    || number == 2 && new.client.device.tenant == "s")
        for _ in 0..<(isDecidedByNode ? 1 : 50) where violation == nil {
            let before = cluster.upcalls
            for _ in 0..<(isDecidedByNode ? 10 : 50) where violation == nil {
                nextPort += 2
                new.tuple.sourcePort = nextPort
                if new.client.isOutside { new.tuple.source = new.tuple.source.advanced(by: 8) }
                let count = connections.count
                open(new, packets: 0, mayFragment: false)
                while connections.count > count, violation == nil { advance(count, mayFragment: false) }
                _ = finished.popLast()
            }
            upcalls = cluster.upcalls - before
            guard upcalls < 5 else { continue }
            // Some connections of the busy client stay open.
            for _ in 0..<6 where violation == nil {
                nextPort += 2
                new.tuple.sourcePort = nextPort
                open(new, packets: pick([2, 30]))
            }
            return
        }
        require(isDecidedByNode, "50 connections like \(new.tuple) from \(new.client) cause \(upcalls) upcalls")
    }

    private func replace(_ machine: PortPath) {
        guard isGuarded(machine) || machine.name == "decoy" else { return }
        nextPort += 2
        rebind(machine, host: cluster.topology.ports[machine]?.host, interface: "tap\(nextPort)")
        awaitSteadiness()
        for one in connections where isGuarded(machine) {
            guard let (server, seen) = one.seen else { continue }
            if one.client == machine { expectNothing(seen.reversed, Self.ack, from: server, to: machine) }
            if server == machine, one.service != openPort {
                expectNothing(one.tuple, Self.ack, from: one.client, to: machine)
            }
        }
        let ended = connections.filter { $0.client == machine || $0.seen?.port == machine }
        connections.removeAll { one in ended.contains { $0.tuple == one.tuple } }
        finished += ended.filter { !$0.isTCP }
    }
}
