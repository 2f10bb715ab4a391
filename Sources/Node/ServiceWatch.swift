// SPDX-License-Identifier: Apache-2.0
import Agent
import Consensus
import Fabric
import FlowState
import FlowTables
import Gossip
import HashTreeCollections
import Linux
import Netlink
import Store
import Synchronization
import Topology
import Wire

/// Reports to all hosts whether the service ports and segment ports of this host work: their interfaces exist, are up and have a
/// carrier. The other hosts detect by themselves when a whole host fails.
final class ServiceWatch: Sendable {
    /// Weak, because the thread of ``HostWatch`` outlives the node.
    private weak let node: Node?
    private struct Watched {
        var reports = HealthReports()
        var readiness = SegmentReadiness()
    }
    private let watched = Mutex(Watched())
    private let hasRetired = Mutex(false)

    private static let interval = Duration.seconds(1)
    /// `IFF_UP` and `IFF_LOWER_UP`.
    private static let running: UInt32 = 1 | 1 << 16

    init(_ node: Node) { self.node = node }

    func run() async {
        while !Task.isCancelled {
            look()
            try? await Task.sleep(for: ServiceWatch.interval)
        }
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
    func retire() {
        guard let node else { return }
        hasRetired.withLock { $0 = true }
        let leaving = Self.leaving(node.agent.topology, host: node.agent.host, carrying: node.agent.carryingPorts())
        watched.withLock { watched in
            for path in leaving.sorted() { note(path, isUp: false, node, &watched.reports) }
        }
        node.agent.close(leaving)
    }

    /// Checks the interfaces of this host's service ports and segment ports, and reports what changed.
    func look() {
        guard let node, !hasRetired.withLock({ $0 }) else { return }
        let topology = node.agent.topology
        var local: [PortPath: String] = [:]
        for services in topology.ports.served.values {
            for path in services.flatMap(\.ports) {
                if case .exterior(node.agent.host, let interface)? = topology.ports[path]?.attachment {
                    local[path] = interface
                }
            }
        }
        for path in topology.ports.shared {
            if case .exterior(node.agent.host, let interface)? = topology.ports[path]?.attachment {
                local[path] = interface
            }
        }
        watched.withLock { watched in
            watched.reports.keep { path in
                if local[path] != nil { return true }
                guard case .exterior(let host, _)? = topology.ports[path]?.attachment else { return false }
                return !node.agent.canReach(host: host)
            }
            if local.isEmpty {
                node.replica.alarm("services", nil)
                return
            }
            guard let links = try? RouteNetlink().links() else { return }
            let flags = Dictionary(links.map { ($0.name, $0.flags) }, uniquingKeysWith: { a, _ in a })
            var trouble: String?
            for (path, interface) in local.sorted(by: { $0.key < $1.key }) {
                var problem = ServiceWatch.problem(interface, flags[interface])
                if problem == nil, topology.ports.shared.contains(path) { problem = node.agent.problem(of: path) }
                if problem == nil, !isReady(path, node, &watched.readiness) { continue }
                note(path, isUp: problem == nil, node, &watched.reports)
                if problem != nil { watched.readiness.noteFailure(of: path) }
                if let problem, trouble == nil { trouble = "nothing goes through \(path): \(problem)" }
            }
            node.replica.alarm("services", trouble)
            noteLost(topology, node, &watched.reports)
        }
    }

    /// Reports segment ports of unreachable hosts as down, if a port here carries in their place. Such a host reports its ports as up
    /// when it is back and they are ready.
    private func noteLost(_ topology: Topology, _ node: Node, _ reports: inout HealthReports) {
        // An isolated host can't judge the others.
        guard node.replica.agreement.leader != nil, node.agent.tunnels().contains(where: { $0.state == .up }) else {
            return
        }
        for path in node.agent.carryingPorts().keys {
            for other in topology.members(ofSegmentAt: path) {
                guard case .exterior(let host, _) = other.attachment, host != node.agent.host,
                    !node.agent.canReach(host: host)
                else { continue }
                note(other.path, isUp: false, node, &reports)
            }
        }
    }

    /// Whether a port whose interface works may be reported as up, see ``SegmentReadiness``.
    private func isReady(_ path: PortPath, _ node: Node, _ readiness: inout SegmentReadiness) -> Bool {
        let isDown =
            node.agent.topology.ports.shared.contains(path)
            && node.agent.state.health(of: Wire.Tag.serviceMember, pool: .port(path))?.isUp == false
        return readiness.isReady(
            path, isDown: isDown, isCarried: node.agent.isCarried(segmentOf: path), now: monotonicNanoseconds())
    }

    private static func problem(_ interface: String, _ flags: UInt32?) -> String? {
        guard let flags else { return "interface \(interface) does not exist" }
        if flags & 1 == 0 { return "interface \(interface) is down" }
        return flags & running == running ? nil : "interface \(interface) has no carrier"
    }

    private func note(_ path: PortPath, isUp: Bool, _ node: Node, _ reports: inout HealthReports) {
        let port = Wire.Tag.port(path)
        let known = node.agent.state.health(of: Wire.Tag.serviceMember, pool: port)
        let now = monotonicNanoseconds()
        guard let reason = reports.take(path, isUp: isUp, wasUp: known?.isUp, now: now) else { return }
        let isNews = reason == .change
        var entries = NewLogEntries()
        let since = isNews ? wallMilliseconds() : known?.since ?? wallMilliseconds()
        let health = MemberHealth(isUp: isUp, isUp ? .answered : .down, since: since)
        _ = node.agent.state.note(
            health, of: Wire.Tag.serviceMember, pool: port, now: now, newEntries: &entries)
        // Send a change to all peers at once, so that they update their flows before more packets are lost.
        node.flowState.replication.replicate(entries, first: isNews ? node.flowState.peers : [], now: now)
        guard isNews else { return }
        node.agent.stateChanged([.service(at: port)])
        let what = node.agent.topology.ports.shared.contains(path) ? "network outside" : "service"
        node.say("the \(what) at \(path) is \(isUp ? "up" : "down")")
    }
}
