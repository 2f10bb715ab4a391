// SPDX-License-Identifier: Apache-2.0
import Fields
import Reachability
import Topology
import Wire

/// The connections that captures have seen at some workloads.
///
/// A capture sees only one end of a connection, and only the pool member that it happened to get. So each connection is traced
/// through the present topology, and counts for every watched workload that it may start or end at.
struct ObservedTraffic: Sendable {
    typealias Uses = [TrafficProfile.Use: TrafficProfile.Evidence]

    var uses: [PortPath: Uses] = [:]
    /// The DNS names for which each workload has resolved its servers.
    var names: [PortPath: [IPAddress: Set<DomainPattern>]] = [:]
    var senders: [PortPath: Set<TrafficProfile.Sender>] = [:]
    /// The inbound uses whose clients came from other networks.
    private(set) var external: Set<TrafficProfile.Use> = []
    /// The connections as their clients opened them. Those to a bridge's own services, such as DNS, are missing.
    private(set) var attempts: [ConnectionAttempt] = []
    /// Uses beyond ``maxTraced``, or beyond the work that a replay may do.
    private(set) var untraced = 0

    private static let maxTraced = 4096
    private static let maxFurtherAddresses = 16

    init(uses: [PortPath: Uses] = [:]) { self.uses = uses }

    /// - Parameters:
    ///   - watched: the workloads that get a new group.
    ///   - workloads: the addresses of the tenant's workloads.
    mutating func trace(_ watched: Set<PortPath>, workloads: Set<IPAddress>, in topology: Topology, viewer: String?) {
        guard let tenant = watched.first?.device.tenant else { return }
        let samples = samples(workloads: workloads)
        let replay = Replay(topology, tenant: tenant, addresses: Set(samples.map(\.use.peer)), viewer: viewer)
        var known: Set<ConnectionAttempt> = []
        var explained: Set<Arrival> = []
        for (port, use, evidence) in samples {
            if replay.isExhausted {
                untraced += 1
                continue
            }
            var found: [ConnectionAttempt] = []
            if use.isInbound {
                found = replay.attempts(reaching: port, from: use.peer, ipProtocol: use.ipProtocol, port: use.port)
                if found.contains(where: { replay.isOutside($0.client) }) { external.insert(use) }
                // A watched client gets a rule for one of the possible destinations, and only if it has none yet.
                if let first = found.first, watched.contains(first.client) {
                    found = explained.contains(Arrival(at: port, use: use)) ? [] : [first]
                }
            } else if let source = replay.address(of: port, in: use.peer.family) {
                let resolved = names[port]?[use.peer]?.sorted().map(\.description) ?? []
                found = [
                    ConnectionAttempt(
                        from: port, source: source, destination: use.peer, ipProtocol: use.ipProtocol, port: use.port,
                        names: resolved)
                ]
            }
            for attempt in found where known.insert(attempt).inserted {
                let deliveries = replay.send(attempt).deliveries
                if deliveries.isEmpty { continue }
                attempts.append(attempt)
                if watched.contains(attempt.client) {
                    let sent = TrafficProfile.Use(
                        isInbound: false, ipProtocol: use.ipProtocol, port: attempt.port ?? use.port,
                        peer: attempt.destination)
                    note(sent, evidence, at: attempt.client)
                }
                for delivery in deliveries {
                    guard let server = delivery.server, watched.contains(server), let source = delivery.source else {
                        continue
                    }
                    let received = TrafficProfile.Use(
                        isInbound: true, ipProtocol: use.ipProtocol, port: delivery.port ?? use.port, peer: source)
                    note(received, evidence, at: server)
                    if external.contains(use) { external.insert(received) }
                    explained.insert(Arrival(at: server, use: received))
                }
            }
        }
    }

