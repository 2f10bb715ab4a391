// SPDX-License-Identifier: Apache-2.0
import Answers
import Endpoints
import Fields
import HTTP
import Machines
import Store
import Topology

/// Endpoints for the changes of the past.
struct HistoryEndpoints {
    let node: any ReplicatedNode

    var all: [Endpoint] { [list, latest, undo, confirm] }

    private static let mostItems = 200
    private static let credentials = ["key", "certificate", "token"]
    private static let revision = Endpoint.Parameter(
        name: "revision", place: .path, schema: .integer(1...Int.max), text: "The change.")

    private var list: Endpoint {
        .typed(
            .get, "/v1/history", id: "history", "Who changed what, latest first.",
            [
                .query(
                    "kind", .string(values: ObjectKind.all.map(\.name) + Self.credentials + ["node"]),
                    "Only changes of this kind."),
                .query("name", .string(), "Only objects with this name or name suffix."), .tenant,
                .query("all", .boolean, "Include automatic changes by nodes and plugins. Default: only with `name`."),
                .query("before", .integer(1...Int.max), "Only earlier revisions."),
                .query("limit", .integer(1...1000), "Default: 20."), .stale,
            ]
        ) { [node] call in
            let state = try await node.state(for: call)
            _ = try call.tenant
            guard state.format >= ChangeLog.format else {
                throw StoreRefusal.refused("the cluster keeps no history yet", "selvage cluster upgrade enables it")
            }
            let before = UInt64(try call.number("before", 1...Int.max) ?? .max)
            let limit = try call.number("limit", 1...1000) ?? 20
            let wantsAll = try call.flag("all") || call.query["name"] != nil
            return try await node.search(for: call.caller) {
                var found: [HistoryAnswer] = []
                for revision in state.changeLog.revisions.reversed() where revision < before && found.count < limit {
                    guard let record = state.changeLog[revision], wantsAll || !record.isAutomatic,
                        let answer = try Self.answer(record, state, call)
                    else { continue }
                    found.append(answer)
                }
                return found
            }
        }
    }

    private static func answer(_ record: ChangeRecord, _ state: ClusterState, _ call: Call) throws -> HistoryAnswer? {
        let tenant = try call.tenant
        func isMeant(_ kind: String, _ name: String) -> Bool {
            call.query["kind"] ?? kind == kind && call.query["name"].map { ("/" + name).hasSuffix("/" + $0) } ?? true
        }
        let changes = try record.changes { (tenant == nil || $0.tenant == tenant) && isMeant($0.kind.name, $0.name) }
            .filter(\.isVisible)
        let events = record.events.filter {
            tenant == nil && isMeant($0.kind, $0.name)
                && (call.caller.role == .operator || !credentials.contains($0.kind))
        }
        if changes.isEmpty, events.isEmpty { return nil }
        let (renames, others) = changes.separatingRename
        let author = record.author
        // A tenant learns only the names of its own keys and certificates.
        let roles =
            state.keys.values.filter { author.principal == .key($0.name) }.map(\.role.description)
            + state.clients.values.filter { author.principal == .certificate($0.name) }.map(\.role)
        let isKnown =
            call.caller.tenant == nil || author.principal == .cluster
            || Set(roles) == [call.caller.role?.description ?? ""]
        return HistoryAnswer(
            revision: record.revision, time: rfc3339(record.time),
            who: isKnown ? author.principal.description : "somebody else",
            origin: isKnown ? author.origin : nil,
            isAutomatic: record.isAutomatic, confirmSeconds: state.trials[record.revision]?.seconds,
            items: events.map { .init(action: "event", kind: $0.kind, name: $0.name, changes: [$0.text]) }
                + (renames + others.prefix(mostItems).map(PlanAnswer.Item.init)),
            count: events.count + renames.count + others.count)
    }

    private var latest: Endpoint {
        .typed(
            .get, "/v1/history/latest", id: "latest-changes",
            "The caller's latest changes that can be undone or confirmed.", []
        ) { [node] call in
            let state = try await node.state(for: call)
            return try await node.search(for: call.caller) { try LatestChanges(of: call.caller, in: state) }
        }
    }

