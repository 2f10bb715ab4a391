// SPDX-License-Identifier: Apache-2.0
import Agent
import Datapath
import Fabric
import FlowState
import FlowTables
import Gossip
import Simulation
import Synchronization
import Topology
import Wire

/// What a node's services do around its packet thread and collector.
extension TrackingCluster {
    /// How a node goes away.
    enum Outage: String, CaseIterable {
        /// The kernel datapath keeps its flows and entries. The node is stopped, or killed.
        case kernelStop = "kernel-stop"
        case kernelCrash = "kernel-crash"
        /// The userspace datapath's stand-in forwards until the next node starts with an empty table.
        case userspaceStop = "userspace-stop"
        case userspaceCrash = "userspace-crash"

        var isCrash: Bool { self == .kernelCrash || self == .userspaceCrash }
    }

    private var peers: [String: PeerID] { Dictionary(uniqueKeysWithValues: hosts.map { ($0.name, $0.id) }) }

    /// A crash loses the whole journal, which is the worst that its last 100 ms can be.
    func interrupt(_ host: FlowHost, by outage: Outage, milliseconds: UInt64) {
        guard let node = host.node else { return }
        host.journal = nil
        if !outage.isCrash {
            let losesCounters = outage == .userspaceStop && host.datapath.tracker.retire()
            node.thread.post(.reportUse(nil))
            node.thread.wake(host.datapath)
            if losesCounters {
                node.thread.post(.removeHandshakeFlows(nil))
                node.thread.wake(host.datapath)
            }
            if bug != .stopsWithoutSweep { node.collector.collectAll(isLast: true, now: now) }
            host.journal = (node.table.allRows(now: now), now)
        }
        if outage == .userspaceCrash { host.datapath.removeAll() }
        losesDatapath[host.number] = outage == .userspaceStop
        node.table.onEntryQuery(nil)
        (host.node, host.datapath.handler) = (nil, nil)
        events.add(.start(host), at: now + milliseconds * FlowWorld.millisecond)
    }

    func flush(_ host: FlowHost) { host.datapath.tracker.sweep(.all, now: now, host.datapath.tracker.remove) }

    func start(_ host: FlowHost) {
        host.life += 1
        if losesDatapath.removeValue(forKey: host.number) == true { host.datapath.removeAll() }
        let node = FlowNode(
            host, topology: host.topology, peers: peers, clock: { [clock] in clock.now }, wall: host.wall, seed: 1,
            lifetimes: [:], omitting: bug?.omissions ?? [])
        (host.node, host.datapath.handler, timers[host.number]) = (node, node.thread, Timers())
        var news: Set<Tag> = []
        if let (rows, time) = host.journal { try? node.table.read(rows, older: now - time, now: now, &news) }
        if bug != .neverAnswers {
            node.table.onEntryQuery { [clock, collector = node.collector] in collector.answer($0, now: clock.now) }
        }
        node.table.onRecordRequests { [notes = node.notes] in notes.wakesCollector.withLock { $0 = true } }
        applyQuotas(host)
        // Blocks of an earlier run rest, because its rows may be lost.
        node.table.withPorts { ports in
            for router in TrackingNetwork.tenants.map({ Tag.router(DevicePath(tenant: $0, name: "front")) }) {
                for network in TrackingNetwork.uplinks.values.sorted() {
                    for family in Transit.families {
                        ports.prepare(.init(zone: router, address: TrackingNetwork.address(network, 1, family)))
                    }
                }
            }
        }
        grantPorts(host)
        let inherited = host.datapath.inherited
        publish(Fabric(host.topology, localHost: host.name), on: host, changed: [])
        node.thread.post(.inherit(inherited))
        node.thread.wake(host.datapath)
        node.collector.settle()
        for other in hosts where other !== host { other.node?.replication.began(host.id) }
        events.add(.adopt(host, life: host.life), at: now + 20 * FlowWorld.millisecond)
    }

    /// Leases the blocks that a node wants.
    func grantPorts(_ host: FlowHost) {
        guard let table = host.node?.table else { return }
        func grant(_ blocks: [UInt32], of key: TranslationPorts.Key) {
            leases[key, default: []].formUnion(blocks)
            table.withPorts { [now] in $0.set(key, (($0[key]?.blocks ?? []) + blocks).sorted(), now: now) }
        }
        for wanted in table.withPorts({ $0.takeWanted() }) {
            let taken = leases[wanted.key] ?? []
            let free = PortBlock.blocks(of: .translation).filter { !taken.contains($0) }
            grant(Array(free.prefix(wanted.count)), of: wanted.key)
        }
        for (key, demand) in table.withPorts({ $0.takeBlockDemands() }) {
            guard let blocks = demand.run(besides: leases[key] ?? []) else {
                hasFreeBlocks = false
                continue
            }
            table.withPorts { [now] in $0.setAside(blocks, of: key, now: now) }
            grant(Array(blocks), of: key)
        }
    }