    /// Adds the pools' health checks, which a short capture may miss. A member that fails them gets no connections.
    ///
    /// - Parameter workloads: the tenant's workloads by their addresses.
    mutating func addHealthChecks(of watched: Set<PortPath>, workloads: [IPAddress: Port], in topology: Topology) {
        let resolved = topology.resolved(on: nil) { _ in [] }
        for router in resolved.routers.values where router.path.tenant == watched.first?.device.tenant {
            let own = resolved.ports(of: router.path).filter { !$0.isMonitor }.flatMap(\.addresses)
            for pool in resolved.monitored(by: router) {
                guard let monitor = pool.monitor else { continue }
                for member in pool.members {
                    guard let server = member.selected ?? workloads[member.address]?.path, watched.contains(server)
                    else { continue }
                    // Behind another router, the source depends on the route.
                    let connected = own.filter { $0.network.contains(member.address) }
                    for source in (connected.isEmpty ? own : connected).map(\.address)
                    where source.family == member.address.family {
                        for use in monitor.uses(of: member, from: source) { note(use, .answered, at: server) }
                    }
                }
            }
        }
    }

    /// The source addresses that a workload needs in `allowed`, because its first security group switches port security on.
    func furtherAddresses(of port: Port, in topology: Topology) throws(Problem) -> [IPAddress] {
        guard topology.security(of: port).isEmpty, let seen = senders[port.path] else { return [] }
        let macs = Set(seen.map(\.mac))
        let own = port.addresses.map(\.address)
        let further = Set(seen.map(\.address)).subtracting(own).filter {
            !own.isEmpty && !$0.isUnspecified && $0.v6?.isLinkLocal != true
        }
        let hasOneMAC = port.awaitsMAC ? macs.count <= 1 : macs.isSubset(of: [port.mac])
        guard hasOneMAC, further.count <= Self.maxFurtherAddresses else {
            throw Problem(
                port.key,
                "sends from \(hasOneMAC ? "many addresses" : "other MACs than its own"), which a security group would block",
                remedy: "first give it a group that allows all traffic, and list those sources in its allowed key")
        }
        return further.sorted()
    }

    private struct Arrival: Hashable {
        var at: PortPath
        var use: TrafficProfile.Use
    }

    private mutating func note(_ use: TrafficProfile.Use, _ evidence: TrafficProfile.Evidence, at port: PortPath) {
        uses[port, default: [:]].merge([use: evidence], uniquingKeysWith: min)
    }

    /// The successful uses, outbound ones first. A service with many peers is opened to everybody, so a few stand for the rest.
    private mutating func samples(workloads: Set<IPAddress>) -> [(
        port: PortPath, use: TrafficProfile.Use, evidence: TrafficProfile.Evidence
    )] {
        let all = uses.flatMap { port, own in
            own.filter { $0.value != .failed }.map { (port: port, use: $0.key, evidence: $0.value) }
        }
        .sorted { a, b in
            (a.use.isInbound ? 1 : 0, a.port, a.use.ipProtocol, a.use.port ?? 0, a.use.peer)
                < (b.use.isInbound ? 1 : 0, b.port, b.use.ipProtocol, b.use.port ?? 0, b.use.peer)
        }
        var peers: [Arrival: Int] = [:]
        let samples = all.filter { port, use, _ in
            if workloads.contains(use.peer) { return true }
            var service = Arrival(at: port, use: use)
            service.use.peer = Prefix.all(use.peer.family).address
            peers[service, default: 0] += 1
            return peers[service, default: 0] <= GroupSuggestion.maxPeers + 1
        }
        untraced = max(0, samples.count - Self.maxTraced)
        return Array(samples.prefix(Self.maxTraced))
    }
}

extension HealthMonitor {
    fileprivate func uses(of member: PoolMember, from source: IPAddress) -> [TrafficProfile.Use] {
        func use(_ ipProtocol: UInt8, _ port: UInt16?) -> TrafficProfile.Use {
            TrafficProfile.Use(isInbound: true, ipProtocol: ipProtocol, port: port, peer: source)
        }
        let echo = source.family == .ipv4 ? use(IPProtocol.icmp, 8) : use(IPProtocol.icmpv6, 128)
        return switch kind {
        case .tcp, .http, .https: [use(IPProtocol.tcp, port ?? member.port)]
        case .udp: [use(IPProtocol.udp, port ?? member.port), echo]
        case .ping: [echo]
        }
    }
}
