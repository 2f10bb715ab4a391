// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Consensus
import Datapath
import Endpoints
import Founding
import Gateway
import Linux
import NIOCore
import Store
import TLS
import Topology
import Wire

/// The parts of a node that its services work with. It is made first, and knows no service.
final class NodeContext: Sendable {
    let configuration: NodeConfiguration
    let identity: NodeDirectory.Identity
    let identityFile: IdentityFile
    /// Writes the files of certificates and secrets.
    let fileThread: SerialThread
    let certificates: Certificates
    let clocks = ClockWatch()
    let replica: Replica
    /// Announces the host's own addresses and learns routes to other hosts; `nil` if not configured.
    let underlay: UnderlayDaemon?
    /// Keeps the stand-in of an earlier run forwarding, if there is one.
    private let standIn: StandIn.Hold?
    let datapath: any EncryptingDatapath
    let agent: Agent
    let events: NodeEvents
    /// Monotonic nanoseconds.
    let started = monotonicNanoseconds()
    /// Writes a line to the log.
    let say: @Sendable (String) -> Void
    let refusals: RefusalLog
    /// For tasks that call the kernel or wait for the agent's lock. Jobs must not wait for disks or other programs.
    let hostThread: SerialThread

    var name: String { identity.name }
    var alarms: AlarmBoard { replica.alarms }

    /// Opens the files and the datapath.
    init(_ configuration: NodeConfiguration, say: @escaping @Sendable (String) -> Void) throws {
        self.configuration = configuration
        self.say = say
        refusals = RefusalLog(log: say)
        DroppedErrors.setLog(say)
        hostThread = try SerialThread("sel-host")
        identity = try configuration.directory.identity()
        identityFile = try IdentityFile(identity, in: configuration.directory)
        if let unfinished = configuration.directory.unfinished {
            throw NodeError(
                "\(configuration.directory.path): can't start, because an operation was interrupted (\(unfinished))",
                "run selvage cluster recover here again, and let it finish")
        }
        fileThread = try SerialThread("sel-files")
        certificates = try Certificates(
            configuration.directory, identity, lifetime: configuration.certificateLifetime, thread: fileThread, say: say
        )
        standIn = StandIn(of: configuration.directory, say: say).hold()
        replica = try Replica(
            try Self.replicaConfiguration(configuration, identity, certificates), log: say)
        // The replica has locked the directory, so no other node uses these files. Routing starts before other sockets are opened,
        // because it may add the address that they use.
        let files = UnderlayDaemon.directory(configuration.directory.underlay, spare: configuration.spareUnderlayFiles)
        if let plan = configuration.underlay {
            Self.compare(plan, identity, say)
            underlay = try UnderlayDaemon(plan, directory: files, say: say)
        } else {
            underlay = nil
            UnderlayDaemon.end(directory: files, say: say)
        }
        let rules = RuleLogger(host: identity.name, thread: try SerialThread("sel-rules"), say: say)
        let events = NodeEvents()
        self.events = events
        var encrypted = replica.state.topology.encryptedFamilies(of: identity.name)
        // A new node has no topology yet.
        if identity.encryptedZones?.clear.contains("default") == false,
            let address = identity.tunnelAddress.flatMap({ IPAddress($0) })
        {
            encrypted.insert(address.family)
        }
        datapath = try Self.openDatapath(configuration, encrypting: encrypted, say)
        agent = try Agent(
            host: identity.name, datapath: datapath,
            boundary: try HostBoundary(file: configuration.directory.interfacesFile),
            encryptedPort: ESP.port(forPeerPort: try listeningAddress(for: identity.peerAddress).port),
            logRule: { rules.write($0) },
            forwardQuestion: { events.post(.asked($0)) }, onPortsWanted: { events.post(.portsWanted) },
            onMachines: { events.post(.machineSeen) }, onDetours: { events.post(.detoursChanged) }, say: say)
        replica.onStart { events.post(.clusterChanged) }
        replica.observe { changes in
            if changes.topology { events.post(.topologyChanged) }
            if changes.leases { events.post(.leasesChanged) }
            if changes.cluster { events.post(.clusterChanged) }
        }
    }

