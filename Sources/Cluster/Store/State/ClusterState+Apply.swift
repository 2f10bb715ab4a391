// SPDX-License-Identifier: Apache-2.0
import Consensus
import HashTreeCollections
import Topology
import Wire

/// The effects of one log entry on the state.
package struct Applied: Sendable {
    package var position: LogPosition
    /// The session that submitted the entry.
    package var session: Transaction.SessionID?
    package var outcome: Outcome?
    /// Objects of the topology that changed, in order.
    package var objects: [HistoryEntry.Change] = []
    /// Other rows that changed, except those of sessions.
    var rows: [RowKey] = []
    /// The client whose session made room for a new one.
    var droppedSession: UInt64?
    /// Whether nodes, tokens, authorities, keys, members or the restriction of workers changed.
    package var changesCluster = false
    /// Whether a key or certificate may have lost its rights.
    var changesRights: Bool {
        rows.contains {
            switch $0 {
            case .key, .client, .authority, .removed, .knownSecrets: true
            default: false
            }
        }
    }
    /// Whether block leases changed.
    package var changesLeases: Bool {
        rows.contains { if case .lease = $0 { true } else { false } }
    }
}

extension ClusterState {
    /// Applies the next log entry.
    ///
    /// - Throws: ``MalformedBytes`` if this version can't read the entry. The node must stop, or it would diverge.
    ///
    /// - Parameter decoded: the entry's command, if the caller has it already.
    package mutating func apply(_ entry: Entry, decoded: Transaction? = nil) throws(MalformedBytes) -> Applied {
        guard entry.index == self.applied.index + 1 else {
            throw MalformedBytes("entry \(entry.index) out of order after entry \(self.applied.index)")
        }
        var applied = Applied(position: entry.position)
        switch entry.content {
        case .nothing: break
        case .members(let members):
            self.members = members
            applied.changesCluster = true
        case .command(let bytes):
            let transaction = if let decoded { decoded } else { try Transaction(decoding: bytes) }
            apply(transaction, at: entry.index, &applied)
        }
        self.applied = entry.position
        return applied
    }

    private mutating func apply(_ transaction: Transaction, at index: LogIndex, _ applied: inout Applied) {
        applied.session = transaction.session
        switch sessions.find(transaction.session) {
        case .answered(let outcome):
            applied.outcome = outcome
            return
        case .expired:
            applied.outcome = .failed(
                .sessionExpired,
                [
                    Problem(
                        "the change", "was requested too long ago to know whether it was applied",
                        remedy: "check whether it took effect before you try again")
                ])
            return
        case .new: break
        }
        var change = begin(transaction)
        let outcome: Outcome
        if let failure = attempt(transaction, at: index, &change) {
            undo(change)
            change.rows.removeAll()
            outcome = failure
        } else {
            note(&change, at: index, &applied)
            record(transaction, change, &applied)
            // A no-op returns the revision of the last change, so clients wait for that one.
            outcome = .done(topology.revision)
        }
        applied.droppedSession = sessions.note(outcome, of: transaction.session, at: index, &sum)
        applied.outcome = outcome
        applied.changesCluster =
            change.changesCluster
            || applied.objects.contains { $0.key.kind == ClusterSettings.kind || $0.key.kind == KubernetesCluster.kind }
    }

    /// The undo record of a transaction.
    struct Change {
        var objects = ObjectChanges()
        /// Other rows, with their bytes.
        var rows = [RowKey: [UInt8]?]()
        var changesCluster: Bool { !rows.isEmpty }
        var isUndo = false
        var deletedPorts = DeletedPorts()
        /// See ``Transaction/caller``.
        let caller: String?
        let nextTunnelKey: UInt32
        /// Small state, saved whole: a copy costs only a reference until it changes. `nil` if it can't change.
        let before: Small?

        struct Small {
            var cluster: ClusterRecord?
            var nodes: [NodeID: NodeRecord]
            var removed: [NodeID: RemovedNode]
            var tokens: [String: JoinToken]
            var authorities: [String: AuthorityRecord]
            var keys: [String: AccessKey]
            var leases: [String: [BlockLease]]
            var stateKeys: [UInt8: StateKeyRecord]
            var format: UInt8
            var clients: [String: ClientRecord]
            var knownSecrets: [NodeID: KnownSecrets]
            var nodeKeys: [NodeID: [String]]
            var trials: [UInt64: Trial]
        }
    }

    private func begin(_ transaction: Transaction) -> Change {
        let onlyPuts = transaction.operations.allSatisfy { if case .put = $0 { true } else { false } }
        return Change(
            caller: transaction.caller, nextTunnelKey: nextTunnelKey,
            before: onlyPuts
                ? nil
                : Change.Small(
                    cluster: cluster, nodes: nodes, removed: removed, tokens: tokens, authorities: authorities,
                    keys: keys, leases: leases, stateKeys: stateKeys, format: format, clients: clients,
                    knownSecrets: knownSecrets, nodeKeys: nodeKeys, trials: trials))
    }

