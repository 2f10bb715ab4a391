// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// The changes that turn the current topology into the desired one.
package struct Plan: Sendable, Equatable {
    /// The kind of a change.
    package enum Action: String, Sendable {
        case create
        case update
        case delete
    }

    /// The change to one object.
    package struct Item: Sendable, Equatable {
        package var action: Action
        package var key: ObjectKey
        /// The new object; `nil` for a deletion.
        package var object: TopologyObject?
        /// The differences as text; empty if only the record of the last `apply` differs.
        package var changes: [String]
        /// Whether there is something to show: an update may only record what was applied.
        package var isVisible: Bool { action != .update || !changes.isEmpty }
    }

    /// Deletions first, then the other changes, sorted by key.
    package private(set) var items: [Item] = []

    package var isEmpty: Bool { items.isEmpty }

    /// Compares the current topology with the desired one.
    ///
    /// - Parameters:
    ///   - tenants: the tenants to update; others are unchanged.
    ///   - others: the hosts and zones to update; none is deleted.
    ///   - running: the manifest's values for settings that commands change; `nil` overwrites these settings too.
    ///   - removes: whether to delete the tenants' devices and ports that aren't desired.
    package init(
        from current: Topology, to wanted: Topology, tenants: Set<String>, others: Set<ObjectKey>,
        running: RunningState? = nil, removes: Bool = true
    ) {
        func isMeant(_ key: ObjectKey) -> Bool {
            if others.contains(key) { return true }
            // Ports of a link across tenants are created and deleted with the link.
            if key.kind.naming == .ofDevice { return true }
            return key.tenant.map(tenants.contains) ?? false
        }
        for key in wanted.keys where isMeant(key) {
            guard var after = wanted[key] else { continue }
            let before = current[key]
            after.assignedKey = before?.assignedKey ?? 0
            after.keepSecrets(of: before)
            if let old = before?.as(Expectations.self), old.claims == after.as(Expectations.self)?.claims { continue }
            running?.merge(before, in: current, into: &after)
            if var port = after.as(Port.self), let old = before?.as(Port.self) {
                port.keepMAC(of: old)
                if old.originalName != nil { port.originalName = old.originalName }
                after.content = port
            }
            guard let before else {
                items.append(Item(action: .create, key: key, object: after, changes: after.content.summary))
                continue
            }
            if before == after { continue }
            // An export omits a mirror's deleted sources, and its tenant may not change an operator's mirror.
            if let old = before.as(Mirror.self), old.reservedDeletion != nil,
                old.exported(from: current) == after.as(Mirror.self)
            {
                continue
            }
            items.append(Item(action: .update, key: key, object: after, changes: Plan.changes(before, after)))
        }
        if removes {
            for key in current.keys where key.tenant.map(tenants.contains) == true && wanted[key] == nil {
                // A router's port for health checks goes only with its router.
                let isOrphan = current[key]?.as(Port.self)?.isMonitor == true && wanted.routers[key.path] == nil
                if current.manager(of: key) != nil, !isOrphan { continue }
                items.append(Item(action: .delete, key: key, object: nil, changes: []))
            }
        }
        items.sort { ($0.action == .delete ? 0 : 1, $0.key) < ($1.action == .delete ? 0 : 1, $1.key) }
    }

    /// Leaves out the differences between secrets, which would confirm a guess.
    package mutating func ignoreSecrets(in current: Topology) {
        items = items.compactMap { item in
            guard item.action == .update else { return item }
            let change = ObjectChange(key: item.key, before: current[item.key], after: item.object).withoutSecrets
            guard let before = change.before, let after = change.after, case let changes = Plan.changes(before, after),
                !changes.isEmpty
            else { return nil }
            return Item(action: .update, key: item.key, object: after, changes: changes)
        }
    }

    static func changes(_ before: TopologyObject, _ after: TopologyObject) -> [String] {
        if before.withoutRecords == after.withoutRecords { return [] }
        func compare<T: ObjectType>(_ new: T) -> [String] { before.as(T.self).map(new.changes) ?? [] }
        var changes = compare(after.content)
        if let before = before.as(Port.self), let after = after.as(Port.self), before.mac == after.mac,
            (before.learnedAt == nil) != (after.learnedAt == nil)
        {
            changes.append("mac: \(before.macOrigin) -> \(after.macOrigin)")
        }
        if let before = before.as(Host.self), let after = after.as(Host.self), before.isDrained != after.isDrained {
            changes.append("drained: \(before.isDrained) -> \(after.isDrained)")
        }
        // Rules that only change places.
        if changes.isEmpty { changes = ["order: \(after.content.labels.joined(separator: ", "))"] }
        return changes
    }
}
