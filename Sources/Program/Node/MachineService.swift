// SPDX-License-Identifier: Apache-2.0
import Agent
import Endpoints
import Founding
import Linux
import Store
import Synchronization
import Topology
import Wire

/// Stores the MACs of this host's machines in the topology, where none is configured. A learned MAC stays until the port gets
/// another interface, also one of the same name.
final class MachineService: NodeService {
    private let context: NodeContext
    private let follower: Follower
    private let news: AsyncStream<Void>
    private let wake: AsyncStream<Void>.Continuation
    private struct Progress {
        var pending: [PortPath: MACAddress] = [:]
        /// MACs that the cluster refused, why, and when to try again, monotonic nanoseconds.
        var refusals: [PortPath: (mac: MACAddress, reason: String, until: UInt64)] = [:]
        /// Whether interfaces may have been replaced since MACs were learned.
        var mustLook = true
    }
    private let progress = Mutex(Progress())
    /// Delay of a round, so that MACs of machines that start together become one change.
    private static let pause = Duration.milliseconds(20)
    private static let pauseWithoutLeader = Duration.milliseconds(500)
    private static let refusalNanoseconds: UInt64 = 30_000_000_000
    private static let watchInterval = Duration.seconds(1)

    init(_ context: NodeContext, _ follower: Follower) {
        (self.context, self.follower) = (context, follower)
        (news, wake) = AsyncStream<Void>.makeStream(bufferingPolicy: .bufferingNewest(1))
    }

    func handle(_ event: NodeEvent) {
        switch event {
        case .machineSeen: wake.yield()
        case .linksChanged: look()
        default: break
        }
    }

    /// Wakes the service to compare bindings, because interfaces or ports changed.
    private func look() {
        progress.withLock { $0.mustLook = true }
        wake.yield()
    }

    /// Reasons why the cluster refused to store MACs, by port.
    var problems: [PortPath: String] { progress.withLock { $0.refusals.mapValues(\.reason) } }

    func run() async {
        async let watching: Void = watch()
        wake.yield()
        for await _ in news {
            if Task.isCancelled { break }
            try? await Task.sleep(for: MachineService.pause)
            await store()
        }
        await watching
    }

    /// Looks for changed bindings, and for MACs that had to wait. Once a second is often enough: a machine is reachable before its
    /// MAC is stored.
    private func watch() async {
        var seen: (revision: UInt64, format: UInt8) = (0, 0)
        while !Task.isCancelled {
            let current = (follower.applied, context.replica.state.format)
            if current != seen { look() } else if context.agent.machines.hasNews { wake.yield() }
            seen = current
            await Beat.next(MachineService.watchInterval)
        }
    }

    /// Stores new MACs and removes outdated ones, in one change.
    private func store() async {
        let state = context.replica.state
        let now = monotonicNanoseconds()
        let noted = context.agent.machines.take(now: now)
        let (pending, mustLook) = progress.withLock { progress in
            let isWanted = { (path: PortPath) in
                state.topology.ports[path].map { $0.awaitsMAC || $0.learnedAt != nil } ?? false
            }
            progress.refusals = progress.refusals.filter { isWanted($0.key) }
            for (path, mac) in noted where progress.refusals[path].map({ $0.mac != mac || $0.until < now }) ?? true {
                progress.pending[path] = mac
            }
            // Until the upgrade is finished a MAC can't be stored, and by then the machine may have another.
            if state.format < TopologyObject.recordFormat { progress.pending = [:] }
            defer { progress.mustLook = false }
            return (progress.pending, progress.mustLook)
        }
        var changes: [Port] = []
        for (path, mac) in pending {
            if let port = learned(mac, at: path, state.topology) { changes.append(port) }
        }
        if mustLook { changes += outdated(state.topology, except: pending) }
        if changes.isEmpty { return progress.withLock { $0.pending = [:] } }
        await submit(changes, state)
    }

    /// The port with its machine's MAC; `nil` if nothing changes.
    private func learned(_ mac: MACAddress, at path: PortPath, _ topology: Topology) -> Port? {
        guard var port = topology.ports[path], port.learnsMAC, port.awaitsMAC || port.learnedAt != nil,
            case .exterior(context.name, let interface) = port.attachment, let mark = InterfaceMark(interface)
        else { return nil }
        if mark.matches(port.learnedAt), port.mac == mac || !port.security.isEmpty { return nil }
        (port.mac, port.learnedAt) = (mac, mark.value)
        return port
    }

    /// Ports whose MAC was learned at another interface.
    private func outdated(_ topology: Topology, except pending: [PortPath: MACAddress]) -> [Port] {
        topology.ports.bound(to: context.name).flatMap { interface, paths in
            paths.compactMap { path in
                guard pending[path] == nil, var port = topology.ports[path], let learnedAt = port.learnedAt,
                    let mark = InterfaceMark(interface), !mark.matches(learnedAt)
                else { return nil }
                // 0: the port moved here together with its machine.
                if learnedAt == 0 { port.learnedAt = mark.value } else { port.forgetMAC() }
                return port
            }
        }
    }

    /// - Parameter state: the state that the changes are based on. Ports that were modified since aren't overwritten.
    private func submit(_ changes: [Port], _ state: ClusterState) async {
        let paths = changes.map(\.path)
        let outcome = await context.replica.write(from: .local) { draft in
            for port in changes {
                draft.conditions.append(.revision(port.key, state.version(of: port.key)?.modified ?? 0))
                draft.put(TopologyObject(port))
            }
        }
        switch outcome {
        case .done: forget(paths)
        case .refused(.rejected(.conflict, _)): look()
        case .refused(.rejected) where changes.count > 1:
            // One refused port must not stop the others.
            for port in changes { await submit([port], state) }
        case .refused(.rejected(_, let problems)):
            let reason = problems.first.map { "\($0.reason): \($0.remedy)" } ?? "the cluster refuses it"
            forget(paths, (changes[0].mac, "sends as \(changes[0].mac): \(reason)"))
        case .refused, .unknown:
            try? await Task.sleep(for: MachineService.pauseWithoutLeader)
            look()
        }
    }

    private func forget(_ paths: [PortPath], _ refusal: (mac: MACAddress, reason: String)? = nil) {
        let until = monotonicNanoseconds() + MachineService.refusalNanoseconds
        progress.withLock { progress in
            for path in paths {
                progress.pending[path] = nil
                progress.refusals[path] = refusal.map { ($0.mac, $0.reason, until) }
            }
        }
    }
}
