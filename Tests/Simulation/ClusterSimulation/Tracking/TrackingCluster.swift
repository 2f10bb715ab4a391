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

/// Three hosts whose datapaths track connections, on a network that loses nothing and takes no time.
final class TrackingCluster {
    private(set) var topology: Topology
    let hosts: [FlowHost]
    /// Hosts whose datapath tracks nothing, as when its table is full.
    var untracked: Set<Int> = []
    private let bug: TrackingWorld.Bug?
    private let clock = FlowWorld.Clock()
    private var collectors: [Int: ConnectionCollector] = [:]
    private var homes = AddressHomes()
    private var inTunnels: [(header: TunnelHeader, frame: [UInt8])] = []
    private var receivers: [PortPath] = []
    private var nextTick: UInt64 = 0
    var now: UInt64 { clock.now }

    init(_ topology: Topology, bug: TrackingWorld.Bug?) {
        (self.topology, self.bug) = (topology, bug)
        hosts = (1...3).map { FlowHost($0, topology) }
        var counted = topology
        if bug == .duplicatesIgnored {
            for path in topology.ports.keys where path.name == "decoy" { counted.ports[path] = nil }
        }
        _ = homes.update(TopologyDifference(from: Topology(), to: counted))
        for host in hosts {
            host.datapath.onTunnel = { [unowned self] in inTunnels.append(($0, $1)) }
            host.datapath.onOutput = { [unowned self, unowned host] port, _ in
                if let path = host.path(port) { receivers.append(path) }
            }
            start(host)
        }
        wait(milliseconds: 2000)
    }

    deinit { for host in hosts { host.node?.table.onMissingConnection(nil) } }

    /// Returns the ports that the frame leaves by.
    func send(_ frame: [UInt8], from path: PortPath) -> [PortPath] {
        wait(milliseconds: 2)
        for host in hosts where host.isBound(path) { host.datapath.process(frame, port: host.portNumber(path)) }
        settle()
        return exchange(&receivers, with: [])
    }

    func wait(milliseconds: UInt64) {
        let end = now + milliseconds * FlowWorld.millisecond
        while now < end {
            clock.now = min(end, max(now, nextTick))
            for host in hosts { host.datapath.now = now }
            guard now >= nextTick else { continue }
            nextTick = now + ConnectionCollector.stepInterval
            for host in hosts {
                if bug != .neverSweeps { collectors[host.number]?.step(now: now) }
                host.node?.thread.wake(host.datapath)
                _ = host.node?.replication.step(now: now)
            }
            settle()
        }
    }

    /// The rows of all hosts for connections with a port.
    func rows(with port: UInt16) -> [String] {
        hosts.flatMap { host in
            let records = host.node?.table.connections(limit: .max) {
                [$0.tuple.sourcePort, $0.tuple.destinationPort].contains(port)
            }
            return (records ?? []).map { record in
                let (life, stamp) = (record.life, record.stamp)
                return
                    "\(host.name), zone \(record.zone.bits % 1000), from \(record.tuple.sourcePort): \(life.phase), flags \(life.flags), "
                    + "used \(life.used / FlowWorld.millisecond), made \(life.created / FlowWorld.millisecond), "
                    + "stamp \(stamp.milliseconds) of \(stamp.origin)"
            }
        }
    }

    func change(_ edit: (inout Topology) -> Void) {
        let old = topology
        edit(&topology)
        let difference = TopologyDifference(from: old, to: topology)
        let tags = difference.tags(from: old, to: topology).union(homes.update(difference))
        let before = Fabric(old, localHost: "h1")
        for host in hosts {
            guard let node = host.node else { continue }
            publish(host, changed: tags)
            let endings = before.endings(by: difference, to: topology, node.table)
            collectors[host.number]?.end(bug == .endingsIgnored ? [] : endings, homes: homes, now: now)
            node.thread.post(.invalidate(node.table.end(endings, now: now)))
            node.thread.wake(host.datapath)
        }
        settle()
    }

    func switchTracking(of host: FlowHost) {
        untracked.formSymmetricDifference([host.number])
        publish(host, changed: Set(topology.ports.keys.map(Tag.port)))
    }

