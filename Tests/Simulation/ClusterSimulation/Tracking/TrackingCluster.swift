// SPDX-License-Identifier: Apache-2.0
import Agent
import Datapath
import Fabric
import FlowState
import FlowTables
import Gossip
import Simulation
import Synchronization
import TestSupport
import Topology
import Wire

/// Three hosts whose datapaths track connections. Their network delays and loses packets, and each host adopts a change in its own
/// time.
final class TrackingCluster {
    typealias Arrival = (port: PortPath, tuple: ConnectionTuple)

    enum Event {
        case tunnel(to: FlowHost, TunnelHeader, frame: [UInt8])
        case datagram(from: FlowHost, to: FlowHost, lives: (Int, Int), [UInt8])
        case adopt(FlowHost, life: Int)
        case compare(FlowHost, with: FlowHost, isFull: Bool)
        case neighbor(FlowHost, IPAddress, port: PortPath)
        case start(FlowHost)
        case resume
        case liveness(FlowHost, of: FlowHost, isReachable: Bool)
    }

    /// What the simulation keeps for a host's node.
    struct Timers {
        var scope = TrackingScope()
        var fabric: Fabric?
        var replication: UInt64 = 0
        var collector: UInt64 = 0
    }

    private(set) var topology: Topology
    let hosts: [FlowHost]
    /// Milliseconds before each packet.
    var packetGap: UInt64 = 2
    /// Percentages of tunnel packets and of gossip datagrams that are lost.
    var loss = (tunnels: 0, gossip: 0)
    /// A host whose gossip is lost, although its tunnels work.
    var cutOff: FlowHost?
    var stalled: StalledHost?
    /// The time from which no node suspects another host.
    var suspicionEnd: UInt64 = 0
    /// Tenants with a quota so low that the node counts each connection.
    var countedTenants: Set<String> = [] { didSet { for host in hosts { applyQuotas(host) } } }
    /// The packets and datagrams lost so far.
    private(set) var lost = 0
    /// The time by which the last lost gossip datagram has been repeated.
    private(set) var gossipRepairedAt: UInt64 = 0
    /// What has left by any port since the last ``inject(_:from:)``, and what captures have seen.
    private(set) var arrivals: [Arrival] = []
    private(set) var captured: [ConnectionTuple] = []
    /// A hash of all frames that hosts have sent so far, to ports and through tunnels, in order.
    private(set) var packetDigest: UInt64 = 0
    let bug: TrackingWorld.Bug?
    let clock = FlowWorld.Clock()
    var random: SeededRandom
    var events = EventQueue<Event>()
    var timers: [Int: Timers] = [:]
    /// Whether a stopped host's flows and entries end when its node starts.
    var losesDatapath: [Int: Bool] = [:]
    /// The leased port blocks of each SNAT address. No host returns any.
    var leases: [TranslationPorts.Key: Set<UInt32>] = [:]
    /// Whether the hosts have got all the blocks that they wanted to lend.
    var hasFreeBlocks = true
    private var packetsInTunnels = 0
    private var nextTick: UInt64 = 0
    private var nextComparison: UInt64 = 0
    var now: UInt64 { clock.now }

    static let gatewayMAC = MACAddress(bits: 0x0e00_0000_00fe)

    init(_ topology: Topology, bug: TrackingWorld.Bug?, seed: UInt64) {
        (self.topology, self.bug, random) = (topology, bug, SeededRandom(seed: seed))
        hosts = (1...3).map { FlowHost($0, Self.derive(topology, on: "h\($0)")) }
        for host in hosts {
            host.datapath.onTunnel = { [unowned self] in sendThroughTunnel($0, $1) }
            host.datapath.onOutput = { [unowned self, unowned host] in note(output: $1, at: host.path($0), host) }
            host.datapath.onCapture = { [unowned self] in captured.append(Self.key(of: $0).tuple) }
        }
        hosts.forEach(start)
        wait(milliseconds: 2000)
    }

    deinit { for host in hosts { host.node?.table.onEntryQuery(nil) } }

    static func derive(_ topology: Topology, on host: String) -> Topology {
        topology.withOutside(on: host).withEntryAddresses(on: host) { _ in [] }
    }

    static func key(of frame: [UInt8]) -> FlowKey {
        var layout = PacketLayout()
        return frame.withUnsafeBytes { FlowKey(parsing: $0.bytes, layout: &layout) }
    }

    var upcalls: Int { hosts.reduce(0) { $0 + $1.datapath.upcalls } }

    /// Whether all nodes run by the same topology, and reach each other.
    var isSteady: Bool {
        cutOff == nil && stalled == nil && now >= suspicionEnd
            && hosts.allSatisfy { $0.node != nil && $0.topology.revision == topology.revision }
    }

