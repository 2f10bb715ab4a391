// SPDX-License-Identifier: Apache-2.0
import Agent
import Synchronization
import Topology

/// A part of a node with one job. Its initializer takes the ``NodeContext`` and the other services that it needs.
///
/// ``Node`` calls the methods from ``restore()`` to ``stop()`` in the order in which they stand here, each on all services before the
/// next. By default they do nothing.
protocol NodeService: Sendable {
    /// Gives the agent what it needs for its first packet.
    func restore() throws
    /// The agent runs, with the state that the last run stored.
    func start() throws
    /// The replica runs: other nodes can be asked.
    func connect() throws
    /// Works in a task of its own, which is cancelled when the node begins to stop.
    func run() async
    /// Makes others stop sending traffic to this host, which still forwards and reaches the cluster.
    func withdraw()
    /// Releases threads and processes. The API, the replica and all ``run()`` have ended.
    func stop()

    /// Called on the thread where the event happened, at any time. Only ``NodeEvent/linksChanged`` allows it to block.
    func handle(_ event: NodeEvent)
}

extension NodeService {
    func restore() {}
    func start() {}
    func connect() {}
    func run() async {}
    func withdraw() {}
    func stop() {}
    func handle(_ event: NodeEvent) {}
}

/// News for the services of a node.
enum NodeEvent: Sendable {
    /// The replica has a new topology. The agent may not use it yet.
    case topologyChanged
    /// The agent has applied other hosts or zones.
    case tunnelsChanged
    /// A capture has begun or ended on this host.
    case capturesChanged
    /// Leases of port blocks changed.
    case leasesChanged
    /// Nodes or secrets of the cluster changed, or a node restarted.
    case clusterChanged
    /// Interfaces of this host changed.
    case linksChanged
    /// Some addresses of another host failed or recovered.
    case detoursChanged
    /// The node's ``PeerView`` changed.
    case peerViewChanged
    /// This host stands in for the monitor ports of other hosts: the lost host by router.
    case standingIn([DevicePath: String])
    /// The agent demands blocks of ports for source translation.
    case portsWanted
    /// A packet thread noted the MAC of a machine, or its arrival.
    case machineSeen
    /// A machine asked for a name or for metadata that another server has.
    case asked(ForwardedQuestion)
    /// A port of this host stopped carrying the traffic of its segment.
    case stoppedCarrying(PortPath)
}

/// Passes events to services, so that the source of an event needn't know them, and can be made before them.
final class NodeEvents: Sendable {
    private let subscribers = Mutex<[any NodeService]>([])

    func subscribe(_ services: [any NodeService]) { subscribers.withLock { $0 += services } }

    func post(_ event: NodeEvent) { for service in subscribers.withLock({ $0 }) { service.handle(event) } }
}
