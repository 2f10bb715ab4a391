// SPDX-License-Identifier: Apache-2.0
import Agent
import Consensus
import Controllers
import Datapath
import Fabric
import FlowState
import FlowTables
import Gossip
import HashTreeCollections
import Linux
import Log
import Netlink
import Store
import Synchronization
import Topology
import Wire

/// Reports to all hosts whether the service ports, segment ports and possible pool members of this host work: their interfaces exist, are up and have a
/// carrier. The other hosts detect by themselves when a whole host fails.
final class PortHealthService: NodeService {
    private let replica: Replica
    private let agent: Agent
    private let hostThread: SerialThread
    private let flowState: FlowStateService
    private let segments: SegmentService
    private struct Watched {
        var reports = HealthReports()
        var workloads = HealthReports()
        var readiness = SegmentReadiness()
    }
    private let watched = Mutex(Watched())
    private let hasWithdrawn = Mutex(false)

    /// `IFF_UP` and `IFF_LOWER_UP`.
    private static let running: UInt32 = 1 | 1 << 16

    init(
        replica: Replica, agent: Agent, hostThread: SerialThread, flowState: FlowStateService, segments: SegmentService
    ) {
        (self.replica, self.agent, self.hostThread) = (replica, agent, hostThread)
        (self.flowState, self.segments) = (flowState, segments)
    }

    var controllers: [Controller] {
        [
            Controller("port-health", on: [.linksChanged, .tunnelsChanged], every: .seconds(1), thread: hostThread) {
                [self] _ in look()
            }
        ]
    }

    /// Segment ports that a host closes when it stops.
    ///
    /// - Parameter carrying: this host's ports that carry traffic, each with the working ports of its segment.
    static func leaving(_ topology: Topology, host: String, carrying: [PortPath: Set<PortPath>]) -> Set<PortPath> {
        topology.ports.shared.filter { path in
            guard case .exterior(host, _)? = topology.ports[path]?.attachment else { return false }
            // Keep the only working port of a segment open: the kernel datapath goes on forwarding there.
            return carrying[path].map { $0.count > 1 } ?? true
        }
    }

    /// Reports segment ports of this host as down and closes them, because the host stops.
    func withdraw() {
        hasWithdrawn.withLock { $0 = true }
        let leaving = Self.leaving(
            agent.topology, host: agent.host, carrying: agent.carryingPorts())
        watched.withLock { watched in
            for path in leaving.sorted() { note(path, isUp: false, &watched.reports) }
        }
        agent.close(leaving)
    }

    /// Checks the interfaces of this host's service ports and segment ports, and reports what changed.
    @available(*, noasync)
    private func look() {
        guard !hasWithdrawn.withLock({ $0 }) else { return }
        let topology = agent.topology
        var local: [PortPath: String] = [:]
        for services in topology.ports.served.values {
            for path in services.flatMap(\.ports) {
                if case .exterior(agent.host, let interface)? = topology.ports[path]?.attachment {
                    local[path] = interface
                }
            }
        }
        for path in topology.ports.shared {
            if case .exterior(agent.host, let interface)? = topology.ports[path]?.attachment {
                local[path] = interface
            }
        }
        watched.withLock { watched in
            noteWorkloads(topology, except: local, &watched.workloads)
            watched.reports.keep { path in
                if local[path] != nil { return true }
                guard case .exterior(let host, _)? = topology.ports[path]?.attachment else { return false }
                return !agent.canReach(host: host)
            }
            if local.isEmpty {
                replica.alarms.clear(.services)
                return
            }
            let links = DroppedErrors.attempt("can't check service chain ports") { try LinkCache.links() }
            guard let links else { return }
            let flags = Dictionary(links.map { ($0.name, $0.flags) }, uniquingKeysWith: { a, _ in a })
            var trouble: String?
            for (path, interface) in local.sorted(by: { $0.key < $1.key }) {
                var problem = PortHealthService.problem(interface, flags[interface])
                if problem == nil, topology.ports.shared.contains(path) { problem = agent.problem(of: path) }
                if problem == nil, standsBy(path, topology) {
                    note(path, isUp: false, &watched.reports)
                    watched.readiness.noteFailure(of: path)
                    continue
                }
                if problem == nil, !isReady(path, &watched.readiness) { continue }
                note(path, isUp: problem == nil, &watched.reports)
                if problem != nil { watched.readiness.noteFailure(of: path) }
                if let problem, trouble == nil { trouble = "no traffic passes through \(path): \(problem)" }
            }
            replica.alarms.set(
                .services, trouble.map { Alarm(.services, $0, remedy: "check that interface and its cable") })
            noteLost(topology, &watched.reports)
        }
    }

