// SPDX-License-Identifier: Apache-2.0
import Controllers
import Store

/// A feature of a node. It takes only the dependencies that it uses.
///
/// ``Node`` calls the methods from ``restore()`` to ``stop()`` in this order, each on all services before the next. By default
/// they do nothing.
protocol NodeService: Sendable {
    /// Background work. It runs from after ``connect()`` until before ``withdraw()``. Only ``TopologyApplier``
    /// keeps running until the replica has retired.
    var controllers: [Controller] { get }

    /// Gives the agent what it needs for its first packet.
    func restore() throws
    /// The agent runs, with the state that the last run stored.
    func start() throws
    /// Adds handlers for ``PeerCalls``.
    func register(in router: inout PeerRouter)
    /// The replica runs, so other nodes can be called.
    func connect() throws
    /// The node is about to stop, but its controllers still run.
    func handOver() async
    /// Makes others stop sending traffic to this host, which still forwards and reaches the cluster.
    func withdraw()
    /// Releases threads and processes. The API and the replica have stopped.
    func stop()
}

extension NodeService {
    var controllers: [Controller] { [] }
    func restore() {}
    func start() {}
    func register(in router: inout PeerRouter) {}
    func connect() {}
    func handOver() async {}
    func withdraw() {}
    func stop() {}
}

/// Events that concern more than one service.
extension Trigger {
    /// The replica has a new topology. The agent may not use it yet.
    static let topologyChanged = Trigger("topology")
    /// The agent has applied other hosts or zones.
    static let tunnelsChanged = Trigger("tunnels")
    /// What this host adds to the topology changed: captures, leases, or monitor ports of unreachable hosts.
    static let localTopologyChanged = Trigger("local topology")
    /// The members that pools have on this host changed.
    static let membersChanged = Trigger("pool members")
    /// The agent has applied other published VIP objects.
    static let publishedVIPsChanged = Trigger("published VIPs")
    /// Nodes or secrets of the cluster changed, or a node restarted.
    static let clusterChanged = Trigger("cluster")
    /// The cluster's flow state keys changed.
    static let stateKeysChanged = Trigger("state keys")
    /// Interfaces of this host changed.
    static let linksChanged = Trigger("links")
    /// Another program changed this host's nftables rules.
    static let rulesChanged = Trigger("nftables")
    /// Another host, or some of its addresses, failed or recovered.
    static let reachChanged = Trigger("reach")
    static let peerViewChanged = Trigger("peer view")
    /// The agent needs more SNAT ports.
    static let portsWanted = Trigger("ports")
    /// A packet thread saw a workload's new MAC, or its first frame after a migration.
    static let workloadSeen = Trigger("workload")
}

extension Pass {
    /// Polls the cluster every 2 s, and faster at first, because a node has most to do after its start.
    mutating func pollCluster() { period = number < 4 ? .milliseconds(300) : .seconds(2) }
}
