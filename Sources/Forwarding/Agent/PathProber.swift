// SPDX-License-Identifier: Apache-2.0
import Datapath
import Glibc
import Gossip
import Linux
import Netlink
import Synchronization
import Topology
import Wire

/// A BFD frame, and the actions that send it.
struct BFDProbe: Sendable {
    var frame: [UInt8]
    var actions: [Action]
}

/// Detects whether the tunnels to other hosts work, by BFD (RFC 5880, over UDP as in RFC 5881). The BFD packets go through the tunnels
/// themselves, under a key of their own, so they test the path of tenants' packets. If the underlay has several equal routes, BFD tests one
/// of them.
///
/// Once a second a probe is sent again, padded to the tunnel's MTU. These copies don't count for BFD: they only show whether the
/// underlay carries packets of full size.
///
/// The first packet thread keeps the time and sends. So a host whose forwarding is stuck falls silent.
package final class PathProber: Sendable {
    /// The packets that have come under the tunnel key of probes.
    let arrivals = Atomic<UInt64>(0)

    private struct Target: Sendable {
        var host: String
        var port: PortNumber
        var zone: TunnelZone
        var inFlows: TunnelPath
        /// False for the tunnel that is only probed while encryption is switched.
        var carries: Bool
        /// A removed host gets no probes. Its tunnel stays listed, so that it goes down and the host counts as failed.
        var isRemoved: Bool
    }
    /// Times of a tunnel's probes, monotonic nanoseconds.
    private struct Times {
        var received: UInt64?
        var fullSize = FullSizeWatch()
        var fullSizeSent: UInt64 = 0
        /// The time at which two probes in a row are missing. That shows an interruption sooner than BFD does.
        var overdue: UInt64 = 0
        var interruptionEnd: UInt64 = 0
    }
    private struct State {
        var monitor: PathMonitor<TunnelPath>
        var targets: [TunnelPath: Target] = [:]
        /// The paths of ``targets`` by their ``TunnelPath/inFlows``.
        var arriving: [TunnelPath: TunnelPath] = [:]
        var times: [TunnelPath: Times] = [:]
        var choice = PathChoice()
        var down: Set<TunnelPath> = []
        /// The dead hosts whose failure is confirmed on all tunnels.
        var failed: Set<String> = []
        var stalls = StallLog()
        /// Number of changes so far, which orders ``News``.
        var changeCount: UInt64 = 0
        /// Time when all other hosts know that this one stops, monotonic nanoseconds; `nil` while it runs.
        var end: UInt64?
    }

    private let state: Mutex<State>
    private let interval: UInt64
    /// Number of the latest news that was delivered.
    private let told = Mutex<UInt64>(0)
    /// Has the first packet thread call ``tick(now:)`` soon.
    private let wake: @Sendable () -> Void
    private let changed: @Sendable (News) -> Void
    /// Tunnels that packets avoid now.
    let avoided = AvoidedPaths()

    /// A change that probes found.
    struct News: Sendable {
        /// Position in the order of changes. Two threads may deliver news at once.
        var number: UInt64
        /// Whether no later news was delivered. Only the latest decides which hosts are unreachable; all re-evaluate flows.
        var isLatest = true
        /// Hosts that answer on no tunnel now.
        var dead: Set<String>
        /// Those whose failure is confirmed.
        var failed: Set<String>
        /// Hosts that became reachable or unreachable, or whose failure was confirmed.
        var changed: Set<String> = []
        /// Hosts with several tunnels, if packets use others of them than before.
        var rerouted: Set<String> = []
        /// Whether the detours to hosts changed.
        var hasDetours = false
        /// Log lines for operators.
        var lines: [(host: String, isUp: Bool, text: String)] = []
    }

    init(
        options: BFDOptions = BFDOptions(), wake: @escaping @Sendable () -> Void,
        changed: @escaping @Sendable (News) -> Void
    ) {
        state = Mutex(State(monitor: PathMonitor(options: options, seed: .random(in: .min ... .max))))
        interval = options.interval
        self.wake = wake
        self.changed = changed
    }

    /// The caller must wake the packet threads afterwards.
    func setPaths(_ topology: Topology, host: String, ports: [TunnelEnd: PortNumber]) {
        var targets: [TunnelPath: Target] = [:]
        for other in topology.hosts.keys where other != host {
            for tunnel in topology.tunnels(from: host, to: other) {
                for carrier in tunnel.zone.carriers {
                    let path = TunnelPath(
                        end: TunnelEnd(encapsulation: carrier, local: tunnel.local), remote: tunnel.remote)
                    // Two zones may have the same addresses.
                    guard let port = ports[path.end], targets[path]?.carries != true else { continue }
                    targets[path] = Target(
                        host: other, port: port, zone: tunnel.zone, inFlows: path.inFlows,
                        carries: carrier == tunnel.zone.carrier, isRemoved: topology.hosts[other]?.isRemoved == true)
                }
            }
        }
        let news = state.withLock { state in
            state.targets = targets
            state.arriving = Dictionary(targets.map { ($1.inFlows, $0) }) { first, _ in first }
            state.times = state.times.filter { targets[$0.key] != nil }
            state.monitor.setPaths(Set(targets.keys), now: monotonicNanoseconds())
            return updateChoice(&state)
        }
        tell(news)
    }

    /// The time of the next call of ``tick(now:)``, monotonic nanoseconds.
    var due: UInt64 { state.withLock { $0.monitor.nextDue } }

    var stalls: StallLog { state.withLock { $0.stalls } }

    /// Does the work that is due, and returns the probes to send.
    func tick(now: UInt64) -> [BFDProbe] {
        let (toSend, news) = state.withLock { state -> ([BFDProbe], News?) in
            state.stalls.noteRun(now: now)
            guard now >= state.monitor.nextDue else { return ([], nil) }
            let effects = state.monitor.tick(now: now)
            let hasChanged = effects.contains { if case .send = $0 { false } else { true } }
            return (probes(effects, &state, now), hasChanged ? updateChoice(&state) : nil)
        }
        tell(news)
        return toSend
    }

    /// Announces to the other hosts that this one stops.
    func retire() {
        state.withLock { state in
            if state.end == nil { state.end = state.monitor.stop(now: monotonicNanoseconds()) }
        }
        wake()
    }

    /// Returns when the other hosts know that this one stops, even if packets were lost. The packet threads must still run.
    func stop() {
        retire()
        let end = state.withLock { $0.end ?? 0 }
        while case let now = monotonicNanoseconds(), now < end { usleep(UInt32((end - now) / 1000 + 1)) }
    }

    /// Takes a BFD packet that arrived through a tunnel. Called on packet threads.
    func receive(_ packet: borrowing UpcallPacket, by encapsulation: TunnelZone.Carrier) {
        arrivals.add(1, ordering: .relaxed)
        let key = packet.key
        // A sender that is more than one hop away can't produce this TTL (RFC 5881 section 5).
        guard key.etherType == EtherType.ipv4, key.ipProtocol == IPProtocol.udp, key.ipTTL == 255,
            key.destinationPort == PathProber.port, packet.layout.transport > 0
        else { return }
        let bytes = UnsafeRawBufferPointer(packet.bytes).dropFirst(Int(packet.layout.transport) + 8)
        let isFullSize = bytes.count >= PathProber.leastFullSize
        guard let control = try? BFDPacket(reading: [UInt8](bytes.prefix(PathProber.leastFullSize))) else { return }
        let (local, remote) = (key.tunnelDestinationWords, key.tunnelSourceWords)
        let inFlows = TunnelPath(
            end: TunnelEnd(
                encapsulation: encapsulation, local: IPAddress(high: local.0, low: local.1, family: .ipv4)),
            remote: IPAddress(high: remote.0, low: remote.1, family: .ipv4))
        let now = monotonicNanoseconds()
        let (news, isSooner) = state.withLock { state -> (News?, Bool) in
            guard let path = state.arriving[inFlows] else { return (nil, false) }
            var times = state.times[path] ?? Times()
            times.received = now
            if now > times.overdue { times.interruptionEnd = now }
            times.overdue = control.state == .up ? now + max(interval, UInt64(control.desiredMinTx) * 1000) * 5 / 2 : 0
            if isFullSize {
                times.fullSize.noteFullSizeProbe()
            } else {
                times.fullSize.noteSmallProbe(isSenderUp: control.state == .up, now: now)
            }
            state.times[path] = times
            if isFullSize { return (nil, false) }
            // Probes come all the time, changes hardly ever.
            let due = state.monitor.nextDue
            let hasChanged = !state.monitor.receive(control, on: path, now: now).isEmpty
            return (hasChanged ? updateChoice(&state) : nil, state.monitor.nextDue < due)
        }
        tell(news)
        if isSooner { wake() }
    }

    /// Chooses the tunnels that packets use. Returns `nil` if nothing changed.
    private func updateChoice(_ state: inout State) -> News? {
        let statuses = state.monitor.statuses.filter { state.targets[$0.path]?.carries == true }
        let choice = PathChoice(
            statuses.compactMap { status in
                state.targets[status.path].map { ($0.host, status.path, status.state, status.since) }
            })
        let down = Set(statuses.filter { $0.state == .down }.map(\.path))
        let failed = choice.dead.subtracting(
            statuses.filter { !$0.isFailureConfirmed }.compactMap { state.targets[$0.path]?.host })
        guard choice != state.choice || down != state.down || failed != state.failed else { return nil }
        state.changeCount += 1
        var news = News(number: state.changeCount, dead: choice.dead, failed: failed)
        news.changed = choice.dead.symmetricDifference(state.choice.dead)
        for path in choice.avoided.symmetricDifference(state.choice.avoided) {
            if let host = state.targets[path]?.host { news.rerouted.insert(host) }
        }
        news.hasDetours = choice.detours != state.choice.detours
        for path in down.symmetricDifference(state.down).sorted() {
            // Hosts that became reachable or unreachable as a whole are reported below.
            guard let host = state.targets[path]?.host, !news.changed.contains(host), !choice.dead.contains(host),
                state.targets.values.filter({ $0.host == host && $0.carries }).count > 1
            else { continue }
            let way = "the tunnel to \(host) from \(path.end.local)"
            let isUp = !down.contains(path)
            news.lines.append((host, isUp, isUp ? "\(way) is up" : "\(way) is down: using another path"))
        }
        for host in news.changed.sorted() {
            let isUp = !choice.dead.contains(host)
            news.lines.append(
                (host, isUp, isUp ? "the tunnel to \(host) is up" : "\(host) is unreachable through its tunnel"))
        }
        for host in failed.subtracting(state.failed).sorted() {
            news.lines.append((host, false, "\(host) is still unreachable, and now counts as failed"))
        }
        news.changed.formUnion(failed.symmetricDifference(state.failed))
        (state.choice, state.down, state.failed) = (choice, down, failed)
        avoided.set(choice.avoided)
        return news
    }

    private func tell(_ news: News?) {
        guard var news else { return }
        told.withLock { told in
            news.isLatest = news.number > told
            told = max(told, news.number)
            changed(news)
        }
    }

    /// Hosts that answer on no tunnel, and detours to those with some addresses down.
    func reach() -> (dead: Set<String>, detours: [String: Detour]) {
        state.withLock { ($0.choice.dead, $0.choice.detours) }
    }

    /// Whether probes from a host were missing on one of its working tunnels, at any time within `period`.
    ///
    /// - Parameter host: `nil` for any host.
    func wasInterrupted(_ host: String?, within period: UInt64, now: UInt64) -> Bool {
        state.withLock { state in
            state.monitor.statuses.contains { status in
                guard status.state == .up, host == nil || state.targets[status.path]?.host == host,
                    let times = state.times[status.path]
                else { return false }
                return now > times.overdue || times.interruptionEnd + period > now
            }
        }
    }

    func report() -> [TunnelReport] {
        let now = monotonicNanoseconds()
        return state.withLock { state in
            state.monitor.statuses.compactMap { status in
                state.targets[status.path].map { target in
                    let times = state.times[status.path]
                    var report = TunnelReport(
                        host: target.host, status, underlayMTU: target.zone.underlayMTU, received: times?.received,
                        fullSize: times?.fullSize, now: now)
                    report.carries = target.carries
                    return report
                }
            }
        }
    }

    // MARK: - Frames

    /// UDP port of single-hop BFD control packets (RFC 5881 section 4).
    static let port: UInt16 = 3784
    /// A source port of the range in RFC 5881 section 4. Nodes of 0.7.0 send full-size probes only to peers that use it.
    private static let sourcePort: UInt16 = 49_154
    /// Bytes of UDP payload from which a probe is a full-size one. A BFD packet has fewer.
    private static let leastFullSize = 256
    /// Largest full-size probe, bytes of layer 3. It fills a jumbo frame.
    private static let mostFullSize = 9000
    private static let fullSizeNanoseconds: UInt64 = 1_000_000_000
    /// Addresses of the two ends: a /31, so that a BFD daemon on a VXLAN device can be the other end.
    private static let source = IPAddress(IPv4Address(bits: 0xa9fe_0101))
    private static let destination = IPAddress(IPv4Address(bits: 0xa9fe_0100))
    /// MAC of any tunnel's end, for BFD (RFC 8971).
    private static let destinationMAC = MACAddress(bits: 0x0000_5e00_5202)

    private func probes(_ effects: [PathMonitor<TunnelPath>.Effect], _ state: inout State, _ now: UInt64) -> [BFDProbe]
    {
        var probes: [BFDProbe] = []
        for effect in effects {
            guard case .send(let path, let packet) = effect, let target = state.targets[path], !target.isRemoved else {
                continue
            }
            probes.append(probe(packet, target))
            guard packet.state == .up, let times = state.times[path],
                now >= times.fullSizeSent + PathProber.fullSizeNanoseconds
            else { continue }
            state.times[path]?.fullSizeSent = now
            let size = min(target.zone.overlayMTU(underlay: path.remote.family), PathProber.mostFullSize)
            // The headers of IPv4 and UDP have 28 bytes.
            probes.append(probe(packet, target, padding: size - 28 - BFDPacket.length))
        }
        return probes
    }

    private func probe(_ packet: BFDPacket, _ target: Target, padding: Int = 0) -> BFDProbe {
        // Selvage recognizes probes by their tunnel key. Addresses are for other implementations of BFD.
        let frame = Frame.udp(
            etherSource: MACAddress(bits: 0x0200_0000_0000 | UInt64(packet.own)),
            etherDestination: PathProber.destinationMAC,
            source: PathProber.source, destination: PathProber.destination, sourcePort: PathProber.sourcePort,
            destinationPort: PathProber.port, ttl: 255, tos: 0xc0,
            data: packet.bytes + [UInt8](repeating: 0, count: padding))
        var header = TunnelHeader(
            id: TunnelKeys.probe, source: target.inFlows.end.local, destination: target.inFlows.remote)
        // Network control (RFC 2474 section 4.2.2.1). A probe that waits in a queue would make the tunnel look broken.
        header.tos = 0xc0
        header.priority = UnderlayQueues.probePriority
        return BFDProbe(frame: frame, actions: [.setTunnel(header), .output(target.port)])
    }
}
