// SPDX-License-Identifier: Apache-2.0
import Agent
import Controllers
import Linux
import Log
import Store
import Synchronization
import Topology
import Wire

/// Applies each new topology to the agent. Revisions that arrive while one is being applied are applied together.
///
/// There is no cooldown between changes while a client waits for a revision.
final class TopologyApplier: NodeService {
    private let replica: Replica
    private let agent: Agent
    private let identityFile: IdentityFile
    private let runtime: ControllerRuntime
    private let takeOverPorts: @Sendable () -> Void
    private let thread: SerialThread
    private struct Progress {
        var applied: UInt64 = 0
        /// The generation of the host's reattachments that is in force.
        var generation: UInt64 = 0
        var waiters:
            [(
                version: (revision: UInt64, generation: UInt64), continuation: CheckedContinuation<Bool, Never>,
                number: UInt64
            )] = []
        var next: UInt64 = 0

        func has(_ version: (revision: UInt64, generation: UInt64)) -> Bool {
            applied >= version.revision && generation >= version.generation
        }
    }
    private let progress = Mutex(Progress())
    /// Routers whose monitor ports this host stands in for, with the lost hosts. See ``CheckScope``.
    private let standingIn = Mutex<[DevicePath: String]>([:])
    /// The leases and the removed hosts that the topology in force was derived with.
    private let inputs = Mutex<(leases: [PortPath: [IPAddress]], removed: Set<String>)>(([:], []))
    /// The ``wantedHostAddresses`` that it was derived with.
    private let hostAddresses = Mutex<[String: Set<IPAddress>]>([:])
    /// When the replica last got a new topology, monotonic nanoseconds.
    let lastChange = Atomic<UInt64>(0)

    static let controller = "topology"

    init(
        replica: Replica, agent: Agent, identityFile: IdentityFile, runtime: ControllerRuntime,
        takeOverPorts: @escaping @Sendable () -> Void
    ) throws {
        (self.replica, self.agent, self.identityFile) = (replica, agent, identityFile)
        (self.runtime, self.takeOverPorts) = (runtime, takeOverPorts)
        thread = try SerialThread("sel-follow")
    }

    /// The newest revision that is in force, with all flows updated.
    var applied: UInt64 { progress.withLock { $0.applied } }

    func restore() { agent.applySettings(of: replica.state.topology) }

    /// Applies the first topology, on the caller's thread.
    func start() {
        replica.observe { [self] in if $0.topology { lastChange.store(monotonicNanoseconds(), ordering: .relaxed) } }
        let topology = identityFile.topology(of: replica.localState)
        agent.apply(derive(topology), beforeForwarding: takeOverPorts)
        progress.withLock { $0.applied = topology.revision }
    }

    var controllers: [Controller] {
        [
            Controller(Self.controller, on: [.topologyChanged, .localTopologyChanged], thread: thread) { [self] pass in
                if pass.isTriggered { apply() }
                if progress.withLock({ $0.waiters.isEmpty }) { pass.cooldown = .proportional }
                // The interfaces of ports that moved to other hosts are released a little later.
                pass.deadline = agent.endLingering().map {
                    pass.now + .nanoseconds($0) - .nanoseconds(monotonicNanoseconds())
                }
            },
            Controller("format", on: [.clusterChanged], every: .seconds(1), thread: thread) { [self] _ in
                let (leases, removed) = inputs.withLock { $0 }
                if removed != replica.withState({ $0.removedHosts })
                    || wantedHostAddresses != hostAddresses.withLock({ $0 })
                    || leases.contains(where: { agent.leases(at: $0) != $1 })
                {
                    runtime.fire(.localTopologyChanged)
                }
            },
        ]
    }

    func stop() { thread.finish() }

    /// - Parameter hosts: the unreachable host of each router whose monitor port this host takes over.
    func standIn(for hosts: [DevicePath: String]) {
        standingIn.withLock { $0 = hosts }
        runtime.fire(.localTopologyChanged)
    }

    @available(*, noasync)
    private func apply() {
        let generation = replica.reattachments.generation
        let topology = identityFile.topology(of: replica.localState)
        let (zones, hosts) = (agent.topology.zones, agent.topology.hosts)
        let (pools, published) = (agent.topology.pools, agent.topology.vips.published)
        agent.apply(
            agent.captures.addingMirrors(to: derive(topology)).withMonitorPorts(
                from: standingIn.withLock { $0 }, on: agent.host))
        Log.datapath.debug("topology applied", metadata: ["revision": "\(topology.revision)"])
        if wantedHostAddresses != hostAddresses.withLock({ $0 }) { runtime.fire(.localTopologyChanged) }
        if agent.topology.pools != pools { runtime.fire(.membersChanged) }
        if topology.vips.published != published { runtime.fire(.publishedVIPsChanged) }
        if agent.topology.zones != zones || agent.topology.hosts != hosts { runtime.fire(.tunnelsChanged) }
        let ready = progress.withLock { progress in
            (progress.applied, progress.generation) = (topology.revision, generation)
            let ready = progress.waiters.filter { progress.has($0.version) }
            progress.waiters = progress.waiters.filter { !progress.has($0.version) }
            return ready
        }
        for waiter in ready { waiter.continuation.resume(returning: true) }
    }

    /// Empty unless rules or routes need them, because each change recompiles the whole topology.
    private var wantedHostAddresses: [String: Set<IPAddress>] {
        agent.needsHostAddresses ? agent.hostAddresses.withLock { $0 } : [:]
    }

    /// The topology that this host forwards by.
    private func derive(_ stored: Topology) -> Topology {
        let removed = replica.withState { $0.removedHosts }
        var read: [PortPath: [IPAddress]] = [:]
        func leases(at port: PortPath) -> [IPAddress] {
            if read[port] == nil { read[port] = agent.leases(at: port, in: stored) }
            return read[port] ?? []
        }
        var topology = stored.withOutside(on: agent.host).resolved(on: agent.host, leases: leases)
            .withEntryAddresses(on: agent.host, leases: leases)
        for host in removed { topology.hosts[host]?.isRemoved = true }
        let addresses = wantedHostAddresses
        for (host, own) in addresses { topology.hosts[host]?.otherAddresses = own }
        hostAddresses.withLock { $0 = addresses }
        inputs.withLock { [read] in $0 = (read, removed) }
        return topology
    }

    /// Waits until a revision is in force. Returns false after a timeout.
    func wait(for revision: UInt64, seconds: Double) async -> Bool {
        replica.hurry()
        let version = (revision, replica.reattachments.generation)
        let timeout = Mutex<Task<Void, Never>?>(nil)
        defer { timeout.withLock { $0?.cancel() } }
        return await withCheckedContinuation { continuation in
            let number: UInt64? = progress.withLock { progress in
                if progress.has(version) { return nil }
                progress.next += 1
                progress.waiters.append((version, continuation, progress.next))
                return progress.next
            }
            guard let number else { return continuation.resume(returning: true) }
            runtime.skipCooldown(of: Self.controller)
            let task = Task { [self] in
                try? await Task.sleep(for: .seconds(seconds))
                let late = progress.withLock { progress in
                    let at = progress.waiters.firstIndex { $0.number == number }
                    return at.map { progress.waiters.remove(at: $0) }
                }
                late?.continuation.resume(returning: false)
            }
            timeout.withLock { $0 = task }
        }
    }
}
