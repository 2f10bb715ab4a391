// SPDX-License-Identifier: Apache-2.0
import Datapath
import DequeModule
import Fabric
import FlowState
import FlowTables
import Linux
import Topology
import Wire

/// Revalidation, counters and expiry, in the slices of a ``Backlog``.
extension PacketThread {
    /// Re-evaluates some flows now and queues the rest. So the flows of one connection never wait behind a large change.
    func revalidate(
        _ tags: Set<Tag>, for cause: Backlog.Cause, portsChanged: Bool = false, _ thread: any DatapathThread
    ) {
        var first: [FlowID] = []
        var queue = exchange(&backlog.invalid[cause], with: [])
        flows.visit(with: tags) { record in
            if first.count < AgentLimits.flowsPerStep {
                first.append(record.id)
            } else if !exchange(&record.isQueued[cause], with: true) {
                queue.append(record.id)
            }
            return true
        }
        backlog.invalid[cause] = consume queue
        if portsChanged { reportHandshakes(of: first, thread) }
        for id in first.dropFirst(decideAgain(first, thread)) where flows.setQueued(true, id, for: cause) {
            backlog.invalid[cause].append(id)
        }
    }

    func revalidateAll() {
        var ids: [FlowID] = []
        flows.forEach { ids.append($0.id) }
        for id in ids where flows.setQueued(true, id, for: .state) { backlog.invalid[.state].append(id) }
    }

    /// Flows that may go with their port must first report that their handshake was completed.
    private func reportHandshakes(of ids: [FlowID], _ thread: any DatapathThread) {
        refresh(ids.filter { stateful[$0]?.reportedUse == 0 }, thread)
    }

    /// All kinds of work take turns, so that constant changes don't keep connections from being refreshed.
    func workOnBacklog(_ thread: any DatapathThread) {
        if backlog.sliceEnd > 0 {
            repeat {
                inheritNext(thread)
                revalidateNext(.state, thread)
                revalidateNext(.topology, thread)
                sweepNext(thread)
                announceNext(thread)
                if index == 0 { expireNext() }
            } while !backlog.isEmpty && clock() < backlog.sliceEnd
        }
        backlog.endSlice(now: clock())
    }

    private func inheritNext(_ thread: any DatapathThread) {
        if let (all, use) = backlog.inherited {
            let step = AgentLimits.flowsPerStep
            backlog.inherited = all.count > step ? (all.dropFirst(step), use) : nil
            inherit(Array(all.prefix(step)), use: use, thread)
        }
    }

    private func revalidateNext(_ cause: Backlog.Cause, _ thread: any DatapathThread) {
        if backlog.invalid[cause].isEmpty { return }
        let ids = Array(backlog.invalid[cause].prefix(AgentLimits.flowsPerStep))
        reportHandshakes(of: ids, thread)
        let done = decideAgain(ids, thread)
        for id in ids.prefix(done) { _ = flows.setQueued(false, id, for: cause) }
        backlog.removeInvalid(done, for: cause)
    }

    private func announceNext(_ thread: any DatapathThread) {
        guard var next = backlog.announcements.popFirst() else { return }
        let ports = next.ports.prefix(AgentLimits.flowsPerStep)
        let outputs = ports.compactMap { epoch.fabric.port($0).flatMap(epoch.number(of:)) }.map { Action.output($0) }
        for frame in outputs.isEmpty ? [] : next.frames { thread.execute(outputs, on: OwnedPacket(bytes: frame)) }
        next.ports.removeFirst(ports.count)
        if !next.ports.isEmpty { backlog.announcements.append(next) }
    }

    // MARK: - Counters and idle flows

