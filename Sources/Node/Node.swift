import API
import Agent
import Consensus
import Datapath
// SPDX-License-Identifier: Apache-2.0
import Founding
import Gateway
import Linux
import NIOCore
import Names
import Netlink
import Store
import Synchronization
import TLS
import Topology
import Wire

/// Options of a node.
package struct NodeConfiguration: Sendable {
    /// Choice of the datapath engine.
    package enum DatapathChoice: String, Sendable, CaseIterable {
        /// The kernel's engine if it is available, otherwise the userspace engine.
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

    package init(directory: NodeDirectory, socket: String) {
        self.directory = directory
        self.socket = socket
    }
}

/// One node: a replica of the cluster's state, the agent that forwards accordingly, and the API.
package final class Node: Sendable {
    let configuration: NodeConfiguration
    let identity: NodeDirectory.Identity
    let agent: Agent
    let follower: Follower
    let certificates: Certificates
    // Services that need the node: `init` creates them last. They are never `nil` afterwards.
    private let leaser: Late<PortLeaser>
    private let stateService: Late<StateService>
    private let monitorService: Late<MonitorService>
    private let serviceWatch: Late<ServiceWatch>
    private let vxlanService: Late<VXLANService>
    private let hostWatch: Late<HostWatch>
    let machineService: Late<MachineService>
    func carriesNoMore(_ path: PortPath) { vxlanService.value?.carriesNoMore(path) }
    /// Status of EVPN on this host; `nil` if it isn't used. Queries the daemon, which may block.
    func evpn() -> DaemonStatus? { vxlanService.value?.evpn() }
    let gatewayService: Late<GatewayService>
    let flowExporter: Late<FlowExporter>
    private let names: NameForwarder
    /// Announces the host's own addresses and learns routes to other hosts; `nil` if not configured.
    let underlay: UnderlayDaemon?
    var flowState: StateService {
        // `init` sets it or throws.
        guard let service = stateService.value else { preconditionFailure("a node has flow state from its beginning") }
        return service
    }
    package let replica: Replica
    let started = monotonicNanoseconds()
    let say: @Sendable (String) -> Void
    private let server = Mutex<APIServer?>(nil)
    private let tasks = Mutex<[Task<Void, Never>]>([])

    package var name: String { identity.name }

    /// Opens the files and the datapath.
    ///
    /// - Parameter say: receives lines for the log.
    package init(_ configuration: NodeConfiguration, say: @escaping @Sendable (String) -> Void) throws {
        self.configuration = configuration
        self.say = say
        identity = try configuration.directory.identity()
        if let unfinished = configuration.directory.unfinished {
            throw NodeError(
                "\(configuration.directory.path): can't start, because an operation was interrupted (\(unfinished))",
                "run selvage cluster recover here again, and let it finish")
        }
        certificates = try Certificates(
            configuration.directory, identity, lifetime: configuration.certificateLifetime)
        replica = try Replica(
            try Node.replicaConfiguration(configuration, identity, certificates), log: say)
        // The replica has locked the directory, so no other node uses these files. Routing starts before other sockets are opened,
        // because it may add the address that they use.
        let files = configuration.directory.underlay
        if let plan = configuration.underlay {
            Node.compare(plan, identity, say)
            underlay = try UnderlayDaemon(plan, directory: files, say: say)
        } else {
            underlay = nil
            UnderlayDaemon.end(directory: files, say: say)
        }
        let leaser = Late<PortLeaser>()
        self.leaser = leaser
        let states = Late<StateService>()
        stateService = states
        monitorService = Late<MonitorService>()
        serviceWatch = Late<ServiceWatch>()
        vxlanService = Late<VXLANService>()
        hostWatch = Late<HostWatch>()
        let machines = Late<MachineService>()
        machineService = machines
        gatewayService = Late<GatewayService>()
        flowExporter = Late<FlowExporter>()
        let rules = RuleLogger(identity.name, try SerialThread("sel-rules"), say)
        let forwarder = Late<NameForwarder>()
        let agent = try Agent(
            host: identity.name, datapath: try Node.openDatapath(configuration, say), logRule: { rules.write($0) },
            forwardQuestion: { forwarder.value?.ask($0) }, onPortsWanted: { leaser.value?.notice() },
            onMachines: { machines.value?.notice() },
            onDetours: { states.value?.followDetours() }, say: say)
        self.agent = agent
        names = NameForwarder(deliver: { [agent] in agent.deliver($0, to: $1) })
        forwarder.value = names
        follower = try Follower(agent)
        leaser.value = PortLeaser(self)
        stateService.value = try StateService(self, identity, configuration.directory, agent)
        monitorService.value = try MonitorService(self)
        serviceWatch.value = ServiceWatch(self)
        vxlanService.value = try VXLANService(self)
        gatewayService.value = try GatewayService(self)
        flowExporter.value = FlowExporter(self)
        machines.value = MachineService(self)
        hostWatch.value = try HostWatch(self)
    }

    /// Notifies the services that interfaces of this host changed.
    func linksChanged() {
        serviceWatch.value?.look()
        gatewayService.value?.look()
        vxlanService.value?.follow()
        machineService.value?.look()
    }

    /// Warns if the underlay doesn't announce the host's tunnel address.
    private static func compare(_ plan: UnderlayPlan, _ identity: NodeDirectory.Identity, _ say: (String) -> Void) {
        guard let text = identity.tunnelAddress, let address = IPAddress(text), !plan.loopbacks.contains(address) else {
            return
        }
        say(
            "underlay: the file doesn't list the host's tunnel address \(address), so it isn't announced to routers"
        )
    }

    /// Wildcard address to listen on: `::`, which includes IPv4, for an IPv6 address, otherwise `0.0.0.0`.
    private static func listening(for host: String) -> String { IPAddress(host)?.family == .ipv6 ? "::" : "0.0.0.0" }

    private static func replicaConfiguration(
        _ configuration: NodeConfiguration, _ identity: NodeDirectory.Identity, _ certificates: Certificates
    ) throws -> Replica.Configuration {
        guard let address = splitAddress(identity.peerAddress) else {
            throw NodeError("\(identity.peerAddress): not an address with a port", "correct node.json")
        }
        var result = Replica.Configuration(
            directory: configuration.directory.path, identity: identity.peer,
            listen: (listening(for: address.host), address.port),
            address: identity.peerAddress, program: Founding.version, credentials: try certificates.peerCredentials())
        for (text, peer) in identity.peers {
            if let id = UInt64(text, radix: 16), let address = splitAddress(peer) {
                result.peers[NodeID(id)] = address
            }
        }
        if identity.isFounder { result.bootstrap = try bootstrap(configuration.directory, identity, certificates) }
        return result
    }

    /// Operations of the first log entry of a new cluster.
    private static func bootstrap(
        _ directory: NodeDirectory, _ identity: NodeDirectory.Identity, _ certificates: Certificates
    ) throws -> [Transaction.Operation] {
        var operations: [Transaction.Operation] = [
            .setCluster(ClusterRecord(id: identity.cluster, name: identity.clusterName)),
            .put(.zone(TunnelZone(name: "default", encapsulation: .ofNewClusters))),
            .put(.host(Topology().host(identity.name, at: identity.tunnelAddress))),
        ]
        var node = NodeRecord(
            id: identity.id, name: identity.name, role: .voter, peerAddress: identity.peerAddress,
            apiAddress: identity.apiAddress, version: Founding.version, joined: wallSeconds())
        node.certificate = certificates.record
        operations.append(.putNode(node))
        for certificate in try directory.authorities() {
            operations.append(
                .putAuthority(
                    AuthorityRecord(
                        fingerprint: hexadecimal(certificate.fingerprint), certificate: try certificate.pem(),
                        state: .active, notAfter: certificate.notAfter)))
        }
        operations.append(.setFormat(Transaction.format))
        return operations
    }

    /// Opens the configured engine. Before the userspace engine, removes what the kernel's left: it would go on forwarding.
    private static func openDatapath(_ configuration: NodeConfiguration, _ say: (String) -> Void) throws -> any Datapath
    {
        if configuration.datapath != .userspace {
            do {
                return try KernelDatapath(name: Node.datapathName)
            } catch let error as SystemError {
                if configuration.datapath == .kernel { throw error }
                say("using the userspace datapath: \(error)")
            }
        }
        do {
            if try KernelDatapath.removeRemains(of: Node.datapathName) {
                say("removed the kernel datapath that an earlier run left")
            }
        } catch { say("the kernel datapath of an earlier run can't be removed, and may still forward: \(error)") }
        return try UserspaceDatapath(threads: configuration.threads, joinsSegments: configuration.joinsSegments)
    }

    /// Name of the kernel datapath and its internal interface.
    package static let datapathName = "selvage"

    /// Starts the node. Returns when it forwards and serves the API.
    package func start() async throws {
        // Start forwarding first: it needs no other node, and begins with the state that the last run stored.
        let (leaser, monitors, gateway) = (leaser.value, monitorService.value, gatewayService.value)
        let (vxlan, machines) = (vxlanService.value, machineService.value)
        agent.applySettings(of: replica.state.topology)
        leaser?.follow(replica.state)
        try flowState.load(configuration.directory)
        try agent.start()
        follower.begin(replica.state)
        try hostWatch.value?.start()
        replica.observe { [self] applied in
            // No entries: a snapshot replaced the whole state.
            if applied.isEmpty || applied.contains(where: { !$0.objects.isEmpty }) {
                follower.follow { [self] in replica.state }
                monitors?.follow()
                gateway?.follow()
                vxlan?.follow()
            }
            if applied.isEmpty || applied.contains(where: \.changesLeases) { leaser?.follow(replica.state) }
            if applied.isEmpty || applied.contains(where: \.changesCluster) { flowState.followSoon() }
        }
        replica.onStart { [self] in flowState.followSoon() }
        try await replica.answer { [self] node, method, bytes in try await answer(node, method, bytes) }
        try await replica.start()
        try flowState.start()
        monitors?.follow()
        gateway?.follow()
        vxlan?.follow()
        let server = APIServer(self, tls: try certificates.apiContext())
        guard let address = splitAddress(identity.apiAddress) else {
            throw NodeError("\(identity.apiAddress): not an address with a port", "correct node.json")
        }
        try await server.start(
            socket: configuration.socket, host: Node.listening(for: address.host), port: address.port)
        self.server.withLock { $0 = server }
        let housekeeping = Housekeeping(self)
        tasks.withLock { tasks in
            tasks.append(Task { await housekeeping.run() })
            tasks.append(Task { [flowState] in await flowState.run() })
            if let monitors { tasks.append(Task { await monitors.run() }) }
            if let gateway { tasks.append(Task { await gateway.run() }) }
            if let exporter = flowExporter.value { tasks.append(Task { await exporter.run() }) }
            if let watch = serviceWatch.value { tasks.append(Task { await watch.run() }) }
            if let machines {
                tasks.append(Task { await machines.run() })
                tasks.append(Task { await machines.watch() })
            }
            let segments = SegmentWatch(self)
            tasks.append(Task { await segments.run() })
            if let leaser {
                tasks.append(Task { await leaser.run() })
                tasks.append(Task { await leaser.returnIdle() })
            }
        }
    }

    /// Stops the node. A kernel datapath keeps forwarding.
    package func stop() async {
        let tasks = self.tasks.withLock { $0 }
        for task in tasks { task.cancel() }
        flowState.endComparing()
        // First make routers outside and other hosts stop sending to this host.
        gatewayService.value?.stop()
        serviceWatch.value?.retire()
        // Announce the stop to the other hosts through the tunnels (BFD). That takes a while, so the rest stops meanwhile.
        agent.retire()
        let server = self.server.withLock { $0 }
        await server?.stop()
        await replica.retire()
        for task in tasks { _ = await task.value }
        await replica.stop()
        gatewayService.value?.end()
        vxlanService.value?.finish()
        monitorService.value?.stop()
        names.stop()
        flowState.stop()
        hostWatch.value?.stop()
        agent.stop()
        underlay?.close()
    }

    /// Uses the current certificates for new connections.
    func useCertificates() throws {
        replica.use(try certificates.peerCredentials())
        let context = try certificates.apiContext()
        server.withLock { $0?.use(context) }
    }
}
