// SPDX-License-Identifier: Apache-2.0
import Consensus
import Topology
import Wire

/// The terms of a change that is taken back unless somebody confirms it.
package struct Trial: Sendable, Equatable {
    package var seconds: UInt32
    /// The tenant whose rights it is taken back with; `nil` for an operator's.
    package var tenant: String?

    /// Open trials of one tenant, and of all operators.
    static let most = 4

    package init(seconds: UInt32, tenant: String?) {
        self.seconds = seconds
        self.tenant = tenant
    }

    package static func absence(at revision: UInt64) -> Problem {
        Problem(
            "revision \(revision)", "was already confirmed or rolled back, or needs no confirmation",
            remedy: "selvage history shows its status"
        )
    }

    init(from reader: inout ByteReader) throws(MalformedBytes) {
        self.init(seconds: try reader.number(), tenant: try reader.flag() ? try reader.text() : nil)
    }

    func encode(_ out: inout ByteWriter) {
        out.number(seconds)
        out.flag(tenant != nil)
        if let tenant { out.text(tenant) }
    }
}

extension ClusterState {
    mutating func begin(_ trial: Trial, _ change: inout Change) -> Outcome? {
        if change.objects.all.isEmpty { return nil }
        guard trials.values.count(where: { $0.tenant == trial.tenant }) < Trial.most else {
            let problem = Problem(
                "the change", "\(Trial.most) other changes aren't confirmed yet",
                remedy: "confirm or undo them; selvage history marks them")
            return .failed(.refused, [problem])
        }
        touch(.trial(applied.index + 1), &change)
        trials[applied.index + 1] = trial
        return nil
    }

    /// Fails the second time, so a change is either confirmed or taken back.
    mutating func endTrial(_ revision: UInt64, _ change: inout Change) -> Outcome? {
        touch(.trial(revision), &change)
        if trials.removeValue(forKey: revision) != nil { return nil }
        return .failed(.notFound, [Trial.absence(at: revision)])
    }

    /// Adds a transaction that has succeeded to the history.
    mutating func record(_ transaction: Transaction, _ change: Change, _ applied: inout Applied) {
        guard keepsHistory else { return }
        let events = change.before == nil ? [] : transaction.operations.compactMap { event(of: $0, change) }
        if events.isEmpty, change.objects.all.isEmpty { return }

        let objects = storesDifferences ? change.objects.all.map(\.reducedToDifference) : change.objects.all
        let record = ChangeRecord(
            transaction, at: applied.position.index, objects, events: events,
            isByTenant: marksTenantChanges && isTenant(transaction.caller))
        let dropped = changeLog.add(record, keeping: Array(trials.keys))
        applied.rows += ([record.revision] + dropped).map(RowKey.change)
    }

    /// A tenant's change is never automatic, even if it concerns only containers' ports.
    private func isTenant(_ caller: String?) -> Bool {
        let roles: [AccessRole?] =
            switch caller.map({ ChangeAuthor(stored: $0).principal }) {
            case .key(let name)?: [keys[name]?.role]
            case .certificate(let name)?: clients.values.filter { $0.name == name }.map { AccessRole($0.role) }
            default: []
            }
        return roles.contains { if case .tenant? = $0 { true } else { false } }
    }

    private func event(of operation: Transaction.Operation, _ change: Change) -> ChangeRecord.Event? {
        func name(_ id: NodeID) -> String { change.before?.nodes[id]?.name ?? id.description }
        switch operation {
        case .putKey(let key):
            return .init(
                kind: "key", name: key.name,
                text: "\(change.before?.keys[key.name] == nil ? "created" : "replaced"), role \(key.role)")
        case .deleteKey(let name): return .init(kind: "key", name: name, text: "deleted")
        case .addClient(let client):
            return .init(
                kind: "certificate", name: client.name, text: "issued, role \(client.role), serial \(client.serial)")
        case .revokeClient(let client):
            return .init(
                kind: "certificate", name: clients[client.serial]?.name ?? "", text: "revoked, serial \(client.serial)")
        case .putToken(let token): return .init(kind: "token", name: token.id, text: "created")
        case .deleteToken(let id): return .init(kind: "token", name: id, text: "deleted")
        case .join(_, _, let node, _), .putNode(let node):
            let old = change.before?.nodes[node.id]?.peerAddress
            // A renumbering first gives each node a placeholder address.
            return old == node.peerAddress || node.peerAddress.hasSuffix(".invalid:1")
                ? nil
                : .init(
                    kind: "node", name: node.name, text: "\(old == nil ? "joined at" : "moved to") \(node.peerAddress)")
        case .setRole(let id, let role): return .init(kind: "node", name: name(id), text: "became a \(role.word)")
        case .removeNode(let id): return .init(kind: "node", name: name(id), text: "removed")
        case .setFormat(let format):
            return .init(kind: "cluster", name: cluster?.name ?? "", text: "has format \(format)")
        case .endTrial(let revision) where !change.isUndo:
            return .init(kind: ReleasedText.revisionEventKind, name: "\(revision)", text: "confirmed")
        case .undoes(let revision):
            return .init(kind: ReleasedText.revisionEventKind, name: "\(revision)", text: "taken back")
        default: return nil
        }
    }
}
