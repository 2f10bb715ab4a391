// SPDX-License-Identifier: Apache-2.0
import HTTP
import NIOCore
import Store
import Topology

extension Draft {
    /// Plans the inverse of a revision, and ends its trial.
    ///
    /// - Parameter part: undoes only the objects of this tenant, or those of operators for an empty name. The trial stays.
    package mutating func undo(_ revision: UInt64, part: String? = nil, for call: Call) throws -> [ObjectChange] {
        let name = "revision \(revision)"
        let all = try state.changeLog[revision]?.changes() ?? []
        guard let record = state.changeLog[revision],
            call.caller.tenant == nil || all.contains(where: { $0.key.tenant == call.caller.tenant })
        else {
            throw APIError(
                .notFound, [Problem(name, "isn't in the history", remedy: "selvage history lists the revisions")])
        }
        // Before anything names an object of another tenant.
        if let tenant = call.caller.tenant, all.contains(where: { $0.key.tenant != tenant }) {
            throw APIError(
                403, "forbidden", "Permission denied", "\(name) changed more than this tenant: ask an operator")
        }
        try call.mayWrite(call.caller.tenant ?? all.first?.key.tenant)
        guard !all.isEmpty, record.events.allSatisfy({ $0.kind == ReleasedText.revisionEventKind }) else {
            throw APIError.invalid(
                name, "isn't a topology-only change", "use selvage cluster for keys and members")
        }
        guard !record.author.principal.isNode, !all.contains(where: { $0.key.tenant == NeutronResource.tenant })
        else {
            throw APIError.invalid(
                name, "was made by a node, or for OpenStack", "undo it with the tool that requested it")
        }
        if record.author.principal.isKubernetes {
            throw APIError.invalid(name, "was made for Kubernetes", "change the resource there")
        }
        let own = all.filter { ($0.before ?? $0.after)?.content.manager != Topology.cluster }.filter {
            part == nil || part == $0.part
        }.withoutStoppedContainers(in: topology)
        if part != nil, try isRolledBack(Set(own.map(\.key)), after: revision) { return [] }
        let inverses = own.map { $0.inverse(in: topology) }
        let collisions = zip(own, inverses).filter { $1 == nil }.prefix(20).map { change, _ in
            Problem(
                "\(change.key)",
                state.version(of: change.key).map { "was changed again, last at revision \($0.modified)" }
                    ?? "was deleted since",
                remedy: "undo that first: selvage history \(change.key.kind.name) \(change.key.name)")
        }
        guard collisions.isEmpty else { throw APIError(.conflict, collisions) }
        let changes = inverses.compactMap(\.self).filter { $0.before != $0.after }.keepingMACsOfRenamedPorts()
        isUndo = true
        for change in changes where change.after == nil { delete(change.key, cascade: false, for: call.caller) }
        for case let object? in changes.map(\.after) { put(object) }
        if part != nil { return changes }
        if !changes.isEmpty || state.trials[revision] != nil { add(.undoes(revision)) }
        if state.trials[revision] != nil { add(.endTrial(revision)) }
        return changes
    }

    /// A part is rolled back once: its tenant may make the same change again.
    private func isRolledBack(_ keys: Set<ObjectKey>, after revision: UInt64) throws -> Bool {
        try keys.contains { state.version(of: $0)?.created ?? 0 > revision }
            || state.changeLog.revisions.contains {
                guard $0 > revision, let record = state.changeLog[$0], record.author.principal == .cluster else {
                    return false
                }
                return try !record.changes(where: keys.contains).isEmpty
            }
    }
}

extension [ObjectChange] {
    /// Leaves out the changes and renames of ports whose containers have stopped since.
    fileprivate func withoutStoppedContainers(in topology: Topology) -> Self {
        let stopped = compactMap { $0.after?.as(Port.self) }.filter {
            $0.takesDeclarations && topology.ports[$0.path] == nil
        }
        var deleted = DeletedPorts(compactMap { $0.after == nil ? $0.before?.as(Port.self) : nil })
        let keys = Set(stopped.map(\.key) + stopped.compactMap { deleted.takePredecessor(of: $0)?.key })
        return filter { !keys.contains($0.key) }
    }

    /// A restored port learns its MAC again, but one that only gets its old name back still has the same workload.
    fileprivate func keepingMACsOfRenamedPorts() -> Self {
        var deleted = DeletedPorts(compactMap { $0.after == nil ? $0.before?.as(Port.self) : nil })
        return map { change in
            guard change.before == nil, var port = change.after?.as(Port.self),
                let old = deleted.takePredecessor(of: port)
            else { return change }
            port.keepMAC(of: old)
            var change = change
            change.after = TopologyObject(port)
            return change
        }
    }
}

extension ObjectChange {
    /// The tenant with whose objects it is rolled back. Both ends of a link go together, with the router's tenant.
    fileprivate var part: String {
        let port = (after ?? before)?.as(Port.self)
        return (port?.kind == .bridge ? port?.peer?.device.tenant : nil) ?? key.tenant ?? ""
    }
}

extension ReplicatedNode {
    /// Takes back a change that wasn't confirmed in time, with the rights of its author.
    package func takeBack(_ revision: UInt64, _ trial: Trial) async throws {
        let caller = Caller(.cluster, role: trial.tenant.map(AccessRole.tenant) ?? .operator)
        let call = Call(caller: caller, path: .none, query: [:], body: ByteBuffer())
        func undo(part: String?) async throws {
            _ = try await write(for: call) { draft in
                if draft.state.trials[revision] != nil { _ = try draft.undo(revision, part: part, for: call) }
            }
        }
        do { try await undo(part: nil) } catch let conflict as APIError {
            // One tenant's later change must not keep the others' objects.
            let parts = Set(try replica.state.changeLog[revision]?.changes().map(\.part) ?? [])
            for part in parts.sorted() where parts.count > 1 && !Task.isCancelled { try? await undo(part: part) }
            throw conflict
        }
    }
}