    /// Sets an object and records its old value.
    ///
    /// - Parameter before: the current value.
    private mutating func set(
        _ key: ObjectKey, _ object: TopologyObject?, _ before: TopologyObject?, _ change: inout Change
    ) {
        if before == object { return }
        topology[key] = object
        change.objects.note(key, before: before, after: object)
    }

    /// Notes that a row is about to change.
    func touch(_ row: RowKey, _ change: inout Change) {
        if change.rows[row] == nil { change.rows[row] = .some(self.row(row)) }
    }

    private mutating func undo(_ change: Change) {
        // Release all keys before restoring any: one object may have taken another's key.
        let objects = change.objects.all
        for object in objects { release(object.after) }
        for object in objects.sorted(by: { $0.key < $1.key }) {
            topology[object.key] = object.before
            hold(object.before)
        }
        nextTunnelKey = change.nextTunnelKey
        guard let small = change.before else { return }
        (cluster, nodes, removed, tokens) = (small.cluster, small.nodes, small.removed, small.tokens)
        (authorities, keys, leases) = (small.authorities, small.keys, small.leases)
        stateKeys = small.stateKeys
        format = small.format
        clients = small.clients
        knownSecrets = small.knownSecrets
        nodeKeys = small.nodeKeys
        trials = small.trials
    }

    /// Reserves an object's tunnel key.
    mutating func hold(_ object: TopologyObject?) {
        if let key = object?.assignedKey, object?.kind != VIP.kind { takenTunnelKeys.insert(key) }
    }

    /// Frees an object's tunnel key.
    private mutating func release(_ object: TopologyObject?) {
        if let key = object?.assignedKey, object?.kind != VIP.kind { takenTunnelKeys.remove(key) }
    }

    private mutating func attempt(_ transaction: Transaction, at index: LogIndex, _ change: inout Change) -> Outcome? {
        if let problems = unmet(transaction.preconditions) { return .failed(.conflict, problems) }
        for operation in transaction.operations {
            if let failure = perform(operation, transaction.time, &change) { return failure }
        }
        guard !change.objects.all.isEmpty else { return nil }
        for case .atMost(let most, let limit, let tenant) in transaction.preconditions
        where topology.usage(limit, of: tenant) > most {
            let reason = "a concurrent change used up the quota \(limit.rawValue)"
            return .failed(.conflict, [Problem("tenant \(tenant)", reason, remedy: "try again")])
        }
        let difference = TopologyDifference(change.objects.all)
        var problems = Array(topology.problems(after: difference, isUndo: change.isUndo).prefix(Self.problemLimit))
        // Every node stores the refusal, and a remedy may list all networks of a router.
        for index in problems.indices
        where shortensRemedies && problems[index].remedy.utf8.count > 4096 {
            problems[index].remedy = String(decoding: problems[index].remedy.utf8.prefix(4096), as: UTF8.self) + "..."
        }
        return problems.isEmpty ? nil : .failed(.invalid, problems)
    }

    /// Maximum problems reported per transaction.
    static let problemLimit = Problem.maxReported

    /// Updates the versions and the digest for a change, and collects what changed.
    private mutating func note(_ change: inout Change, at index: LogIndex, _ applied: inout Applied) {
        if !change.objects.all.isEmpty { topology.revision = index }
        for changed in change.objects.all {
            let key = changed.key
            let old = versions[key]
            if let old { sum.subtract(old.hash) }
            if let old, let before = changed.before { tenants.count(before, old, of: key.tenant, sign: -1) }
            guard let object = changed.after else {
                versions[key] = nil
                applied.objects.append(.init(key: key, object: nil, created: 0))
                continue
            }
            let version = Version(created: old?.version.created ?? index, modified: index)
            let row = ClusterState.row(object, version)
            let stamp = Stamp(version: version, hash: StateDigest(of: row, named: .object(key)), size: row.count)
            versions[key] = stamp
            sum.add(stamp.hash)
            tenants.count(object, stamp, of: key.tenant, sign: 1)
            applied.objects.append(.init(key: key, object: object, created: version.created, storedBytes: row.count))
        }
        if applied.objects.count > 1 { applied.objects.sort { $0.key < $1.key } }
        for (key, old) in change.rows { swap(key, old, &applied) }
    }

    /// Replaces a row's bytes in the digest, and notes the row if they differ.
    private mutating func swap(_ key: RowKey, _ old: [UInt8]?, _ applied: inout Applied) {
        let new = row(key)
        guard new != old else { return }
        if let old { sum.subtract(StateDigest(of: old, named: key)) }
        if let new { sum.add(StateDigest(of: new, named: key)) }
        applied.rows.append(key)
    }