    func applyQuotas(_ host: FlowHost) {
        let bounds = ConnectionBounds(perPort: 20_000, perTenant: .max)
        let quotas = Dictionary(uniqueKeysWithValues: countedTenants.map { (Tag.tenant($0), bounds) })
        host.node?.table.set(connections: quotas, translations: quotas, lifetimes: [:])
    }

    /// Applies the current topology, as ``Agent/apply(_:beforeForwarding:)`` does.
    func adopt(_ host: FlowHost) {
        guard let node = host.node, host.topology.revision != topology.revision,
            let before = timers[host.number]?.fabric
        else { return }
        host.topology = Self.derive(topology, on: host.name)
        let difference = TopologyDifference(from: before.topology, to: host.topology)
        publish(
            Fabric(host.topology, after: before, difference), on: host,
            changed: difference.tags(from: before.topology, to: host.topology))
        let endings = before.endings(by: difference, to: host.topology, node.table)
        if !difference.pools.isEmpty { node.collector.requestReview() }
        node.collector.end(bug == .endingsIgnored ? [] : endings, in: before, now: now)
        node.thread.post(.invalidate(node.table.end(endings, now: now)))
        node.thread.wake(host.datapath)
        node.collector.settle()
    }

    private func publish(_ fabric: Fabric, on host: FlowHost, changed: Set<Tag>) {
        guard let node = host.node else { return }
        var scope = TrackingPlan(
            fabric, bound: fabric.localPorts.map(fabric.path),
            hostsByOrigin: Dictionary(uniqueKeysWithValues: hosts.map { (UInt16($0.number), $0.name) })
        ).scope
        if bug == .entryHostsConfused {
            scope.entryHosts = scope.entryHosts.mapValues { .init(name: $0.name, number: scope.ownEntryNumber) }
        }
        let others = peers.filter { $0.value != host.id }
        node.collector.follow(fabric, scope, node.replication, peers: others, now: now)
        let old = timers[host.number]?.scope ?? scope
        timers[host.number]?.scope = scope
        timers[host.number]?.fabric = fabric
        let epoch = FlowNode.epoch(host, host.topology, node.replication, others, tracking: scope, fabric: fabric)
        node.thread.post(.epoch(epoch, changed: changed.union(scope.changes(from: old))))
        node.thread.wake(host.datapath)
    }

    /// Compares two tables. They fit into one answer.
    func compare(_ host: FlowHost, with other: FlowHost, isFull: Bool) {
        guard let own = host.node else { return }
        guard let theirs = other.node, cutOff !== host, cutOff !== other else {
            if isFull { events.add(.compare(host, with: other, isFull: true), at: now + FlowWorld.second) }
            return
        }
        var news: (own: Set<Tag>, theirs: Set<Tag>) = ([], [])
        do {
            let question = own.table.question(
                isFull: isFull, isFirst: isFull && !own.replication.hasCompared(with: other.id), now: now)
            let answer = try StateTable.read(answer: theirs.table.answer(question, from: 0, now: now))
            try own.table.merge(answer.rows, now: now, &news.own)
            for rows in own.table.offers(for: answer, now: now) { try theirs.table.merge(rows, now: now, &news.theirs) }
        } catch { preconditionFailure("\(error)") }
        if isFull { own.replication.comparedInFull(with: other.id, now: now) }
        own.notes.messages.withLock { [news] in $0.append(.invalidate(news.own)) }
        theirs.notes.messages.withLock { [news] in $0.append(.invalidate(news.theirs)) }
    }

    var isRestoring: Bool {
        hosts.contains { host in
            host.topology.ports.values.contains { host.node?.table.isRestoring($0.tunnelKey) == true }
        }
    }

    /// Whether an entry at a client's port owns a connection.
    func hasEntry(_ tuple: ConnectionTuple, at client: PortPath) -> Bool {
        guard let host = host(of: client), let zone = timers[host.number]?.scope.zones[.port(client)] else {
            return false
        }
        return host.datapath.tracker.find(tuple, in: zone, now: now)?.label.isReservation == false
    }
}