    func host(of port: PortPath) -> FlowHost? {
        hosts.first {
            port.isOutside
                ? port == PortPath(outsideOf: port.device, on: $0.name) : topology.ports[port]?.host == $0.name
        }
    }

    // MARK: - Packets

    /// Lets a frame enter at a port's host. A workload that is moving sends where the port is bound at the moment.
    func inject(_ frame: [UInt8], from path: PortPath) {
        (arrivals, captured) = ([], [])
        hosts.forEach(grantPorts)
        let bound = hosts.filter { $0.isBound(path) }
        if let host = bound.first(where: { $0 === self.host(of: path) }) ?? bound.first,
            !isStalled(host, by: .userspacePause)
        {
            host.datapath.process(frame, port: host.portNumber(path))
        }
        dispatch()
    }

    /// Waits until something arrives, or until no packet is on its way or held.
    func awaitArrival() {
        // A packet may wait three seconds for a neighbor.
        let end = now + 3600 * FlowWorld.millisecond
        while now < end,
            packetsInTunnels > 0 || arrivals.isEmpty && hosts.contains(where: { $0.node?.thread.holdsPackets == true })
        {
            advance(until: end)
        }
    }

    private func sendThroughTunnel(_ header: TunnelHeader, _ frame: [UInt8]) {
        digest(frame, to: mix(header.destination.high ^ header.destination.low, UInt64(header.id)))
        guard let host = hosts.first(where: { $0.address == header.destination }), !loses(loss.tunnels) else { return }
        if let stalled, stalled.kind == .totalLoss && stalled.host.address == header.source { return }
        if isStalled(host, by: .userspacePause, .totalLoss) { return }
        packetsInTunnels += 1
        events.add(.tunnel(to: host, header, frame: frame), at: now + delay())
    }

    private func note(output frame: [UInt8], at path: PortPath?, _ host: FlowHost) {
        guard let path else { return }
        digest(frame, to: Tag.port(path).bits)
        let key = Self.key(of: frame)
        if key.etherType == EtherType.arp || key.ipProtocol == IPProtocol.icmpv6 && key.sourcePort == 135 {
            // Only the uplink has neighbors that the topology doesn't know.
            guard let network = TrackingNetwork.uplinks[path.name] else { return }
            let isV6 = key.etherType == EtherType.ipv6
            let address = TrackingNetwork.address(
                network,
                isV6 ? Int(String(frame[77], radix: 16)) ?? 0 : Int(frame[41]),
                isV6 ? .ipv6 : .ipv4)
            events.add(.neighbor(host, address, port: path), at: now + delay())
        } else if key.ipFragment != FragmentKind.later {
            arrivals.append((path, Self.quotedTuple(in: frame, key) ?? key.tuple))
        }
    }

    private func digest(_ frame: [UInt8], to destination: UInt64) {
        // FNV-1a.
        packetDigest = frame.reduce(packetDigest ^ destination) { ($0 ^ UInt64($1)) &* 0x100_0000_01b3 }
    }

    private static func quotedTuple(in frame: [UInt8], _ key: FlowKey) -> ConnectionTuple? {
        guard key.ipProtocol == IPProtocol.icmp || key.ipProtocol == IPProtocol.icmpv6 else { return nil }
        return self.key(of: Array(frame[..<14] + frame[(key.etherType == EtherType.ipv6 ? 62 : 42)...])).tuple
    }

    private func loses(_ percentage: Int) -> Bool {
        guard percentage > 0, Int.random(in: 0..<100, using: &random) < percentage else { return false }
        lost += 1
        return true
    }

    /// Packets and datagrams overtake each other.
    func delay() -> UInt64 { UInt64.random(in: 20_000...600_000, using: &random) }

    // MARK: - Time

    func wait(milliseconds: UInt64) {
        let end = now + milliseconds * FlowWorld.millisecond
        while now < end { advance(until: end) }
    }

    /// Does what is due next.
    private func advance(until end: UInt64) {
        let due = hosts.compactMap { $0.node == nil ? nil : timers[$0.number] }.map {
            min($0.replication, $0.collector)
        }
        clock.now = max(now, min(end, nextTick, events.nextTime ?? .max, due.min() ?? .max))
        for host in hosts { host.datapath.now = now }
        if events.nextTime ?? .max <= now, let event = events.take()?.event { handle(event) }
        if now >= nextTick {
            nextTick = now + 100 * FlowWorld.millisecond
            for host in hosts { host.node?.thread.wake(host.datapath) }
            if now >= nextComparison, let host = hosts.randomElement(using: &random) {
                nextComparison = now + 2 * FlowWorld.second
                handle(.compare(host, with: hosts[host.number % hosts.count], isFull: false))
            }
        }
        dispatch()
    }

