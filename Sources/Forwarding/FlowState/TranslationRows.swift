// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Linux
import Synchronization
import Topology
import Wire

/// Table of translated connections. Two things beside it stay on this host: the ports that it may translate to, and the
/// fragments under way.
final class TranslationRows: TrackedRows {
    typealias Record = TranslationTable.Record
    struct State: ~Copyable {
        var table: TranslationTable
        let seed: UInt64
        var now: UInt64 = 0
        var fragments = FirstFragments()
        /// Connections that this host balanced, by pool and family.
        var turns: [Tag: UInt64] = [:]

        /// Counter for round robin. The seed makes each host start at a different member.
        func turn(of pool: Tag) -> UInt64 { (turns[pool] ?? 0) &+ mix(pool.bits, seed) >> 32 }
    }
    let state: Mutex<State>
    let ended: EndedRows
    private let replicationLog: ReplicationLog
    private let shortages: Shortages
    private let lentPorts: LentPorts
    private let onPortsWanted: @Sendable () -> Void

    init(
        _ replicationLog: ReplicationLog, _ shortages: Shortages, _ ended: EndedRows, _ lentPorts: LentPorts,
        seed: UInt64, onPortsWanted: @escaping @Sendable () -> Void
    ) {
        self.replicationLog = replicationLog
        self.shortages = shortages
        self.ended = ended
        self.lentPorts = lentPorts
        state = Mutex(
            State(
                table: TranslationTable(
                    seed: seed, limit: StateLimits.translations, standard: StateLimits.translationBounds), seed: seed))
        self.onPortsWanted = onPortsWanted
    }

    static var kind: RowKind { .translation }

    /// Chooses an address and port for a source.
    func source(for request: SourceRequest) -> SourceChoice {
        let (choice, isWanting) = state.withLock { state in
            var choice = state.table.choose(request)
            // An earlier run, or the blocks' last owner, may have lent the port.
            while case .found(let address, let port) = choice,
                case let pool = TranslationPorts.Key(zone: request.zone, address: address),
                lentPorts.contains(PortBlock.block(of: port), of: pool)
            {
                state.table.ports.noteLent([PortBlock.block(of: port)], of: pool, now: state.now)
                choice = state.table.choose(request)
            }
            return (choice, state.table.ports.isWanting)
        }
        if isWanting { onPortsWanted() }
        return choice
    }

    /// Chooses ports to lend, which may request more.
    func lend<Ports: Sendable>(_ choose: @Sendable (inout TranslationTable) -> Ports) -> Ports {
        let (ports, isWanting) = state.withLock { (choose(&$0.table), $0.table.ports.isWanting) }
        if isWanting { onPortsWanted() }
        return ports
    }

    /// Records a packet of a translated connection, or several packets that a flow carried.
    func learn(
        _ use: TranslationUse, _ flags: UInt16, _ owner: ConnectionOwner?, now: UInt64,
        _ newEntries: inout NewLogEntries
    ) -> LearnOutcome {
        let (outcome, isWanting) = state.withLock { state in
            state.now = max(state.now, now)
            let noted = state.table.note(
                use.original, use.reply, zone: use.zone, isReturn: use.isReturn, flags: flags, owner: owner,
                displaces: use.isFromDatapath, isExternal: use.isExternal, changesEdge: use.changesEdge, now: now)
            let outcome = state.table.records.replicate(noted, as: .translation, replicationLog, &newEntries)
            return (outcome, state.table.ports.isWanting)
        }
        if isWanting { onPortsWanted() }
        return outcome
    }

    /// Records the addresses and ports of a packet's first fragment.
    func learn(_ name: FragmentName, zone: Tag, _ tuple: ConnectionTuple, now: UInt64) -> LearnOutcome {
        state.withLock { state in
            state.now = max(state.now, now)
            return state.fragments.add(name, zone: zone, tuple, now: now) ? .news : .known
        }
    }

    func fragment(_ name: FragmentName, zone: Tag) -> ConnectionTuple? {
        state.withLock { $0.fragments.tuple(of: name, zone: zone) }
    }

    /// Removes expired connections and fragments. Returns the tags of the connections.
    func expire(now: UInt64, step: Int) -> [Tag]? {
        state.withLock { state in
            state.now = max(state.now, now)
            if step == 0 { state.fragments.expire(now: now) }
            if step == 0 { state.table.records.trim() }
            guard step * StateLimits.expiryStep < state.table.records.placeCount else { return nil }
            return state.table.expire(now: now, looking: StateLimits.expiryStep)
        }
    }

    var occupancy: Int { state.withLock { $0.table.count + $0.table.reserved } }

    func evict(_ candidate: EvictionCandidate, now: UInt64) -> [Tag] {
        state.withLock { state in
            var gone: [Tag] = []
            if state.table.records.hasRow(at: candidate.place, stamp: candidate.stamp) {
                state.table.remove(candidate.place, now, &gone)
            }
            return gone
        }
    }

    func withRecords<Result: Sendable>(_ body: @Sendable (inout ConnectionRecords<Record>) -> Result) -> Result {
        state.withLock { body(&$0.table.records) }
    }

    func match(_ key: ConnectionKey, now: UInt64) -> Record? {
        let (tuple, zone) = (key.tuple, key.zone)
        return state.withLock {
            $0.table.find(tuple, zone: zone, now: now) == nil ? nil : $0.table.record(tuple, zone: zone)
        }
    }

    func record(_ key: ConnectionKey) -> Record? {
        let record = state.withLock { $0.table.record(key.tuple, zone: key.zone) }
        return record?.original == key.tuple ? record : nil
    }

    func reply(of record: Record) -> ConnectionTuple? { record.reply }

    func merge(_ row: ConnectionRow, now: UInt64) -> [Tag] {
        let changed = state.withLock { state in
            state.now = max(state.now, now)
            defer { state.table.records.replicateMerged(as: .translation, replicationLog) }
            return state.table.merge(
                row.key.tuple, row.reply, zone: row.key.zone, stamp: row.stamp, milestones: row.milestones,
                age: row.age, now: now)
        }
        if changed == nil { shortages.note(Shortage(.replicas, of: row.key.zone)) }
        return changed ?? []
    }
}
