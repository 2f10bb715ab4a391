// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Answers
import Datapath
import Docker
import Encryption
import Founding
import Gateway
import HostSide
import HostStack
import Names
import Netlink
import OpenStack
import Runtimes
import Store
import Synchronization
import Topology

/// Options of a node.
package struct NodeConfiguration: Sendable {
    /// Choice of the datapath engine.
    package enum DatapathChoice: String, Sendable, CaseIterable {
        /// The kernel's engine if it is available and can encrypt what it has to, otherwise the userspace engine.
        case auto
        /// The kernel's engine. The node doesn't start without it.
        case kernel
        case userspace
    }

    package var directory: NodeDirectory
    /// Path of the Unix socket that serves the API to local tools.
    package var socket: String
    package var datapath = DatapathChoice.auto
    /// Packet threads of the userspace engine.
    package var threads = 1
    /// Whether the userspace engine leaves it to the kernel or the card to split large segments (`UDP_SEGMENT`).
    package var joinsSegments = true
    /// Routing of the host's own addresses; `nil` if the node doesn't run a routing daemon for them.
    package var underlay: UnderlayPlan?
    /// Lifetime of the certificates that this node signs, seconds.
    package var certificateLifetime = Founding.certificateLifetime
    /// Age at which the keys of tunnels change, nanoseconds.
    package var tunnelKeyLifetime = KeyExchange.standardLifetime
    /// The refusal that made the node start again, if it did.
    package var outdatedStart: OutdatedStart?

    /// Directory for the files of uplinks' routing daemons. They needn't outlive a boot, and must not depend on the data disk.
    var uplinkFiles: String { socket + ".uplinks" }
    /// Directory for the files of the host's routing daemon, if the data disk takes none.
    var spareUnderlayFiles: String { socket + ".underlay" }
    /// Notes the host's settings that the node has turned on since the boot.
    var switchesFile: String { socket + ".switches" }

    package init(directory: NodeDirectory, socket: String) {
        self.directory = directory
        self.socket = socket
    }
}

/// One node: a replica of the cluster's state, the agent that forwards accordingly, and the API.
package final class Node: Sendable {
    private let context: NodeContext
    /// In the order in which they start and get events. They withdraw and stop in reverse order.
    private let services: [any NodeService]
    private let responder: NodeResponder
    private let server: APIServer
    private let tasks = Mutex<[Task<Void, Never>]>([])

    package var name: String { context.name }

    /// Opens the files and the datapath.
    ///
    /// - Parameter say: receives lines for the log.
    package init(_ configuration: NodeConfiguration, say: @escaping @Sendable (String) -> Void) throws {
        context = try NodeContext(configuration, say: say)
        let follower = try Follower(context)
        let flowState = try StateService(context)
        let names = NameForwarder { [agent = context.agent] in agent.deliver($0, to: $1) }
        let vxlan = try VXLANService(context)
        let peers = PeerWatch(context)
        let gateway = try GatewayService(context, flowState, vxlan, peers)
        let machines = MachineService(context, follower)
        let exporter = FlowExporter(context)
        let host = try HostService(context)
        let keys = KeyService(context)
        let encryption = EncryptionSwitch(context, follower, keys)
        let reports = NodeReports(
            context: context, follower: follower, flowState: flowState, gateway: gateway, machines: machines,
            exporter: exporter, host: host, keys: keys, threads: try ReportThreads())
        let segments = SegmentWatch(context, flowState)
        let boundary = try BoundaryService(context)
        responder = NodeResponder(
            context: context, follower: follower, host: host, boundary: boundary, flowState: flowState,
            gateway: gateway, keys: keys, encryption: encryption, reports: reports,
            examiner: NodeExaminer(context, keys), openStack: OpenStackService(context))
        server = APIServer(
            responder, foreign: [DockerAPI(responder), NeutronAPI(responder), KeystoneAPI(context.replica)],
            tls: try context.certificates.apiContext(context.replica.timeOfDay))
        services = [
            follower, keys, encryption, try HostWatch(context), boundary, PortLeaser(context), flowState, names,
            peers, try MonitorService(context, flowState, peers), MonitorPortService(context, flowState, peers),
            ServiceWatch(context, flowState, segments), segments, vxlan,
            PathWatch(context, flowState, keys),
            gateway, machines, ArrivalService(context), CollectorService(context), host, exporter,
            try Housekeeping(context, flowState, server), RemovalWatch(context),
            CaptureService(context: context), TrialService(context, responder), ExpectationWatch(context, reports),
            AddressService(context), AddressWatch(context), responder.openStack,
        ]
        context.events.subscribe(services)
    }

    /// Calls `body` if the node has to be stopped and started again, with ``NodeConfiguration/outdatedStart``.
    package func onOutdatedStart(_ body: @escaping @Sendable (OutdatedStart) -> Void) {
        context.replica.onOutdatedStart(body)
    }

    /// Starts the node. Returns when it forwards and serves the API.
    package func start() async throws {
        // Start forwarding first: it needs no other node, and begins with the state that the last run stored.
        for service in services { try service.restore() }
        try context.agent.start()
        for service in services { try service.start() }
        try await context.replica.answer { [responder] in try await responder.answer($0, $1, $2) }
        try await context.replica.start()
        for service in services { try service.connect() }
        let (host, port) = try listeningAddress(for: context.identity.apiAddress)
        try await server.start(socket: context.configuration.socket, host: host, port: port)
        tasks.withLock { $0 = services.map { service in Task { await service.run() } } }
    }

    /// Removes all that a stopped node leaves running: either datapath, the host's routing daemon, its links and rules, and containers' interfaces.
    /// All other interfaces are the host's again.
    package static func dismantle(_ directory: NodeDirectory, socket: String) throws {
        StandIn(of: directory) { print($0) }.hold()?.release()
        let links = try RouteNetlink().links()
        for link in links { Veth(named: link.name)?.remove() }
        let configuration = NodeConfiguration(directory: directory, socket: socket)
        var reconciler = HostReconciler(prefixes: HostWishes.prefixes, file: configuration.switchesFile)
        if let failure = try reconciler.apply(HostNetwork(), to: reconciler.survey()).failure { print(failure) }
        // The guards of the userspace engine, if it has left any.
        _ = try? HostTool().run(["nft", "delete table netdev selvage"])
        for files in [directory.underlay, configuration.spareUnderlayFiles] {
            UnderlayDaemon.end(directory: files) { print($0) }
        }
        _ = try KernelDatapath.removeRemains(of: KernelDatapath.standardName)
        var boundary = try HostBoundary(file: directory.interfacesFile)
        boundary.releaseAll()
    }

    /// Stops the node. Its flows go on forwarding.
    package func stop() async {
        let tasks = self.tasks.withLock { $0 }
        for task in tasks { task.cancel() }
        for service in services.reversed() { service.withdraw() }
        // Announce the stop to the other hosts through the tunnels (BFD). That takes a while, so the rest stops meanwhile.
        context.agent.retire()
        await server.stop()
        await responder.reports.threads.close()
        await context.replica.retire()
        for task in tasks { await task.value }
        await context.replica.close()
        context.agent.stopCollecting()
        for service in services.reversed() { service.stop() }
        context.agent.stop()
        context.underlay?.close()
    }
}

extension NameForwarder: NodeService {
    func handle(_ event: NodeEvent) { if case .asked(.name(let question)) = event { ask(question) } }
}