    private func handle(_ event: Event) {
        if intercepts(event) { return }
        switch event {
        case .tunnel(let host, let header, let frame):
            packetsInTunnels -= 1
            host.datapath.process(frame, port: MemoryDatapath.tunnelPort, tunnel: header)
        case .datagram(let sender, let host, let lives, let bytes):
            // The transport refuses datagrams from or for an earlier run.
            guard (sender.life, host.life) == lives else { return }
            host.node?.replication.receive(bytes, from: sender.id, now: now)
            timers[host.number]?.replication = now
        case .adopt(let host, let life): if host.life == life { adopt(host) }
        case .compare(let host, let other, let isFull): compare(host, with: other, isFull: isFull)
        case .neighbor(let host, let address, let port):
            guard let node = host.node else { return }
            var entries = NewLogEntries()
            let learned = Learned.neighbor(address, mac: Self.gatewayMAC, port: .port(port))
            _ = node.table.learn(learned, now: now, newEntries: &entries)
            node.replication.replicate(entries, first: [], now: now)
            node.notes.messages.withLock { $0.append(.invalidate([learned.tag])) }
        case .start(let host): start(host)
        case .resume: resume()
        case .liveness(let observer, let host, let isReachable): tell(observer, that: host, isReachable: isReachable)
        }
    }

    /// Runs the parts of each node that are due or were woken.
    func dispatch() {
        var isBusy = true
        while exchange(&isBusy, with: false) {
            for host in hosts {
                guard let node = host.node, var due = timers[host.number] else { continue }
                if node.notes.wakesCollector.withLock({ exchange(&$0, with: false) }) || now >= due.collector {
                    (due.collector, isBusy) = (max(now + 1, node.collector.step(now: now)), true)
                }
                if node.notes.isPending.withLock({ exchange(&$0, with: false) }) || now >= due.replication {
                    (due.replication, isBusy) = (max(now + 1, node.replication.step(now: now)), true)
                }
                timers[host.number] = due
                for (peer, bytes) in node.notes.datagrams.withLock({ exchange(&$0, with: []) }) {
                    let other = hosts[Int(peer.value) - 1]
                    if cutOff === host || cutOff === other { continue }
                    if loses(loss.gossip) {
                        gossipRepairedAt = now + 50 * FlowWorld.millisecond
                        continue
                    }
                    events.add(
                        .datagram(from: host, to: other, lives: (host.life, other.life), bytes), at: now + delay())
                }
                for peer in node.notes.toCompare.withLock({ exchange(&$0, with: []) }) {
                    let pause = UInt64.random(in: 2...80, using: &random) * FlowWorld.millisecond
                    events.add(.compare(host, with: hosts[Int(peer.value) - 1], isFull: true), at: now + pause)
                }
                let messages = node.notes.messages.withLock { exchange(&$0, with: []) }
                messages.forEach(node.thread.post)
                if !messages.isEmpty { node.thread.wake(host.datapath) }
                isBusy = isBusy || !messages.isEmpty
            }
        }
    }

    // MARK: - Changes

    /// - Parameter spread: the milliseconds within which the hosts adopt it.
    func change(within spread: UInt64, _ edit: (inout Topology) -> Void) {
        edit(&topology)
        topology.revision += 1
        for host in hosts {
            let pause = UInt64.random(in: 0...spread * FlowWorld.millisecond, using: &random)
            events.add(.adopt(host, life: host.life), at: now + pause)
        }
    }

    /// The records and rows of all hosts for connections with a port, and their entries.
    func describeState(of port: UInt16) -> [String] {
        hosts.flatMap { host -> [String] in
            var lines: [String] = []
            host.datapath.tracker.sweep(.all, now: now) { entry in
                guard entry.tuple.sourcePort == port || entry.translated.sourcePort == port else { return }
                lines.append(
                    "entry in \(entry.zone & 0x7fff): \(entry.tuple) as \(entry.translated), \(entry.phase), peer \(entry.label.peer)"
                )
            }
            guard let table = host.node?.table else { return lines }
            lines += table.records { key, _ in key.tuple.sourcePort == port }.map {
                "record: \($0.key.tuple) as \($0.value.delivered), \($0.value.phase), peer \($0.value.label.peer)"
            }
            lines += table.translations(limit: .max) { $0.original.sourcePort == port && $0.stamp != .none }.map {
                "row in \($0.zone.bits % 1000): \($0.original) as \($0.reply.reversed), \($0.life.phase)"
            }
            lines += table.connections(limit: .max) { $0.tuple.sourcePort == port && $0.stamp != .none }.map {
                "row in \($0.zone.bits % 1000): \($0.tuple), \($0.life.phase)"
            }
            return lines.map { "\(host.name) \($0)" }
        }
    }
}