    /// Ends what has forwarded since the last run, unless it is the kernel datapath that this run goes on with. Machines are cut off
    /// from now until the ports are open, so call this as late as possible.
    func takeOverPorts() {
        let keys = standIn?.release() ?? []
        guard let userspace = datapath as? UserspaceDatapath else { return }
        DroppedErrors.attempt("encrypted tunnels wait for new keys") { try userspace.inherit(keys) }
        do {
            if try KernelDatapath.removeRemains(of: KernelDatapath.standardName) {
                say("removed the kernel datapath that an earlier run left")
            }
        } catch {
            say("warning: the kernel datapath of an earlier run can't be removed, and may still forward: \(error)")
        }
    }

    /// Sends a request to another node.
    func ask(_ node: NodeID, _ method: PeerMethod, _ bytes: [UInt8] = [], seconds: Int64 = 3) async throws -> [UInt8] {
        try await replica.request(node, method: method.rawValue, bytes, timeout: .seconds(seconds))
    }

    /// Sends a request to several nodes at once, except to this one. Returns the answers that came.
    func askOthers(_ nodes: some Sequence<NodeID>, _ method: PeerMethod, _ bytes: [UInt8] = [], seconds: Int64 = 2)
        async
        -> [NodeID: [UInt8]]
    {
        await withTaskGroup(of: (NodeID, [UInt8]?).self) { group in
            for node in nodes where node != replica.id {
                group.addTask { (node, try? await self.ask(node, method, bytes, seconds: seconds)) }
            }
            return await group.reduce(into: [:]) { $0[$1.0] = $1.1 }
        }
    }

    /// Warns if the underlay doesn't announce the host's tunnel address.
    private static func compare(_ plan: UnderlayPlan, _ identity: NodeDirectory.Identity, _ say: (String) -> Void) {
        guard let text = identity.tunnelAddress, let address = IPAddress(text), !plan.loopbacks.contains(address) else {
            return
        }
        say(
            "warning: underlay: the file doesn't list the host's tunnel address \(address), so it isn't announced to routers"
        )
    }

    private static func replicaConfiguration(
        _ configuration: NodeConfiguration, _ identity: NodeDirectory.Identity, _ certificates: Certificates
    ) throws -> Replica.Configuration {
        var result = Replica.Configuration(
            directory: configuration.directory.path, identity: identity.peer,
            listen: try listeningAddress(for: identity.peerAddress),
            address: identity.peerAddress, program: Founding.version, credentials: try certificates.peerCredentials())
        result.outdatedStart = configuration.outdatedStart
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
        var zone = TunnelZone(name: "default", encapsulation: .ofNewClusters)
        if identity.encryptedZones != nil { zone.encryptAtOnce() }
        var operations: [Transaction.Operation] = [
            .setCluster(ClusterRecord(id: identity.cluster, name: identity.clusterName)),
            .put(TopologyObject(zone)),
            .put(TopologyObject(TenantDefaults())),
            .put(TopologyObject(Topology().host(identity.name, at: identity.tunnelAddress))),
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

    /// Opens the configured engine.
    private static func openDatapath(
        _ configuration: NodeConfiguration, encrypting families: Set<AddressFamily>,
        _ say: @escaping @Sendable (String) -> Void
    )
        throws -> any EncryptingDatapath
    {
        if configuration.datapath != .userspace {
            do {
                if configuration.datapath == .auto { try KernelDatapath.requireEncryption(in: families) }
                return try KernelDatapath(name: KernelDatapath.standardName)
            } catch let obstacle as EncryptionObstacle {
                say("warning: using the userspace datapath, because the kernel \(obstacle.reason)")
            } catch let error as SystemError {
                if configuration.datapath == .kernel { throw error }
                say("using the userspace datapath: \(error)")
            }
        }
        return try UserspaceDatapath(
            threads: configuration.threads, joinsSegments: configuration.joinsSegments,
            standIn: StandIn(of: configuration.directory, say: say))
    }
}

extension StandIn {
    init(of directory: NodeDirectory, say: @escaping @Sendable (String) -> Void) {
        self.init(socket: directory.standInSocket, nodeFile: directory.logFile, say: say)
    }
}

/// Wildcard address and port to listen on for one of the node's addresses: `::`, which includes IPv4, or `0.0.0.0`.
func listeningAddress(for text: String) throws -> (host: String, port: Int) {
    guard let (host, port) = splitAddress(text) else {
        throw NodeError("\(text): not an address with a port", "correct node.json")
    }
    return (IPAddress(host)?.family == .ipv6 ? "::" : "0.0.0.0", port)
}