    private func sweepNext(_ thread: any DatapathThread) {
        guard var sweep = backlog.sweep.take() ?? beginSweep() else { return }
        let began = clock()
        guard let ids = flows.next(AgentLimits.flowsPerStep, at: &sweep.cursor) else { return finish(sweep) }
        refresh(ids, thread)
        for case let slot? in ids.map({ flows.find($0) }) {
            let record = flows[slot]
            if isIdle(record) {
                remove(record.id, isIdle: true, thread)
                counters.expired &+= 1
            } else {
                sweep.reports?.append(FlowReport(record, mask: flows.mask(of: record), epoch: epoch, now: now))
            }
        }
        sweep.busy += clock() - began
        backlog.sweep = sweep
    }

    private func beginSweep() -> Backlog.Sweep? {
        guard now >= backlog.nextSweep || !backlog.requests.isEmpty else { return nil }
        var sweep = Backlog.Sweep(started: now, requests: exchange(&backlog.requests, with: []))
        for case .report in sweep.requests { sweep.reports = [] }
        sweep.reports?.reserveCapacity(flows.count)
        return sweep
    }

    private func finish(_ sweep: Backlog.Sweep) {
        // The longer a sweep takes, the less often it runs. But connections must hear from their flows well within their lifetimes.
        let lifetime = epoch.fabric.topology.settings.values.lazy.map(ConnectionLifetimes.init).reduce(
            AgentLimits.idleNanoseconds
        ) {
            min($0, $1.tcpEstablished, $1.unanswered, $1.udp, $1.icmp, $1.other)
        }
        backlog.nextReading = sweep.started + min(sweep.busy * AgentLimits.expiryShare, lifetime / 2)
        backlog.nextSweep = max(backlog.nextReading, sweep.started + AgentLimits.expiryIntervalNanoseconds)
        trafficLog.advance(to: now)
        for request in sweep.requests { reply(to: request, flows: sweep.reports ?? []) }
        ruleDebts = ruleDebts.filter { $0.value > now }
        flows.trim()
        stateful.trim()
        flowsMissingState.trim()
    }

    func reply(to request: Message, flows: [FlowReport]) {
        switch request {
        case .report(let reply): reply.put(flows)
        case .reportUse(let reply): reply?.put(true)
        case .rules(let reply): reply.put(counts.rules)
        case .measures(let port, let reply): reply.put(counts.measures(of: port))
        case .count(let reply):
            counters.drops = counts.drops
            reply.put(counters)
        // Only `wake` queues or answers requests, and only for the cases above.
        default: preconditionFailure("not a request for counters")
        }
    }

    /// Flows of closed connections go sooner.
    private func isIdle(_ record: borrowing FlowRecord) -> Bool {
        // A flow that serves many tracked connections always has flags of some that ended.
        let flags = record.sample.trackingMatch == nil && !record.isWide ? record.statistics.tcpFlags : 0
        // A client returns to a range of source ports only after it has used all others.
        var limit = record.isWide ? AgentLimits.busyNanoseconds : AgentLimits.idleNanoseconds
        if flags & TCPFlags.fin != 0 { limit = AgentLimits.idleEndedNanoseconds }
        if flags & TCPFlags.rst != 0 { limit = AgentLimits.idleResetNanoseconds }
        return !record.isStanding && !record.isPermanent
            && now > max(record.installed, record.statistics.usedNanoseconds) &+ limit
    }

    // MARK: - Flow state

    private func expireNext() {
        // A round starts after the sweep, which may show that a connection is still in use.
        if backlog.expiryStep == nil, backlog.sweep == nil, backlog.inherited == nil, now >= backlog.nextExpiry {
            (backlog.expiryStep, backlog.nextExpiry) = (0, now + AgentLimits.expiryIntervalNanoseconds)
        }
        guard let step = backlog.expiryStep.take() else { return }
        if let forgotten = state.expire(now: now, step: step) {
            backlog.expiryStep = step + 1
            if !forgotten.isEmpty { announce(forgotten) }
        } else if case let expiring = state.expiring(now: now), !expiring.isEmpty {
            broadcast(.confirm(expiring))
        }
    }
}
