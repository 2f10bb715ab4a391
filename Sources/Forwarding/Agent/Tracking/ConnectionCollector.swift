// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Linux
import Synchronization
import Wire

/// Copies connections from the datapath's table to rows, which reach other hosts, the journal, limits and tools.
///
/// A connection gets its rows within a second, or at once if a packet or another host misses them. Most end before that, and
/// cost nothing here. Has no thread and no clock: its owner calls ``step(now:)``.
package final class ConnectionCollector: Sendable {
    /// Time between steps, and between sweeps, nanoseconds.
    package static let stepInterval: UInt64 = 100_000_000
    private static let sweepInterval: UInt64 = 750_000_000

    private struct View {
        /// Bridges stay for as long as the table may have connections of machines that moved away.
        var bridges: [Tag: TrackingPlan.Bridge] = [:]
        var planned: Set<Tag> = []
        var trackedPorts: Set<Tag> = []
        var homes = AddressHomes()
        var replication: FlowReplication?

        /// The bridges of both machines.
        func zones(of tuple: ConnectionTuple, on tag: Tag) -> [Tag] {
            guard let tenant = bridges[tag]?.tenant else { return [] }
            let ends = [tuple.source, tuple.destination].compactMap { homes.bridge(of: $0, in: tenant) }
            return [tag] + ends.filter { $0 != tag }
        }

        /// Whether packets of a connection still pass the table.
        func tracks(_ tuple: ConnectionTuple, on tag: Tag) -> Bool {
            [tuple.source, tuple.destination].contains { bridges[tag]?.ports[$0].map(trackedPorts.contains) == true }
        }
    }
    private struct Progress {
        var nextSweep: UInt64 = 0
        /// Open connections without a row that the last sweep found. They get one if they outlive the next step.
        var young: [(tuple: ConnectionTuple, bridge: Tag)] = []
        /// Bridges out of the plan that had no connections in the last sweep.
        var unused: Set<Tag> = []
    }
    /// Effects of changed rows.
    private struct Changes {
        var entries = NewLogEntries()
        var news: Set<Tag> = []
    }

    private let tracker: any ConnectionTracker
    private let state: StateTable
    private let onNews: @Sendable (Set<Tag>) -> Void
    private let view = Mutex(View())
    /// Locked during a sweep, so that none brings back a connection that ``end(_:homes:now:)`` removes.
    private let progress = Mutex(Progress())

    /// - Parameter onNews: gets the tags of new rows.
    package init(_ tracker: any ConnectionTracker, _ state: StateTable, onNews: @escaping @Sendable (Set<Tag>) -> Void)
    {
        (self.tracker, self.state, self.onNews) = (tracker, state, onNews)
    }

    var isIdle: Bool { view.withLock { $0.bridges.isEmpty } }

    /// Call this before flows track by the plan.
    package func follow(_ plan: TrackingPlan, tracked ports: Set<Tag>, _ replication: FlowReplication?) {
        view.withLock { view in
            view.bridges.merge(plan.bridges) { $1 }
            view.planned = Set(plan.bridges.keys)
            view.trackedPorts = ports
            view.replication = replication
        }
    }

    /// Removes the connections of machines that are gone. Only then may their addresses have other homes.
    package func end(_ endings: Set<Ending>, homes: AddressHomes?, now: UInt64) {
        defer { if let homes { view.withLock { $0.homes = homes } } }
        if endings.isEmpty { return }
        let before = view.withLock { $0 }
        let ended = EndingSet(endings)
        progress.withLock { _ in
            sweep(now) { connection, bridge in
                let tuple = connection.tuple
                let zones = before.zones(of: tuple, on: bridge)
                if zones.contains(where: { ended.ends(tuple, in: $0) }) {
                    tracker.remove(connection)
                }
            }
        }
    }

    /// Makes the rows of one connection, even if it has just ended. Returns false if the datapath doesn't have it.
    package func fetch(_ tuple: ConnectionTuple, _ bridge: Tag, now: UInt64) -> Bool {
        guard var connection = find(tuple, bridge, now) else { return false }
        // The handshake goes on by another way, so no host may see all of it. Its sender isn't forged.
        if connection.phase == .synReceived { connection.phase = .open }
        var changes = Changes()
        adopt(connection, bridge, &changes)
        publish(changes, now)
        return true
    }

    /// Gives all open connections their rows now.
    package func collectAll(now: UInt64) {
        progress.withLock { progress in
            updateRows(&progress, now)
            adoptYoung(&progress, now)
        }
    }

    package func step(now: UInt64) {
        progress.withLock { progress in
            adoptYoung(&progress, now)
            if now >= progress.nextSweep { updateRows(&progress, now) }
        }
    }

    private func updateRows(_ progress: inout Progress, _ now: UInt64) {
        progress.nextSweep = now &+ Self.sweepInterval
        var changes = Changes()
        var unused = view.withLock { Set($0.bridges.keys).subtracting($0.planned) }
        sweep(now) { connection, bridge in
            if !unused.isEmpty { unused.remove(bridge) }
            if state.life(of: connection.tuple, zone: bridge, now: now) != nil {
                adopt(connection, bridge, &changes)
            } else if !connection.phase.hasEnded {
                progress.young.append((connection.tuple, bridge))
            }
        }
        // Not after the first sweep: flows may track for a moment after their plan.
        let gone = unused.intersection(progress.unused)
        progress.unused = unused
        view.withLock { view in for bridge in gone.subtracting(view.planned) { view.bridges[bridge] = nil } }
        publish(changes, now)
    }

    private func adoptYoung(_ progress: inout Progress, _ now: UInt64) {
        var changes = Changes()
        var ofClients: [Tag: [IPAddress: Int]] = [:]
        for (tuple, bridge) in exchange(&progress.young, with: []) {
            guard let connection = find(tuple, bridge, now), !connection.phase.hasEnded else { continue }
            // Only the client's host counts them to its port. Without this bound, the server's would share a whole flood.
            ofClients[bridge, default: [:]][tuple.source, default: 0] += 1
            if ofClients[bridge]?[tuple.source] ?? 0 > StateLimits.connectionBounds.perPort {
                tracker.remove(connection)
            } else {
                adopt(connection, bridge, &changes)
            }
        }
        publish(changes, now)
    }

    private func find(_ tuple: ConnectionTuple, _ bridge: Tag, _ now: UInt64) -> DatapathConnection? {
        view.withLock { $0.bridges[bridge]?.zone }.flatMap { tracker.find(tuple, in: $0, now: now) }
    }

    private func sweep(_ now: UInt64, _ body: (DatapathConnection, _ bridge: Tag) -> Void) {
        let bridges = view.withLock { Dictionary($0.bridges.map { ($1.zone, $0) }) { $1 } }
        if bridges.isEmpty { return }
        DroppedErrors.attempt("other hosts don't learn of new connections") {
            try tracker.sweep(now: now) { if let bridge = bridges[$0.zone] { body($0, bridge) } }
        }
    }

    /// Updates the rows in the bridges of both machines, so that either host can fail. Removes a connection that is over a
    /// limit, or whose port is no longer tracked here.
    private func adopt(_ connection: DatapathConnection, _ tag: Tag, _ changes: inout Changes) {
        let view = view.withLock { $0 }
        guard let bridge = view.bridges[tag] else { return }
        let tuple = connection.tuple
        let owner = bridge.ports[tuple.source].map { ConnectionOwner(port: $0, tenant: bridge.tenant) }
        let isTracked = view.tracks(tuple, on: tag)
        defer { if !isTracked { tracker.remove(connection) } }
        for zone in view.zones(of: tuple, on: tag) {
            if !isTracked, isOvertaken(connection, in: zone) { continue }
            let outcome = state.adopt(
                tuple, zone: zone, phase: connection.phase, used: connection.used, owner: owner,
                newEntries: &changes.entries)
            if outcome == .refused { return tracker.remove(connection) }
            if outcome == .news { changes.news.formUnion(Learned.connection(tuple, zone: zone, flags: 0).tags) }
        }
    }

    /// Whether the row has seen later packets, and lacks no part of the handshake that only the table saw.
    private func isOvertaken(_ connection: DatapathConnection, in zone: Tag) -> Bool {
        guard let row = state.life(of: connection.tuple, zone: zone, now: connection.used) else { return false }
        let addsToHandshake = row.phase == .opening && (connection.phase == .synReceived || connection.phase == .open)
        return row.used > connection.used && !addsToHandshake
    }

    private func publish(_ changes: Changes, _ now: UInt64) {
        view.withLock { $0.replication }?.replicate(changes.entries, first: [], now: now)
        if !changes.news.isEmpty { onNews(changes.news) }
    }
}
