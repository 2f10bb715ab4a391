// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Answers
import Controllers
import Datapath
import Docker
import Encryption
import Endpoints
import Fabric
import FlowState
import FlowTables
import Founding
import Gateway
import Glibc
import HostSide
import HostStack
import KubernetesLifecycle
import Linux
import Log
import Names
import Netlink
import OpenStack
import Runtimes
import Simulation
import Store
import Topology
import Wire

/// One node: a replica of the cluster's state, the agent that forwards accordingly, and the API.
package final class Node: Sendable {
    private let context: NodeContext
    /// In the order in which they start. They withdraw and stop in reverse order.
    private let services: [any NodeService]
    private let reportThreads: ReportThreads
    private let server: APIServer

    /// A controller may be stuck in a system call, such as a read from a hung mount.
    private static let controllerStopSeconds: Int64 = 5

    package var name: String { context.identity.name }

    /// Opens the files and the datapath.
    package init(_ configuration: NodeConfiguration) throws {
        let context = try NodeContext(configuration)
        self.context = context
        let (identity, replica, agent, runtime) = (context.identity, context.replica, context.agent, context.runtime)
        let (name, alarms, hostThread, rpc) = (identity.name, replica.alarms, context.hostThread, PeerClient(replica))
        let (directory, identityFile, certificates) = (
            configuration.directory, context.identityFile, context.certificates
        )
        let shortages = agent.state.shortages
        let dns = NameForwarder(
            onFull: { shortages.note(Shortage(.dnsQueries, of: $0.client.tenant)) },
            deliver: { agent.deliver($0, to: $1) })
        let metadata = MetadataRelay(replica) { shortages.note(Shortage(.metadataRequests, of: .port($0))) }
        context.onForward.set { request in
            switch request {
            case .name(let query): dns.ask(query)
            case .page(let page, let port): Task { agent.deliver(await metadata.answer(page, of: port), to: page) }
            }
        }

        let applier = try TopologyApplier(
            replica: replica, agent: agent, identityFile: identityFile, runtime: runtime,
            takeOverPorts: context.takeOverPorts)
        let flowState = try FlowStateService(
            replica: replica, agent: agent, rpc: rpc, runtime: runtime, directory: directory, identity: identity)
        let stateKeys = FlowStateKeyController(
            replica: replica, rpc: rpc, keys: flowState.keys, fileThread: context.fileThread,
            useSecrets: flowState.useSecrets)
        let keys = TunnelKeyService(
            replica: replica, agent: agent, datapath: context.datapath, rpc: rpc, runtime: runtime,
            hostThread: hostThread, peerAddress: identity.peerAddress, keyLifetime: configuration.tunnelKeyLifetime)
        let encryption = EncryptionService(
            replica: replica, agent: agent, datapath: context.datapath, rpc: rpc, identityFile: identityFile,
            hostThread: hostThread, applier: applier, keys: keys)

        let peers = PeerMonitor(replica: replica, agent: agent, rpc: rpc, runtime: runtime)
        let vxlan = try VXLANService(name: name, replica: replica, files: configuration.uplinkFiles)
        let gateway = try GatewayService(
            replica: replica, agent: agent, runtime: runtime, hostThread: hostThread, flowState: flowState,
            vxlan: vxlan, peers: peers, underlay: context.underlay, files: configuration.uplinkFiles)
        let claims = SegmentClaims(agent: agent, alarms: alarms, flowState: flowState, cluster: identity.cluster)
        let segments = SegmentService(agent: agent, alarms: alarms, onStandby: vxlan.forgetStations, claims: claims)

        let others = OtherHosts(
            replica: replica, rpc: rpc, file: directory.hostAddressesFile, fileThread: context.fileThread)
        let host = try HostService(
            replica: replica, agent: agent, runtime: runtime, hostThread: hostThread, others: others,
            identity: identity, switchesFile: configuration.switchesFile)
        let vips = VIPService(
            replica: replica, agent: agent, rpc: rpc, peers: peers, host: host, configuration: configuration)
        let boundary = try BoundaryService(
            replica: replica, agent: agent, rpc: rpc, identity: identity, configuration: configuration)
        let hostBridges = try HostBridgeService(name: name, replica: replica)
        let macs = MACLearningService(name: name, replica: replica, workloads: agent.machines, runtime: runtime) {
            applier.applied
        }
        let clocks = ClockService(name: name, replica: replica, rpc: rpc)

        let crashes = CrashService(file: directory.crashesFile, alarms: alarms, fileThread: context.fileThread)

        reportThreads = try ReportThreads()
        let reports = NodeReports(
            replica: replica, agent: agent, runtime: runtime, refusals: RefusalLog(), applier: applier,
            flowState: flowState, gateway: gateway, vips: vips, machines: macs,
            exporter: FlowExporter(agent: agent, alarms: alarms), host: host, keys: keys, threads: reportThreads,
            started: context.started, crashes: crashes.record.count)
        let examiner = NodeExaminer(
            replica: replica, agent: agent, rpc: rpc, keys: keys, identity: identity, configuration: configuration,
            isFallback: !context.causesOfFallback.isEmpty)
        let responder = NodeResponder(
            identity: identity, replica: replica, agent: agent, rpc: rpc, certificates: certificates,
            refusals: reports.refusals, hostThread: hostThread, applier: applier, host: host, boundary: boundary,
            hostBridges: hostBridges,
            flowState: flowState, stateKeys: stateKeys, encryption: encryption, reports: reports, examiner: examiner,
            openStack: OpenStackService(replica: replica),
            admission: try configuration.kubernetesAPIServer.map { PodAdmission(try ChartPod(apiServer: $0)) })
        server = APIServer(
            responder, foreign: [DockerAPI(responder), NeutronAPI(responder), KeystoneAPI(replica)],
            tls: try certificates.apiContext(replica.timeOfDay))

        services = [
            applier, keys, encryption, try DatapathRepairService(agent: agent, alarms: alarms, runtime: runtime),
            boundary, hostBridges, vips, crashes,
            SNATPortService(replica: replica, agent: agent, hostThread: hostThread), flowState, stateKeys, dns, peers,
            try HealthCheckService(
                replica: replica, agent: agent, runtime: runtime, flowState: flowState, peers: peers, applier: applier),
            PortHealthService(
                replica: replica, agent: agent, hostThread: hostThread, flowState: flowState, segments: segments),
            segments, vxlan, gateway, macs, host, reports.exporter, clocks, examiner, responder, responder.openStack,
            MemberService(
                replica: replica, identity: identity, certificates: certificates, directory: directory,
                diskThread: try SerialThread("sel-disk"), restart: { context.onRestart.closure?() }),
            CertificateService(replica: replica, rpc: rpc, certificates: certificates, clocks: clocks, server: server),
            CARotationController(
                replica: replica, rpc: rpc, isClockSettled: { clocks.isSettled }, ownReadiness: certificates.readiness),
            AddressFollower(
                replica: replica, rpc: rpc, file: identityFile, hostThread: hostThread,
                isEnabled: configuration.followsAddress, restart: { context.onRestart.closure?() }),
            CapacityController(agent: agent, alarms: alarms, hostThread: hostThread),
            CaptureController(captures: agent.captures, runtime: runtime),
            try ChartPodService(responder, runtime: runtime),
            DigestController(name: name, replica: replica, rpc: rpc) {
                try await replica.status().digests.map { ($0.index, $0.digest.description) }
            },
            DockerSocketService(name: name, replica: replica, socket: configuration.socket),
            EncryptionRolloutController(replica: replica, obstacles: encryption.obstacles),
            ExpectationController(replica: replica, threads: reportThreads, withoutFailures: agent.withoutFailures),
            ExposedSecretsController(replica: replica),
            FormatMigrationController(
                replica: replica, archive: SnapshotArchive(path: directory.snapshots, maxCount: 0),
                fileThread: context.fileThread, leases: { agent.state.savedLeases }),
            KernelModuleService(
                agent: agent, alarms: alarms, choice: configuration.datapath,
                causesOfFallback: context.causesOfFallback, restart: { context.onRestart.closure?() }),
            KubernetesService(replica: replica, runtime: runtime, rpc: rpc, vips: vips, pod: responder.admission?.pod),
            LeadershipController(name: name, replica: replica),
            LeaseService(
                replica: replica, agent: agent, restoredFile: directory.restoredLeasesFile,
                fileThread: context.fileThread,
                duplicates: DuplicateAddresses(host: name)),
            LostAddressController(name: name, replica: replica, file: identityFile, hostThread: hostThread),
            MemoryController(hostThread: hostThread),
            MigrationController(name: name, replica: replica, workloads: agent.machines),
            MonitorPortController(replica: replica, candidates: { peers.healthCheckHosts($0, flowState) }),
            ReattachmentController(name: name, replica: replica),
            RenumberingController(name: name, replica: replica, rpc: rpc, file: identityFile, runtime: runtime),
            RollbackController(
                alarms: alarms, unconfirmed: { replica.withState { $0.trials } }, rollBack: responder.takeBack),
            RosterController(replica: replica, rpc: rpc, authority: certificates.authority(of:)),
            try SnapshotController(replica: replica, agent: agent, configuration: configuration),
            StalePortController(name: name, replica: replica, hostThread: hostThread),
            StallController(agent: agent, alarms: alarms),
            TunnelAlarmController(
                replica: replica, agent: agent, flowState: flowState, keys: keys, peerAddress: identity.peerAddress),
        ]
    }

    /// Calls `body` if the node has to be stopped and started again, with ``NodeConfiguration/outdatedStart``.
    package func onRestart(_ body: @escaping @Sendable (OutdatedStart?) -> Void) {
        context.onRestart.set { body(nil) }
        context.replica.onOutdatedStart(body)
    }

    /// Starts the node. Returns when it forwards and serves the API.
    package func start() async throws {
        // Start forwarding first: it needs no other node, and begins with the state that the last run stored.
        for service in services { try service.restore() }
        try context.agent.start()
        for service in services { try service.start() }
        var router = PeerRouter(role: context.replica.role)
        for service in services { service.register(in: &router) }
        try await context.replica.answer(router.respond)
        try await context.replica.start()
        for service in services { try service.connect() }
        context.runtime.start(services.flatMap(\.controllers))
        let (host, port) = try listeningAddress(for: context.identity.apiAddress)
        try await server.start(
            socket: context.configuration.socket, host: host, port: port, metricsPort: context.configuration.metricsPort
        )
    }

    /// Removes all that a stopped node leaves running: either datapath, the host's routing daemon, its links and rules, and containers' interfaces.
    /// All other interfaces are the host's again.
    package static func dismantle(_ directory: NodeDirectory, socket: String) throws {
        StandIn(of: directory).hold()?.release()
        let links = try RouteNetlink().links()
        for link in links { Veth(named: link.name)?.remove() }
        Files.remove(DockerSocket(node: socket).path)
        try HostBridgeWriter.removeAll()
        let configuration = NodeConfiguration(directory: directory, socket: socket)
        var reconciler = HostReconciler(prefixes: DesiredHostState.prefixes, file: configuration.switchesFile)
        if let failure = try reconciler.apply(HostNetwork(), to: reconciler.survey()).failure { print(failure) }
        // The guards of the userspace engine, if it has left any.
        _ = try? HostTool().run(["nft", "delete table netdev selvage"])
        for files in [directory.underlay, configuration.spareUnderlayFiles] {
            UnderlayDaemon.end(directory: files)
        }
        _ = try KernelDatapath.removeRemains(of: KernelDatapath.standardName)
        var boundary = try HostBoundary(file: directory.interfacesFile)
        boundary.releaseAll()
        // The flush guard ends by itself within a second, now that its links are gone.
        for holder in RunningProcess.all where holder.command.last == FlushGuard.subcommand {
            for _ in 0..<300 {
                if !holder.shares("net") { break }
                usleep(10_000)
            }
        }
    }

    /// Stops the node. Its flows go on forwarding.
    package func stop() async {
        for service in services { await service.handOver() }
        // The flows outlive the node, so they must follow every change that it still acknowledges.
        context.runtime.cancel(except: TopologyApplier.controller)
        for service in services.reversed() { service.withdraw() }
        // Announce the stop to the other hosts through the tunnels (BFD). That takes a while, so the rest stops meanwhile.
        context.agent.retire()
        await server.stop()
        await reportThreads.close()
        await context.replica.retire()
        context.runtime.cancel()
        if await within(seconds: Self.controllerStopSeconds, context.runtime.join) == nil {
            Log.node.warning("a controller is still blocked after \(Self.controllerStopSeconds) s: stopping without it")
        }
        await context.replica.close()
        context.agent.stopCollecting()
        for service in services.reversed() { service.stop() }
        context.agent.stop()
        context.underlay?.close()
    }
}

extension NameForwarder: NodeService {}