    private var undo: Endpoint {
        Endpoint(
            method: .post, path: "/v1/history/{revision}/undo", id: "undo", tag: "changes",
            summary: "Undo a change, unless its objects were changed again.", access: .known,
            parameters: [
                Self.revision, .dryRun, .enforce, .force, .allowDisconnect, .wait,
                .waitSeconds,
            ],
            answers: [.init(status: 200, text: "The planned or applied changes.", schema: Schemas.plan)],
            problems: [404, 409, 422, 503], effort: .long
        ) { [node] call in
            let revision = try Self.revision(in: call)
            return try .json(
                try await PlanAnswer(for: call, on: node) { draft in
                    let before = draft.topology
                    let changes = try draft.undo(revision, for: call)
                    var after = before
                    for change in changes { after[change.key] = change.after }
                    let warnings = after.strandedWorkloads(of: Set(changes.compactMap(\.key.tenant)), since: before)
                    let note = warnings.isEmpty ? nil : warnings.joined(separator: "\n")
                    return (changes.filter(\.isVisible).map(PlanAnswer.Item.init), note)
                })
        }
    }

    private var confirm: Endpoint {
        .typed(
            .post, "/v1/history/{revision}/confirm", id: "confirm", "Keep a change that was applied with `confirm`.",
            [Self.revision]
        ) { [node] call in
            let revision = try Self.revision(in: call)
            try call.mayWrite(call.caller.tenant)
            _ = try await node.write(for: call, from: .confirmed) { draft in
                guard let trial = draft.state.trials[revision],
                    call.caller.tenant == nil || trial.tenant == call.caller.tenant
                else {
                    throw APIError(.notFound, [Trial.absence(at: revision)])
                }
                draft.add(.endTrial(revision))
            }
            return Confirmation(revision: revision)
        }
    }

    private struct LatestChanges: Codable {
        /// Skips undos and what they took back, so that repeated undos go further back.
        var undoable: UInt64?
        var unconfirmed: UInt64?

        init(of caller: Caller, in state: ClusterState) throws {
            let principal = ChangeAuthor(stored: caller.author).principal
            var undone: Set<String> = []
            for case let record? in state.changeLog.revisions.reversed().map({ state.changeLog[$0] }) {
                let isTrial = state.trials[record.revision] != nil
                guard undoable == nil || isTrial, record.author.principal == principal || !record.events.isEmpty else {
                    continue
                }
                let changes = try record.changes().filter(\.isVisible)
                if changes.isEmpty || undone.contains("\(record.revision)") { continue }
                undone.formUnion(record.events.filter { $0.kind == ReleasedText.revisionEventKind }.map(\.name))
                // Keys of different tenants may have the same name.
                guard record.events.isEmpty, changes.allSatisfy({ [nil, $0.key.tenant].contains(caller.tenant) }) else {
                    continue
                }
                // Container plugins share the operator's socket. Renaming a container's port looks like their work.
                let isRename =
                    changes.count > 1
                    && changes.contains { ($0.after ?? $0.before)?.as(Port.self)?.originalName != nil }
                if !record.isAutomatic || isRename { undoable = undoable ?? record.revision }
                if isTrial { unconfirmed = unconfirmed ?? record.revision }
            }
        }
    }

    private struct Confirmation: Codable { var revision: UInt64 }

    private static func revision(in call: Call) throws(APIError) -> UInt64 {
        guard let revision = UInt64(call.part("revision")) else { throw .badRequest("revision isn't a number") }
        return revision
    }
}

extension PlanAnswer.Item {
    init(_ change: ObjectChange) {
        self.init(
            action: change.action.rawValue, kind: change.key.kind.name, name: change.key.name, changes: change.lines)
    }
}

extension [ObjectChange] {
    /// The log stores a rename as deletions and creations. It is recognized by an object that returns unchanged under another name.
    fileprivate var separatingRename: (renames: [PlanAnswer.Item], others: Self) {
        // A device's ports and links are renamed with it.
        let moved = filter { $0.action != .update }
        let main = moved.contains { $0.key.kind != Port.kind } ? moved.filter { $0.key.kind != Port.kind } : moved
        guard main.count == 2, let old = main.compactMap(\.before).first, let new = main.compactMap(\.after).first,
            old.kind == new.kind, old.key.tenant == new.key.tenant,
            2 * moved.count(where: { $0.after == nil }) == moved.count
        else { return ([], self) }
        let isSame =
            if let port = new.as(Port.self), let former = old.as(Port.self) {
                port.isRenamed(from: former)
            } else {
                old.value(.manifest) == new.value(.manifest)
            }
        guard isSame else { return ([], self) }
        let item = PlanAnswer.Item(
            action: Plan.Action.update.rawValue, kind: new.kind.name, name: new.key.name,
            changes: ["renamed from \(old.key.name)"])
        return ([item], filter { $0.action == .update })
    }
}