    /// The kernel engine's node is killed, and its datapath stays. The userspace engine's stops, and its datapath ends.
    func restart(_ host: FlowHost, as kind: DatapathKind) {
        guard let table = host.node?.table else { return }
        if kind == .userspace {
            host.node?.thread.post(.reportUse(nil))
            host.node?.thread.wake(host.datapath)
            if bug != .stopsWithoutSweep { collectors[host.number]?.collectAll(now: now) }
            host.datapath.removeAll()
        }
        table.onMissingConnection(nil)
        let journal = table.allRows(now: now)
        start(host, journal: journal)
        for other in hosts where other !== host {
            other.node?.replication.began(host.id)
            if let own = host.node?.table, let theirs = other.node?.table { try? compare(own, with: theirs) }
        }
        wait(milliseconds: 200)
    }

    /// Compares two tables, as a node does after its start. They fit into one answer.
    private func compare(_ own: StateTable, with other: StateTable) throws {
        var news: Set<Tag> = []
        let answer = try StateTable.read(answer: other.answer(own.question(isFull: true, now: now), from: 0, now: now))
        try own.merge(answer.rows, now: now, &news)
        for rows in own.offers(for: answer, now: now) { try other.merge(rows, now: now, &news) }
    }

    private func start(_ host: FlowHost, journal: [UInt8] = []) {
        host.life += 1
        let node = FlowNode(
            host, topology: topology, peers: peers, clock: { [clock] in clock.now }, wall: host.wall, seed: 1,
            lifetimes: [:])
        (host.node, host.datapath.handler) = (node, node.thread)
        var news: Set<Tag> = []
        try? node.table.merge(journal, now: now, &news)
        node.replication.setCaughtUp()
        let collector = ConnectionCollector(host.datapath.tracker, node.table) { [notes = node.notes] tags in
            notes.messages.withLock { $0.append(.invalidate(tags)) }
        }
        collectors[host.number] = collector
        collector.end([], homes: homes, now: now)
        if bug != .neverFetches {
            node.table.onMissingConnection { [clock] in collector.fetch($0, $1, now: clock.now) }
        }
        let inherited = host.datapath.inherited
        publish(host, changed: [])
        node.thread.post(.inherit(inherited))
        node.thread.wake(host.datapath)
    }

    private var peers: [String: PeerID] { Dictionary(uniqueKeysWithValues: hosts.map { ($0.name, $0.id) }) }

    private func publish(_ host: FlowHost, changed: Set<Tag>) {
        guard let node = host.node else { return }
        host.topology = topology
        let plan = TrackingPlan(topology, bound: topology.ports.keys.filter(host.isBound))
        var scope = TrackingScope()
        (scope.isAllowed, scope.homes) = (true, homes)
        if !untracked.contains(host.number) { scope.zones = plan.zones(node.table) }
        collectors[host.number]?.follow(plan, tracked: Set(scope.zones.keys), node.replication)
        let others = peers.filter { $0.value != host.id }
        let epoch = FlowNode.epoch(host, topology, node.replication, others, tracking: scope)
        node.thread.post(.epoch(epoch, changed: changed))
        node.thread.wake(host.datapath)
    }

    private func settle() {
        var isBusy = true
        while isBusy {
            isBusy = !inTunnels.isEmpty
            for (header, frame) in exchange(&inTunnels, with: []) {
                let host = hosts.first { $0.address == header.destination }
                host?.datapath.process(frame, port: MemoryDatapath.tunnelPort, tunnel: header)
            }
            for host in hosts {
                guard let node = host.node else { continue }
                let datagrams = node.notes.datagrams.withLock { exchange(&$0, with: []) }
                for (peer, bytes) in datagrams {
                    hosts[Int(peer.value) - 1].node?.replication.receive(bytes, from: host.id, now: now)
                }
                let messages = node.notes.messages.withLock { exchange(&$0, with: []) }
                messages.forEach(node.thread.post)
                if !messages.isEmpty { node.thread.wake(host.datapath) }
                isBusy = isBusy || !messages.isEmpty || !datagrams.isEmpty
            }
        }
    }
}
