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
    typealias Arrival = (port: PortPath, tuple: ConnectionTuple)

    private(set) var topology: Topology
    let hosts: [FlowHost]
    /// Hosts whose datapath takes no new entries.
    var full: Set<Int> = []
    /// Milliseconds before each packet.
    var packetGap: UInt64 = 2
    private let bug: TrackingWorld.Bug?
    private let clock = FlowWorld.Clock()
    private var inTunnels: [(header: TunnelHeader, frame: [UInt8])] = []
    private var receivers: [Arrival] = []
    private var scopes: [Int: TrackingScope] = [:]
    private var nextTick: UInt64 = 0
    var now: UInt64 { clock.now }

    init(_ topology: Topology, bug: TrackingWorld.Bug?) {
        (self.topology, self.bug) = (topology, bug)
        hosts = (1...3).map { FlowHost($0, Self.derive(topology, on: "h\($0)")) }
        for host in hosts {
            host.datapath.onTunnel = { [unowned self] in inTunnels.append(($0, $1)) }
            host.datapath.onOutput = { [unowned self, unowned host] port, frame in
                var layout = PacketLayout()
                let key = frame.withUnsafeBytes { FlowKey(parsing: $0.bytes, layout: &layout) }
                if let path = host.path(port), key.isTrackable { receivers.append((path, key.tuple)) }
            }
            start(host)
        }
        wait(milliseconds: 2000)
    }

    deinit { for host in hosts { host.node?.table.onMissingConnection(nil) } }

    private static func derive(_ topology: Topology, on host: String) -> Topology {
        topology.withOutside(on: host).withEntryAddresses(on: host) { _ in [] }
    }

    var upcalls: Int { hosts.reduce(0) { $0 + $1.datapath.upcalls } }

    /// Returns the ports that the frame leaves by.
    func send(_ frame: [UInt8], from path: PortPath) -> [Arrival] {
        wait(milliseconds: packetGap)
        receivers = []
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
                if bug != .neverSweeps { host.node?.collector.step(now: now) }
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
        edit(&topology)
        for host in hosts {
            guard let node = host.node else { continue }
            let before = Fabric(host.topology, localHost: host.name)
            host.topology = Self.derive(topology, on: host.name)
            let difference = TopologyDifference(from: before.topology, to: host.topology)
            publish(host, changed: difference.tags(from: before.topology, to: host.topology))
            let endings = before.endings(by: difference, to: host.topology, node.table)
            if !difference.pools.isEmpty { node.collector.requestReview() }
            node.collector.end(bug == .endingsIgnored ? [] : endings, in: before, now: now)
            node.thread.post(.invalidate(node.table.end(endings, now: now)))
            node.thread.wake(host.datapath)
        }
        settle()
    }

    func switchTracking(of host: FlowHost) {
        full.formSymmetricDifference([host.number])
        publish(host, changed: [])
    }

    /// The kernel engine's node is killed, and its datapath stays. The userspace engine's stops, and its datapath ends.
    func restart(_ host: FlowHost, as kind: DatapathKind) {
        guard let table = host.node?.table else { return }
        if kind == .userspace {
            host.node?.thread.post(.reportUse(nil))
            host.node?.thread.wake(host.datapath)
            if bug != .stopsWithoutSweep { host.node?.collector.collectAll(isLast: true, now: now) }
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
            host, topology: host.topology, peers: peers, clock: { [clock] in clock.now }, wall: host.wall, seed: 1,
            lifetimes: [:])
        (host.node, host.datapath.handler) = (node, node.thread)
        var news: Set<Tag> = []
        try? node.table.merge(journal, now: now, &news)
        node.replication.setCaughtUp()
        if bug != .neverFetches {
            node.table.onMissingConnection { [clock, collector = node.collector] in
                collector.fetch($0, $1, now: clock.now)
            }
        }
        let inherited = host.datapath.inherited
        publish(host, changed: [])
        node.thread.post(.inherit(inherited))
        node.thread.wake(host.datapath)
    }

    private var peers: [String: PeerID] { Dictionary(uniqueKeysWithValues: hosts.map { ($0.name, $0.id) }) }

    private func publish(_ host: FlowHost, changed: Set<Tag>) {
        guard let node = host.node else { return }
        let fabric = Fabric(host.topology, localHost: host.name)
        let bound = fabric.localPorts.map(fabric.path)
        var scope = TrackingPlan(fabric, bound: bound).scope(node.table, isFull: full.contains(host.number))
        if bug == .entryHostsConfused {
            scope.entryHosts = scope.entryHosts.mapValues { .init(name: $0.name, number: scope.ownEntryNumber) }
        }
        node.collector.follow(fabric, scope, node.replication)
        let old = scopes.updateValue(scope, forKey: host.number) ?? scope
        let others = peers.filter { $0.value != host.id }
        let epoch = FlowNode.epoch(host, host.topology, node.replication, others, tracking: scope, fabric: fabric)
        node.thread.post(.epoch(epoch, changed: changed.union(scope.changes(from: old, localPorts: []))))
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
