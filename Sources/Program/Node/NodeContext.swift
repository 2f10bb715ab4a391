// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Consensus
import Controllers
import Datapath
import Founding
import Gateway
import Linux
import Log
import Netlink
import Simulation
import Store
import TLS
import Topology
import Wire

/// The files, replica and datapath of a node. Only ``Node`` sees all of them; each service gets those that it uses.
final class NodeContext: Sendable {
    let configuration: NodeConfiguration
    let identity: NodeDirectory.Identity
    let identityFile: IdentityFile
    /// Writes the files of certificates and secrets.
    let fileThread: SerialThread
    let certificates: Certificates
    let replica: Replica
    /// Announces the host's own addresses and learns routes to other hosts; `nil` if not configured.
    let underlay: UnderlayDaemon?
    /// Keeps the stand-in of an earlier run forwarding, if there is one.
    private let standIn: StandIn.Hold?
    let datapath: any EncryptingDatapath
    /// The missing modules because of which `--datapath auto` chose the userspace datapath.
    let causesOfFallback: [KernelModule]
    let agent: Agent
    let runtime: ControllerRuntime
    /// Gets the DNS and metadata requests that other servers have to answer, on packet threads.
    let onForward = Hook<@Sendable (ForwardedQuestion) -> Void>()
    let onRestart = Hook<@Sendable () -> Void>()
    /// Monotonic nanoseconds.
    let started = monotonicNanoseconds()
    /// For tasks that call the kernel or wait for the agent's lock. Jobs must not wait for disks or other programs.
    let hostThread: SerialThread

    /// Opens the files and the datapath.
    init(_ configuration: NodeConfiguration) throws {
        self.configuration = configuration
        try LinkCache.enable()
        hostThread = try SerialThread("sel-host")
        try configuration.directory.adoptSuccessor()
        identity = try configuration.directory.identity()
        identityFile = try IdentityFile(identity, in: configuration.directory)
        if let unfinished = configuration.directory.unfinished {
            throw NodeError(
                "\(configuration.directory.path): can't start, because an operation was interrupted (\(unfinished))",
                "run selvage cluster recover here again, and let it finish")
        }
        fileThread = try SerialThread("sel-files")
        certificates = try Certificates(
            configuration.directory, identity, lifetime: configuration.certificateLifetime, thread: fileThread
        )
        standIn = StandIn(of: configuration.directory).hold()
        replica = try Replica(
            try Self.replicaConfiguration(configuration, identity, certificates))
        // The replica has locked the directory, so no other node uses these files. Routing starts before other sockets are opened,
        // because it may add the address that they use.
        let files = UnderlayDaemon.directory(configuration.directory.underlay, spare: configuration.spareUnderlayFiles)
        if let plan = configuration.underlay {
            Self.compare(plan, identity)
            underlay = try UnderlayDaemon(plan, directory: files)
        } else {
            underlay = nil
            UnderlayDaemon.end(directory: files)
        }
        let rules = RuleLogger(host: identity.name, thread: try SerialThread("sel-rules", capacity: 1000))
        let runtime = ControllerRuntime(alarms: replica.alarms, clock: try SystemControllerClock())
        self.runtime = runtime
        var encrypted = replica.state.topology.encryptedFamilies(of: identity.name)
        // A new node has no topology yet.
        if identity.encryptedZones?.clear.contains("default") == false,
            let address = identity.tunnelAddress.flatMap({ IPAddress($0) })
        {
            encrypted.insert(address.family)
        }
        // A new node assumes the default tunnels. `KernelModuleService` checks the real ones later.
        let topology = identityFile.topology(of: replica.state)
        let isNewHost = topology.hosts[identity.name] == nil && identity.tunnelAddress != nil
        let modules = isNewHost ? [.vxlan, .flower] : topology.tunnelModules(of: identity.name)
        causesOfFallback =
            configuration.datapath == .auto && KernelDatapath.isAvailable ? modules.filter { $0.isMissing() } : []
        datapath = try Self.openDatapath(configuration, encrypting: encrypted, canTunnel: causesOfFallback.isEmpty)
        agent = try Agent(
            host: identity.name, datapath: datapath,
            boundary: try HostBoundary(file: configuration.directory.interfacesFile),
            encryptedPort: ESP.port(forPeerPort: try listeningAddress(for: identity.peerAddress).port),
            probing: configuration.probing,
            logRule: { rules.write($0) },
            forwardQuestion: { [onForward] in onForward.closure?($0) }, onPortsWanted: { runtime.fire(.portsWanted) },
            onMachines: { runtime.fire(.workloadSeen) }, onReach: { runtime.fire(.reachChanged) })
        replica.onLeadership.set { runtime.setLeadership(term: $0.role == .leader ? $0.term : nil) }
        replica.onStart { runtime.fire(.clusterChanged) }
        replica.observe { changes in
            if changes.topology { runtime.fire(.topologyChanged) }
            if changes.cluster { runtime.fire(.clusterChanged) }
        }
    }

