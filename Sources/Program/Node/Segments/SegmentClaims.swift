// SPDX-License-Identifier: Apache-2.0
import Agent
import Fabric
import FlowState
import FlowTables
import Founding
import Gossip
import Linux
import Simulation
import Store
import Topology
import Wire

/// Carries out the ``SegmentContest`` of each segment port of this host: sends and receives claims, and replicates which ports
/// yield.
struct SegmentClaims {
    private let agent: Agent
    private let alarms: AlarmBoard
    private let flowState: FlowStateService
    private let started = monotonicNanoseconds()
    /// How long a starting node waits for the other hosts' state. After a crash, its own doesn't say that a rival has taken over,
    /// and switches would follow its announcements to a port that stands by.
    private static let catchUpNanoseconds: UInt64 = 3_000_000_000
    private let cluster: UInt64
    private var contests: [PortPath: SegmentContest] = [:]
    private var reports = HealthReports()
    /// VLAN tags of each port's claims. Finding them reads all ports of the bridge.
    private var tags: (revision: UInt64, ofPort: [PortPath: [UInt16]]) = (0, [:])

    init(agent: Agent, alarms: AlarmBoard, flowState: FlowStateService, cluster: String) {
        (self.agent, self.alarms, self.flowState) = (agent, alarms, flowState)
        self.cluster = stableHash(cluster)
    }

    /// Steps all contests, and returns their decisions.
    mutating func step() -> [PortPath: SegmentContest.Decision] {
        let segments = agent.localSegments()
        let topology = agent.topology
        let now = monotonicNanoseconds()
        contests = contests.filter { segments[$0.key] != nil }
        reports.keep { topology.ports.shared.contains($0) }
        for (port, claim) in agent.claims.take() where claim.cluster == cluster {
            guard let rival = segments[port]?.first(where: { Wire.Tag.port($0) == claim.port }) else { continue }
            contests[port, default: SegmentContest()].hear(claim, of: rival, now: now)
        }
        let tunnels = segments.isEmpty ? [] : agent.tunnels()
        let carrying = agent.carryingPorts()
        var decisions: [PortPath: SegmentContest.Decision] = [:]
        var alarms: [Alarm] = []
        for (path, members) in segments {
            let rivals = rivals(of: path, members, topology, tunnels)
            let isWorking = topology.ports[path]?.isEnabled == true && !isDown(path)
            let reach = { [host = agent.host] in Self.reach(of: host, topology, tunnels) }
            let decision = contests[path, default: SegmentContest()].step(
                rivals: rivals, isWorking: isWorking, isCarrier: carrying[path] != nil, reach: reach(), now: now)
            decisions[path] = decision
            if !rivals.isEmpty, !flowState.replication.isCaughtUp, now < started + Self.catchUpNanoseconds {
                decisions[path]?.mayAnnounce = false
            }
            note(path, yields: decision.yields, now)
            // Hosts on this side get no rows from the rival. They must know at once when its tunnels come back.
            for rival in decision.yielding { note(rival, yields: true, now) }
            if let standing = decision.claim { send(standing, yields: decision.yields, from: path, topology) }
            if let winner = rivals.first(where: { $0.path == decision.winner }), winner.tunnel == .down {
                alarms.append(Self.alarm(path, yieldsTo: topology.ports[winner.path]?.host ?? "another host"))
            }
        }
        self.alarms.set(.segment, alarms)
        return decisions
    }

    private static func alarm(_ path: PortPath, yieldsTo host: String) -> Alarm {
        Alarm(
            .segment, about: path.description,
            "routers can't reach the network at \(path) from here: "
                + "\(host) has the segment's active port, but no tunnel to this host",
            remedy: "fix the tunnel to \(host)")
    }

    private func rivals(of path: PortPath, _ members: [PortPath], _ topology: Topology, _ tunnels: [TunnelReport])
        -> [SegmentContest.Rival]
    {
        let own = members.firstIndex(of: path) ?? 0
        return members.enumerated().compactMap { place, member in
            guard let port = topology.ports[member], port.isEnabled, let host = port.host, host != agent.host else {
                return nil
            }
            let states = tunnels.filter { $0.host == host }.map(\.state)
            let tunnel: PathState = states.contains(.up) ? .up : states.contains(.unknown) ? .unknown : .down
            return SegmentContest.Rival(member, isPreferred: place < own, tunnel: tunnel, isDown: isDown(member))
        }
    }

    private static func reach(of host: String, _ topology: Topology, _ tunnels: [TunnelReport]) -> SegmentClaim.Standing
    {
        let hosts = Set(tunnels.filter { $0.state == .up }.map(\.host)).union([host])
        let hasMachines = hosts.contains { host in
            topology.ports.bound(to: host).values.joined().contains { !topology.ports.shared.contains($0) }
        }
        return SegmentClaim.Standing(hasMachines: hasMachines, hosts: UInt16(clamping: hosts.count))
    }

    private func isDown(_ path: PortPath) -> Bool {
        agent.state.health(of: Wire.Tag.serviceMember, pool: .port(path))?.isUp == false
    }

    private mutating func send(
        _ standing: SegmentClaim.Standing, yields: Bool, from path: PortPath, _ topology: Topology
    ) {
        guard let mac = topology.ports[path]?.mac else { return }
        if tags.revision != topology.revision { tags = (topology.revision, [:]) }
        let vlans = tags.ofPort[path] ?? agent.claimTags(at: path)
        tags.ofPort[path] = vlans
        let claim = SegmentClaim(cluster: cluster, port: .port(path), standing: standing, yields: yields)
        agent.emit(vlans.map { claim.frame(from: mac, vlan: $0) }, by: .port(path))
    }

    /// Writes the row that says whether a port yields, if it differs or is about to expire.
    private mutating func note(_ path: PortPath, yields: Bool, _ now: UInt64) {
        let port = Wire.Tag.port(path)
        let state = agent.state
        let known = state.health(of: Wire.Tag.yieldMember, pool: port)
        guard let reason = reports.take(path, isUp: !yields, wasUp: known?.isUp, now: now) else { return }
        let isNews = reason == .change
        let since = isNews ? wallMilliseconds() : known?.since ?? wallMilliseconds()
        var entries = NewLogEntries()
        _ = state.note(
            MemberHealth(isUp: !yields, yields ? .unreachable : .answered, since: since), of: Wire.Tag.yieldMember,
            pool: port, now: now, newEntries: &entries)
        flowState.replicate(entries, isUrgent: isNews, now: now)
        if isNews { agent.stateChanged([.health(of: Wire.Tag.yieldMember, pool: port)]) }
    }
}
