// SPDX-License-Identifier: Apache-2.0
import Agent
import Linux
import Store
import Synchronization
import Topology

/// Applies each new topology to the agent. Revisions that arrive while one is being applied are applied together.
///
/// The follower doesn't rest between changes while a client waits for a revision.
final class Follower: NodeService {
    private let agent: Agent
    private let replica: Replica
    private let identityFile: IdentityFile
    private let events: NodeEvents
    private let takeOverPorts: @Sendable () -> Void
    private let thread: SerialThread
    private let updates: PacedJob
    private struct Progress {
        var applied: UInt64 = 0
        var waiters: [(revision: UInt64, continuation: CheckedContinuation<Bool, Never>, number: UInt64)] = []
        var next: UInt64 = 0
    }
    private let progress = Mutex(Progress())
    /// Routers whose monitor ports this host stands in for, with the lost hosts. See ``CheckScope``.
    private let standingIn = Mutex<[DevicePath: String]>([:])
    /// Whether a task is scheduled that calls ``endLingering()``. Only jobs of `thread` use it.
    private nonisolated(unsafe) var hasLingering = false

    init(_ context: NodeContext) throws(SystemError) {
        (agent, replica, takeOverPorts) = (context.agent, context.replica, context.takeOverPorts)
        identityFile = context.identityFile
        events = context.events
        thread = try SerialThread("sel-follow")
        updates = try PacedJob(on: thread)
    }

    /// The newest revision that is in force, with all flows updated.
    var applied: UInt64 { progress.withLock { $0.applied } }

    func restore() { agent.applySettings(of: replica.state.topology) }

    /// Applies the first topology, on the caller's thread.
    func start() {
        followFormat()
        let topology = identityFile.topology(of: replica.state)
        agent.apply(topology.withOutside(on: agent.host), beforePorts: takeOverPorts)
        progress.withLock { $0.applied = topology.revision }
    }

    /// Schedules the newest topology to be applied.
    func handle(_ event: NodeEvent) {
        switch event {
        case .topologyChanged, .capturesChanged: break
        case .standingIn(let lost): standingIn.withLock { $0 = lost }
        case .clusterChanged: return thread.add { [self] in followFormat() }
        default: return
        }
        updates.request { [self] in
            progress.withLock { !$0.waiters.isEmpty }
        } _: { [self] in
            let topology = identityFile.topology(of: replica.state)
            let hasOtherTunnels = agent.topology.zones != topology.zones || agent.topology.hosts != topology.hosts
            agent.apply(
                agent.captures.addingMirrors(to: topology).withOutside(on: agent.host).withMonitorPorts(
                    from: standingIn.withLock { $0 }, on: agent.host))
            if hasOtherTunnels { events.post(.tunnelsChanged) }
            let ready = progress.withLock { progress in
                progress.applied = topology.revision
                let ready = progress.waiters.filter { $0.revision <= topology.revision }
                progress.waiters.removeAll { $0.revision <= topology.revision }
                return ready
            }
            for waiter in ready { waiter.continuation.resume(returning: true) }
            if !hasLingering { endLingering() }
        }
    }

    private func followFormat() {
        if replica.withState({ $0.format }) >= TunnelKeys.trackingFormat { agent.allowTracking() }
    }

    /// Has the agent release the interfaces of ports that moved to other hosts, now or when they are due.
    private func endLingering() {
        let due = agent.endLingering()
        hasLingering = due != nil
        guard let due else { return }
        Task { [self] in
            let now = monotonicNanoseconds()
            try? await Task.sleep(for: .nanoseconds(due > now ? due - now : 0))
            thread.add { [self] in endLingering() }
        }
    }

    /// Waits until a revision is in force. Returns false after a timeout.
    func wait(for revision: UInt64, seconds: Double) async -> Bool {
        replica.hurry()
        let timeout = Mutex<Task<Void, Never>?>(nil)
        defer { timeout.withLock { $0?.cancel() } }
        return await withCheckedContinuation { continuation in
            let number: UInt64? = progress.withLock { progress in
                if progress.applied >= revision { return nil }
                progress.next += 1
                progress.waiters.append((revision, continuation, progress.next))
                return progress.next
            }
            guard let number else { return continuation.resume(returning: true) }
            updates.hurry()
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
