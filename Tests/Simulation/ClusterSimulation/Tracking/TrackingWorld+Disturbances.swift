// SPDX-License-Identifier: Apache-2.0
import Agent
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
        var machine = pick(ports.machines)
        if Bool.random(using: &random), let last = conversations.last?.connection, let server = last.seen?.port {
            machine = pick([last.client, server])
        }
        let (host, tenant) = ((cluster.host(of: machine) ?? pick(cluster.hosts)).name, machine.device.tenant)
        // A second failure before the first is over may lose both copies of any state.
        if [.move, .outage, .flush, .partition, .replacement, .burst, .rules].contains(kind) { perform("settle") }
        switch kind {
        case .pause: perform("wait \(pick(100..<2000))")
        case .silence: perform("wait \(pick([15_000, 45_000, 45_000, 150_000]))")
        case .weather: perform("loss \(pick(["0 0", "0 0", "0 10", "5 5"]))")
        case .rules:
            change("rules")
            perform("settle")
        case .pool: change("weight \(tenant) \(pick([0, 1, 3, 4])) \(pick(0...2))")
        case .burst: if nextPort < 50_000, !isDense { burst() }
        case .capture: if !machine.isOutside { change(run.capturedPort == nil ? "capture \(machine)" : "capture off") }
        case .quota: perform("quota \(tenant)")
        case .replacement: if machine.isGuarded || machine.name == "decoy" { change("replace \(machine)") }
        case .move: if !machine.isOutside { change("move \(machine) \(pick(cluster.hosts).name)") }
        case .outage:
            let outage = pick(TrackingCluster.Outage.allCases)
            perform(
                "\(outage.rawValue) \(host) \(pick([0, 100, 800]))" + (hasStalls && outage.isCrash ? " suspected" : ""))
        case .flush: perform("flush \(host)")
        case .partition: if !machine.isOutside { change("partition \(host) \(machine)") }
        }
    }

    private func change(_ line: String) { perform("\(line) within=\(pick([0, 5, 40]))") }

    /// A starved node is one that pauses briefly again and again.
    func stall() {
        perform("settle")
        let (host, kind) = (pick(cluster.hosts).name, pick(TrackingCluster.Stall.allCases))
        let isStarved = kind != .totalLoss && pick(0..<3) == 0
        for turn in 0..<(isStarved ? 10 : 1) {
            if turn > 0 {
                if !conversations.isEmpty { advance(pick(conversations.indices)) }
                perform("settle")
                perform("wait \(pick(1..<20))")
            }
            perform("\(kind.rawValue) \(host) \(isStarved ? pick(20..<400) : pick([500, 500, 3000, 8000]))")
        }
    }

    // MARK: - Load

    /// One client opens connections until they cost less than 0.1 upcalls each.
    private func burst() {
        let first = plan(from: anyClient(), port: run.openPort, isOutbound: pick(0..<3) == 0)
        var tuple = first.tuple
        func next() -> SimulatedConnection {
            nextPort += 2
            tuple.sourcePort = nextPort
            return connection(from: first.client, tuple, server: first.servers[0])
        }
        // Nodes follow a change of quotas at their next step.
        perform("wait \(2 * ConnectionCollector.stepInterval / FlowWorld.millisecond)")
        let restore = ["gap \(cluster.packetGap)", "loss \(cluster.loss.tunnels) \(cluster.loss.gossip)"]
        ["gap 0", "loss 0 0"].forEach(perform)
        defer { restore.forEach(perform) }
        let isDecidedByNode = isDecidedByNode(first)
        var upcalls = 0
        for _ in 0..<(isDecidedByNode ? 1 : 50) where violation == nil {
            let before = cluster.upcalls
            for _ in 0..<(isDecidedByNode ? 10 : 50) where violation == nil {
                if first.client.isOutside { tuple.source = tuple.source.advanced(by: 8) }
                let (open, ended) = (conversations.count, finished.count)
                self.open(next(), packets: 0, mayFragment: false)
                while conversations.count > open, violation == nil { advance(open, mayFragment: false) }
                finished.removeLast(finished.count - ended)
            }
            upcalls = cluster.upcalls - before
            guard upcalls < 5 else { continue }
            // Some connections of the busy client stay open.
            for _ in 0..<6 { open(next(), packets: pick([2, 30])) }
            return
        }
        run.require(isDecidedByNode, "50 connections like \(tuple) from \(first.client) cause \(upcalls) upcalls")
    }

    /// The node decides each connection that rows own, that a rule logs or that a quota counts. It also compares the datagrams of a
    /// client that has sessions at several edges.
    private func isDecidedByNode(_ connection: SimulatedConnection) -> Bool {
        let (client, number) = (connection.client, Transit.number(of: connection.tuple.destination) & 0xff)
        let isVIP = connection.servers.count > 1 && !client.isOutside && connection.returnEdges.isEmpty
        return connection.hasSNAT && !cluster.hasFreeBlocks
            || !connection.edges.isEmpty && !connection.isTCP || cluster.countedTenants.contains(client.device.tenant)
            || isVIP
                && (number == 3 || number == 1 && (client.isUplink || client.name == "remote")
                    || number == 2 && client.device.tenant == "s")
    }
}
