// SPDX-License-Identifier: Apache-2.0
import Answers
import Editing
import Endpoints
import Fields
import HTTP
import Machines
import Manifest
import NIOCore
import Reachability
import Store
import Topology

/// Changes that are relative to the current objects. The node plans them again after a concurrent change, so none is lost.
extension ChangeEndpoints {
    var edits: Endpoint {
        let list = Schema.Property(
            "edits", .array(Edit.schema), required: true,
            "Applied in order and atomically; \(Edit.maxPerRequest) at most.")
        let connection = Schema.Property(
            "connection", Schema(of: TraceDenial.Connection.self),
            "Only in a dry run: a connection that should pass afterward. If it wouldn't, the plan has `failures`.")
        return Endpoint(
            method: .post, path: "/v1/edits", id: "edit", tag: "changes",
            summary: "Create, change or rename objects, or add to and remove from their lists.", access: .known,
            parameters: [.dryRun, .enforce, .impact, .confirm, .force, .allowDisconnect, .wait, .waitSeconds],
            body: .init(type: "application/json", schema: .named("Edits", [list, connection])),
            answers: [.init(status: 200, text: "The planned or applied changes.", schema: Schemas.plan)],
            problems: [404, 409, 422, 503], effort: .long
        ) { [node] call in
            try call.mayWrite(call.caller.tenant)
            let values = call.json["edits"]?.items ?? []
            guard values.count <= Edit.maxPerRequest else {
                throw APIError.invalid(
                    "edits", "has more than \(Edit.maxPerRequest) items", "send a manifest to /v1/apply?merge=true")
            }
            let edits = try values.map(Edit.init)
            // The analysis compares by name, so it would list all connections of a renamed port twice.
            let onlyRenames = values.allSatisfy { $0["action"] == "rename" }
            var deleted: ObjectKey?
            if values.count == 1, values[0]["action"] == "delete", let name = values[0]["name"]?.text {
                deleted = values[0]["kind"]?.text.flatMap(ObjectKind.named).flatMap { ObjectKey($0, name) }
            }
            let wanted = try call.json["connection"].map { try ConnectionAttempt($0, for: call) }
            if wanted != nil, try !call.isDryRun { throw APIError.badRequest("connection needs dryRun") }
            let check = wanted.map { TrafficCheck(of: $0.client.device.tenant, wanted: [$0]) }
            do {
                return try .json(
                    try await PlanAnswer(for: call, on: node, impact: onlyRenames ? .never : .always, check: check) {
                        draft in
                        let editor = try call.applying(edits, to: draft.topology)
                        draft.isRename = onlyRenames
                        return try Self.plan(editor, call, &draft)
                    })
            } catch let error as APIError where error.type == "invalid" {
                // Errors about the object itself already explain the refusal.
                guard let deleted, !error.problems.contains(where: { $0.object.hasSuffix(deleted.name) }) else {
                    throw error
                }
                throw ObjectEndpoints.explain(error, deleting: deleted, true, node.replica.state.topology)
            }
        }
    }

    static func merge(_ text: String, _ call: Call, _ draft: inout Draft) throws -> ([PlanAnswer.Item], note: String?) {
        let file = call.query["file"] ?? "manifest"
        let root = try YAMLReader.parse(text, file: file)
        let editor = try call.editing(draft.topology) { try $0.merge(manifest: root) }
        try editor.reading.check(file, text)
        return try plan(editor, call, &draft)
    }

    static func exportObject(_ call: Call, _ topology: Topology) throws -> Reply {
        guard let kind = call.query["kind"].flatMap(ObjectKind.named), let name = call.query["name"] else {
            throw APIError.badRequest("kind and name must be given together")
        }
        var found: (name: String, fields: Value) = ("", [:])
        _ = try call.editing(topology) { editor in
            let key = try editor.find(kind, name)
            found = (key.name, editor.fields(of: key))
        }
        return Reply(
            status: 200, type: "application/yaml", headers: [("Selvage-Name", found.name)],
            body: .bytes(ByteBuffer(string: ManifestWriter.write(fields: found.fields))))
    }

    /// Puts an editor's result into a draft, and describes it.
    static func plan(_ editor: Editor, _ call: Call, _ draft: inout Draft) throws -> (
        [PlanAnswer.Item], note: String?
    ) {
        let (before, after) = (editor.result.base, editor.topology)
        let changes = editor.result.changed.map { ObjectChange(key: $0, before: before[$0], after: after[$0]) }
        let tenants = Set(changes.compactMap(\.key.tenant))
        if editor.formerKeys.isEmpty {
            let known = before.unknownNames(besides: before, of: tenants).map(\.reason)
            let misspelled = after.unknownNames(besides: before, of: tenants).filter { !known.contains($0.reason) }
            if !misspelled.isEmpty { throw APIError(.invalid, misspelled) }
        } else {
            // A concurrent change may mention the old name.
            draft.pin(tenants: Set(editor.formerKeys.keys.compactMap(\.tenant)))
        }
        draft.add(editor.result)
        let vacated = Set(editor.formerKeys.values)
        let items = changes.filter { $0.isVisible && ($0.after != nil || !vacated.contains($0.key)) }.map { change in
            var item = PlanAnswer.Item(change)
            if let former = editor.formerKeys[change.key] {
                (item.action, item.changes) = (Plan.Action.update.rawValue, ["renamed from \(former.name)"])
            }
            return item
        }
        let created = tenants.subtracting(before.tenants)
        var warnings = changes.contains(where: \.affectsPackets) ? after.warnings(of: tenants) : []
        if !warnings.isEmpty { warnings.removeAll(where: before.warnings(of: tenants).contains) }
        if changes.contains(where: \.affectsPackets) { warnings += after.strandedWorkloads(of: tenants, since: before) }
        let notes =
            created.sorted().map { "tenant \($0) is new" } + editor.notes
            + tunnelNotes(changes, after, call, draft.state)
            + warnings
        return (items, notes.isEmpty ? nil : notes.joined(separator: "\n"))
    }
}

extension Call {
    func applying(_ edits: [Edit], to topology: Topology) throws -> Editor {
        try editing(topology) { editor in
            for edit in edits {
                try editor.apply(edit)
                try check(editor.reading)
            }
        }
    }

    fileprivate func editing(_ topology: Topology, _ body: (inout Editor) throws -> Void) throws -> Editor {
        var editor = Editor(topology, author: caller.tenant, hidesSecrets: !caller.seesSecrets)
        editor.vetPort = { try refuseBGPSecrets(in: $0) }
        do { try body(&editor) } catch let foreign as ForeignObject {
            try mayWrite(foreign.tenant)
            throw foreign
        }
        return editor
    }
}