    /// Ends what has forwarded since the last run, unless it is the kernel datapath that this run goes on with. Machines are cut off
    /// from now until the first topology takes effect, so call this as late as possible.
    func takeOverPorts() {
        let keys = standIn?.release() ?? []
        guard let userspace = datapath as? UserspaceDatapath else { return }
        DroppedErrors.attempt("encrypted tunnels wait for new keys") { try userspace.inherit(keys) }
        do {
            if try KernelDatapath.removeRemains(of: KernelDatapath.standardName) {
                Log.datapath.info("removed the kernel datapath that an earlier run left")
            }
        } catch {
            Log.datapath.warning(
                "the kernel datapath of an earlier run can't be removed, and may still forward: \(error)")
        }
    }

    /// Warns if the underlay doesn't announce the host's tunnel address.
    private static func compare(_ plan: UnderlayPlan, _ identity: NodeDirectory.Identity) {
        guard let text = identity.tunnelAddress, let address = IPAddress(text), !plan.loopbacks.contains(address) else {
            return
        }
        Log.gateway.warning(
            "underlay: the file doesn't list the host's tunnel address \(address), so it isn't announced to routers"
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
        result.name = identity.name
        result.roster = identity.roster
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
        if let mtu = identity.underlayMTU { zone.underlayMTU = mtu }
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
        operations += [.putNode(node), .recordKeys(node.id, [certificates.keyHash])]
        if identity.restrictsWorkers == true {
            var settings = ClusterSettings()
            settings.restrictsWorkers = true
            operations.append(.put(TopologyObject(settings)))
        }
        for certificate in try directory.authorities() {
            operations.append(
                .putAuthority(
                    AuthorityRecord(
                        fingerprint: hexadecimal(certificate.fingerprint), certificate: try certificate.pem(),
                        state: .active, notAfter: certificate.notAfter)))
            operations.append(.requireRecords(authority: hexadecimal(certificate.fingerprint)))
        }
        operations.append(.setFormat(Transaction.format))
        return operations
    }

    /// Opens the configured engine.
    private static func openDatapath(
        _ configuration: NodeConfiguration, encrypting families: Set<AddressFamily>, canTunnel: Bool
    )
        throws -> any EncryptingDatapath
    {
        if configuration.datapath != .userspace, canTunnel {
            do {
                if configuration.datapath == .auto { try KernelDatapath.requireEncryption(in: families) }
                return try KernelDatapath(name: KernelDatapath.standardName)
            } catch let obstacle as EncryptionObstacle {
                Log.datapath.warning("using the userspace datapath, because the kernel \(obstacle.reason)")
            } catch let error as SystemError {
                if configuration.datapath == .kernel { throw error }
                Log.datapath.info("using the userspace datapath: \(error)")
            }
        }
        return try UserspaceDatapath(
            threads: configuration.threads, joinsSegments: configuration.joinsSegments,
            standIn: StandIn(of: configuration.directory))
    }
}

extension StandIn {
    init(of directory: NodeDirectory) {
        self.init(socket: directory.standInSocket, nodeFile: directory.logFile)
    }
}

/// Wildcard address and port to listen on for one of the node's addresses: `::`, which includes IPv4, or `0.0.0.0`.
func listeningAddress(for text: String) throws -> (host: String, port: Int) {
    guard let (host, port) = splitAddress(text) else {
        throw NodeError("\(text): not an address with a port", "correct node.json")
    }
    return (IPAddress(host)?.family == .ipv6 ? "::" : "0.0.0.0", port)
}