    /// The problem of the first condition on revisions that doesn't hold; `nil` if all do.
    package func unmet(_ conditions: [Transaction.Precondition]) -> [Problem]? {
        for condition in conditions {
            if let problem = problem(of: condition) { return [problem] }
        }
        return nil
    }

    private func problem(of condition: Transaction.Precondition) -> Problem? {
        switch condition {
        case .atMost: return nil
        case .tenant(let name, let fingerprint):
            return tenants[name].fingerprint == fingerprint
                ? nil : Problem("tenant \(name)", "was changed concurrently", remedy: "try again")
        case .topology(let revision):
            if revision == topology.revision { return nil }
            return Problem(
                "the topology", "was changed at revision \(topology.revision), after \(revision)",
                remedy: "read it again, then retry")
        case .revision(let key, let revision):
            let found = versions[key]?.version.modified ?? 0
            if found == revision { return nil }
            let reason =
                switch (found, revision) {
                case (0, _): "does not exist any more"
                case (_, 0): "already exists, since revision \(found)"
                default: "was changed at revision \(found), after \(revision)"
                }
            return Problem(key.name, reason, remedy: "read it again, then retry")
        }
    }

    private mutating func perform(
        _ operation: Transaction.Operation, _ time: Int64, _ change: inout Change
    ) -> Outcome? {
        switch operation {
        case .put(let object): return put(object, &change)
        case .delete(let key, let cascade): return delete(key, cascade, &change)
        case .lease(let pool, let blocks, let count, let node): return lease(pool, blocks, count, node, &change)
        case .release(let pool, let blocks, let node): return release(pool, blocks, node, &change)
        default: return performOnCluster(operation, time, &change)
        }
    }

    // MARK: - Topology

    mutating func put(_ object: TopologyObject, _ change: inout Change) -> Outcome? {
        let key = object.key
        let before = topology[key]
        var object = object
        if let rival = topology.rival(of: key) { return taken(key, rival.name) }
        if key.kind == VIP.kind {
            object.assignedKey = before?.assignedKey ?? topology.vips.freeEntryPort(for: key.path).map { UInt32($0) }
            if object.assignedKey == 0 {
                return .failed(
                    .refused,
                    [Problem(key, "the cluster has \(VIP.maxPublished) published VIPs", remedy: "delete some")])
            }
        } else if object.assignedKey != nil {
            guard let assigned = before?.assignedKey ?? inheritedKey(of: object, &change) ?? takeTunnelKey() else {
                return noTunnelKey(key)
            }
            object.assignedKey = assigned
        } else {
            release(before)
        }
        set(key, object, before, &change)
        return nil
    }

    /// A renamed port keeps its tunnel key, by which tracked connections name it. That needs `originalName`, and so format 12.
    private mutating func inheritedKey(of object: TopologyObject, _ change: inout Change) -> UInt32? {
        guard let port = object.as(Port.self), let key = change.deletedPorts.takePredecessor(of: port)?.tunnelKey else {
            return nil
        }
        return takenTunnelKeys.insert(key).inserted ? key : nil
    }

    private func taken(_ key: ObjectKey, _ kind: String) -> Outcome {
        .failed(
            .invalid,
            [
                Problem(
                    key.name, "is already a \(kind)",
                    remedy: "bridges and routers of a tenant share one set of names: choose another")
            ])
    }

    private func noTunnelKey(_ key: ObjectKey) -> Outcome {
        .failed(
            .refused,
            [Problem(key.name, "all tunnel keys are taken", remedy: "delete ports that are not used any more")])
    }

    private mutating func takeTunnelKey() -> UInt32? {
        let last = lastTunnelKey
        let span = Int(last - TunnelKeys.first) + 1
        guard takenTunnelKeys.count < span else { return nil }
        while true {
            let candidate = nextTunnelKey > last ? TunnelKeys.first : nextTunnelKey
            nextTunnelKey = candidate == last ? TunnelKeys.first : candidate + 1
            if takenTunnelKeys.insert(candidate).inserted { return candidate }
        }
    }

    private mutating func delete(_ key: ObjectKey, _ cascade: Bool, _ change: inout Change) -> Outcome? {
        guard topology[key] != nil else {
            return .failed(
                .notFound, [Problem(key.name, "there is no such \(key.kind.name)", remedy: "nothing to delete")])
        }
        releasePorts(of: key, &change)
        for key in [key] + (cascade ? topology.cascade(of: key) : []) {
            let object = topology[key]
            if let port = object?.as(Port.self) { change.deletedPorts.insert(port) }
            release(object)
            set(key, nil, object, &change)
        }
        return nil
    }

    func unknownNode(_ id: NodeID) -> Outcome {
        .failed(
            .notFound,
            [Problem("node \(id)", "doesn't belong to this cluster", remedy: "selvage cluster list shows the nodes")])
    }
}
