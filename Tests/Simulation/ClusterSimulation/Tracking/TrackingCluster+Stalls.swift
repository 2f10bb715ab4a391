// SPDX-License-Identifier: Apache-2.0
import Agent
import Fabric
import FlowState
import FlowTables
import Simulation
import Synchronization
import Topology
import Wire

/// Hosts that are silent for a while, and what BFD tells the nodes about them.
extension TrackingCluster {
    enum Stall: String, CaseIterable {
        /// The node doesn't run. The kernel datapath keeps forwarding, and the userspace datapath doesn't.
        case kernelPause = "kernel-pause"
        case userspacePause = "userspace-pause"
        /// The underlay drops all packets from and to the host.
        case totalLoss = "total-loss"
    }

    /// The host that is stalled now.
    struct StalledHost {
        var host: FlowHost
        var kind: Stall
        var node: FlowNode?
        var end: UInt64
    }

    /// A silence that is too short for the confirmation of a failure.
    func stall(_ host: FlowHost, by kind: Stall, milliseconds: UInt64) {
        let end = now + milliseconds * FlowWorld.millisecond
        stalled = StalledHost(host: host, kind: kind, node: host.node, end: end)
        if kind != .totalLoss { (host.node, host.datapath.handler) = (nil, nil) }
        events.add(.resume, at: end)
        // A session that is down sends one packet a second. A node that wakes sends at once.
        let handshake = kind == .totalLoss ? UInt64.random(in: 0...FlowWorld.second, using: &random) : delay()
        suspect(host, until: end, handshake: handshake, isMutual: kind == .totalLoss)
    }

    /// - Parameter isMutual: whether the silent host suspects the others too.
    func suspect(_ host: FlowHost, until end: UInt64, handshake: UInt64, isMutual: Bool) {
        for other in hosts where other !== host {
            for (observer, silent) in [(other, host)] + (isMutual ? [(host, other)] : []) {
                let start = now + UInt64.random(in: 160...240, using: &random) * FlowWorld.millisecond
                guard start < end else { continue }
                events.add(.liveness(observer, of: silent, isReachable: false), at: start)
                events.add(.liveness(observer, of: silent, isReachable: true), at: end + handshake)
                suspicionEnd = max(suspicionEnd, end + handshake + 1)
            }
        }
    }

    func resume() {
        guard let stall = stalled.take(), let node = stall.node else { return }
        (stall.host.node, stall.host.datapath.handler) = (node, node.thread)
        applyQuotas(stall.host)
        node.thread.wake(stall.host.datapath)
    }

    func tell(_ observer: FlowHost, that host: FlowHost, isReachable: Bool) {
        guard let node = observer.node else { return }
        let unreachable = hosts.filter { $0 === host ? !isReachable : !node.table.canReach(.host($0.name)) }
        node.table.setUnreachable(Set(unreachable.map { .host($0.name) }), failed: [])
        node.notes.messages.withLock { $0.append(.invalidate([.path(host: .host(host.name))])) }
    }

    func isStalled(_ host: FlowHost, by kinds: Stall...) -> Bool {
        stalled.map { $0.host === host && kinds.contains($0.kind) } ?? false
    }

    /// Whether a stall keeps an event from happening now. A paused node gets its events when it resumes.
    func intercepts(_ event: Event) -> Bool {
        guard let stall = stalled else { return false }
        let concerned: [FlowHost]
        switch event {
        case .datagram(let sender, let host, _, _):
            if stall.kind == .totalLoss { return sender === stall.host || host === stall.host }
            concerned = [host]
        case .compare(let host, let other, _): concerned = [host, other]
        case .adopt(let host, _): concerned = [host]
        case .neighbor(let host, _, _): concerned = stall.kind == .totalLoss ? [] : [host]
        case .tunnel, .start, .resume, .liveness: concerned = []
        }
        guard concerned.contains(where: { $0 === stall.host }) else { return false }
        events.add(event, at: stall.end + 1)
        return true
    }
}