    /// Whether this host is drained, and another port can carry the segment.
    private func standsBy(_ path: PortPath, _ topology: Topology) -> Bool {
        guard topology.isDrained(agent.host), topology.ports.shared.contains(path) else { return false }
        return agent.carryingPorts()[path].map { topology.hasSuccessor(among: $0, for: agent.host) }
            ?? agent.isCarried(segmentOf: path)
    }

    /// Reports the workloads of tenants that publish ports or have pools. A stopped workload is no trouble in itself.
    private func noteWorkloads(_ topology: Topology, except others: [PortPath: String], _ reports: inout HealthReports)
    {
        let tenants = Set(
            topology.routers.values.filter {
                !$0.translation.virtual.isEmpty || !$0.publications.isEmpty || topology.vips.count(of: $0.path) > 0
            }.map(\.path.tenant))
        reports.keep { topology.ports[$0]?.host == agent.host }
        guard !tenants.isEmpty,
            let links = DroppedErrors.attempt("pools may use members that are down", { try LinkCache.links() })
        else { return }
        let running = Set(links.filter { $0.flags & Self.running == Self.running }.map(\.name))
        for (interface, paths) in topology.ports.bound(to: agent.host) {
            for path in paths
            where tenants.contains(path.device.tenant) && others[path] == nil
                && topology.ports[path]?.isOfWorkload == true
            {
                note(path, isUp: running.contains(interface), &reports, isLogged: false)
            }
        }
    }

    /// Reports segment ports of unreachable hosts as down, if a port here carries in their place. Such a host reports its ports as up
    /// when it is back and they are ready.
    private func noteLost(_ topology: Topology, _ reports: inout HealthReports) {
        // An isolated host can't judge the others.
        guard replica.agreement.leader != nil, agent.tunnels().contains(where: { $0.state == .up })
        else {
            return
        }
        // A port whose claims arrive isn't lost: its host may serve others than this one.
        let lost = segments.lost
        for path in agent.carryingPorts().keys {
            for other in topology.members(ofSegmentAt: path) where lost.contains(other.path) {
                guard case .exterior(let host, _) = other.attachment, host != agent.host,
                    !agent.canReach(host: host)
                else { continue }
                note(other.path, isUp: false, &reports)
            }
        }
    }

    /// Whether a port whose interface works may be reported as up, see ``SegmentReadiness``.
    private func isReady(_ path: PortPath, _ readiness: inout SegmentReadiness) -> Bool {
        let isDown =
            agent.topology.ports.shared.contains(path)
            && agent.state.health(of: Wire.Tag.serviceMember, pool: .port(path))?.isUp == false
        return readiness.isReady(
            path, isDown: isDown, isCarried: agent.isCarried(segmentOf: path), now: monotonicNanoseconds())
    }

    private static func problem(_ interface: String, _ flags: UInt32?) -> String? {
        guard let flags else { return "interface \(interface) does not exist" }
        if flags & 1 == 0 { return "interface \(interface) is down" }
        return flags & running == running ? nil : "interface \(interface) has no carrier"
    }

    private func note(_ path: PortPath, isUp: Bool, _ reports: inout HealthReports, isLogged: Bool = true) {
        let port = Wire.Tag.port(path)
        let known = agent.state.health(of: Wire.Tag.serviceMember, pool: port)
        let now = monotonicNanoseconds()
        guard let reason = reports.take(path, isUp: isUp, wasUp: known?.isUp, now: now) else { return }
        let isNews = reason == .change
        var entries = NewLogEntries()
        let since = isNews ? wallMilliseconds() : known?.since ?? wallMilliseconds()
        let health = MemberHealth(isUp: isUp, isUp ? .answered : .down, since: since)
        _ = agent.state.note(
            health, of: Wire.Tag.serviceMember, pool: port, now: now, newEntries: &entries)
        // Send a change to all peers at once, so that they update their flows before more packets are lost.
        flowState.replicate(entries, isUrgent: isNews, now: now)
        guard isNews else { return }
        agent.stateChanged([.service(at: port)])
        guard isLogged else { return }
        let what = agent.topology.ports.shared.contains(path) ? "L2 gateway" : "service"
        Log.health.log(
            level: isUp ? .info : .warning, "\(what) port is \(isUp ? "up" : "down")", metadata: path.logFields())
    }
}

extension Topology {
    /// Whether one of some ports is on another host that isn't drained.
    func hasSuccessor(among paths: Set<PortPath>, for host: String) -> Bool {
        paths.contains { ports[$0]?.host != host && !isDrained(ports[$0]?.host) }
    }
}
