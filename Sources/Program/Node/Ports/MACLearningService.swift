// SPDX-License-Identifier: Apache-2.0
import Agent
import Controllers
import Endpoints
import Founding
import Linux
import Store
import Synchronization
import Topology
import Wire

/// Stores the MACs of this host's machines in the topology, where none is configured. A learned MAC stays until the port gets
/// another interface, also one of the same name.
final class MACLearningService: NodeService {
    private let name: String
    private let replica: Replica
    private let workloads: MachineNotes
    private let runtime: ControllerRuntime
    private let appliedRevision: @Sendable () -> UInt64
    private struct Progress {
        var pending: [PortPath: MACAddress] = [:]
        /// MACs that the cluster refused, why, and when to try again, monotonic nanoseconds.
        var refusals: [PortPath: (mac: MACAddress, reason: String, until: UInt64)] = [:]
        /// Whether interfaces may have been replaced since MACs were learned.
        var mustLook = true
        var seenRevision: UInt64 = 0
    }
    private let progress = Mutex(Progress())
    private static let due = Trigger("MAC learning")
    private static let refusalNanoseconds: UInt64 = 30_000_000_000

    init(
        name: String, replica: Replica, workloads: MachineNotes, runtime: ControllerRuntime,
        appliedRevision: @escaping @Sendable () -> UInt64
    ) {
        (self.name, self.replica, self.workloads) = (name, replica, workloads)
        (self.runtime, self.appliedRevision) = (runtime, appliedRevision)
    }

    var controllers: [Controller] {
        [
            // The cooldown turns the MACs of workloads that start together into one change.
            Controller("mac-learning", on: [.workloadSeen, Self.due], store).with(cooldown: .fixed(.milliseconds(20))),
            // Once a second is often enough: a workload is reachable before its MAC is stored.
            Controller("mac-bindings", on: [.linksChanged], every: .seconds(1)) { [self] pass in
                let current = appliedRevision()
                if progress.withLock({ exchange(&$0.seenRevision, with: current) }) != current || pass.isTriggered {
                    look()
                }
                if workloads.hasNews { runtime.fire(Self.due) }
            },
        ]
    }

    /// Wakes the service to compare bindings, because interfaces or ports changed.
    private func look() {
        progress.withLock { $0.mustLook = true }
        runtime.fire(Self.due)
    }

    /// Reasons why the cluster refused to store MACs, by port.
    var problems: [PortPath: String] { progress.withLock { $0.refusals.mapValues(\.reason) } }

    /// Stores new MACs and removes outdated ones, in one change.
    private func store(_ pass: inout Pass) async {
        let state = replica.state
        let now = monotonicNanoseconds()
        let noted = workloads.take(now: now)
        let (pending, mustLook) = progress.withLock { progress in
            let isWanted = { (path: PortPath) in
                state.topology.ports[path].map { $0.awaitsMAC || $0.learnedAt != nil } ?? false
            }
            progress.refusals = progress.refusals.filter { isWanted($0.key) }
            for (path, mac) in noted where progress.refusals[path].map({ $0.mac != mac || $0.until < now }) ?? true {
                progress.pending[path] = mac
            }
            defer { progress.mustLook = false }
            return (progress.pending, progress.mustLook)
        }
        var changes: [Port] = []
        for (path, mac) in pending {
            if let port = learned(mac, at: path, state.topology) { changes.append(port) }
        }
        if mustLook { changes += outdated(state.topology, except: pending) }
        if changes.isEmpty { return progress.withLock { $0.pending = [:] } }
        await submit(changes, state, &pass)
    }

    /// The port with its machine's MAC; `nil` if nothing changes.
    private func learned(_ mac: MACAddress, at path: PortPath, _ topology: Topology) -> Port? {
        guard var port = topology.ports[path], port.learnsMAC, port.awaitsMAC || port.learnedAt != nil,
            case .exterior(name, let interface) = port.attachment, let mark = InterfaceMark(interface)
        else { return nil }
        if mark.matches(port.learnedAt), port.mac == mac || !topology.security(of: port).isEmpty { return nil }
        (port.mac, port.learnedAt) = (mac, mark.value)
        return port
    }

    /// Ports whose MAC was learned at another interface.
    private func outdated(_ topology: Topology, except pending: [PortPath: MACAddress]) -> [Port] {
        var found: [Port] = []
        for (interface, paths) in topology.ports.bound(to: name) {
            for path in paths {
                guard pending[path] == nil, var port = topology.ports[path], let learnedAt = port.learnedAt,
                    let mark = InterfaceMark(interface), !mark.matches(learnedAt)
                else { continue }
                // 0: the port moved here together with its machine.
                if learnedAt == 0 { port.learnedAt = mark.value } else { port.forgetMAC() }
                found.append(port)
            }
        }
        return found
    }

    /// - Parameter state: the state that the changes are based on. Ports that were modified since aren't overwritten.
    private func submit(_ changes: [Port], _ state: ClusterState, _ pass: inout Pass) async {
        let paths = changes.map(\.path)
        let outcome = await replica.write(from: .local) { draft in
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
            for port in changes { await submit([port], state, &pass) }
        case .refused(.rejected(_, let problems)):
            let reason = problems.first.map { "\($0.reason): \($0.remedy)" } ?? "the cluster refuses it"
            forget(paths, (changes[0].mac, "uses source MAC \(changes[0].mac): \(reason)"))
        case .refused, .unknown:
            pass.cooldown = .fixed(.milliseconds(500))
            look()
        }
    }

    private func forget(_ paths: [PortPath], _ refusal: (mac: MACAddress, reason: String)? = nil) {
        let until = monotonicNanoseconds() + MACLearningService.refusalNanoseconds
        progress.withLock { progress in
            for path in paths {
                progress.pending[path] = nil
                progress.refusals[path] = refusal.map { ($0.mac, $0.reason, until) }
            }
        }
    }
}
