// SPDX-License-Identifier: Apache-2.0
import Answers
import Editing
import Endpoints
import Fields
import FoundationEssentials
import HTTP
import Machines
import Manifest
import NIOCore
import Store
import Topology

/// Endpoints for several objects at once, such as transactions and manifests.
struct ChangeEndpoints {
    let node: any ReplicatedNode
    let events = WatchEvents()

    var all: [Endpoint] { [transaction, apply, edits, allow, export, watch] }

    private static func key(_ item: Value) throws(APIError) -> ObjectKey {
        let (kind, name) = (item["kind"]?.text ?? "", item["name"]?.text ?? "")
        guard let kind = ObjectKind.named(kind), let key = ObjectKey(kind, name) else {
            throw .invalid(name, "is not the name of a \(kind)", "write tenant/device/port, tenant/device or a name")
        }
        return key
    }

    private var transaction: Endpoint {
        Endpoint(
            method: .post, path: "/v1/transactions", id: "transact", tag: "changes",
            summary: "Change several objects atomically.", access: .known,
            parameters: [.force, .allowDisconnect, .wait, .waitSeconds],
            body: .init(type: "application/json", schema: Schemas.transaction),
            answers: [.init(status: 200, text: "Committed.", schema: Schemas.change)],
            problems: [404, 409, 422, 503]
        ) { [node] call in
            var conditions: [Transaction.Precondition] = []
            for condition in call.json["preconditions"]?.items ?? [] {
                let key = try ChangeEndpoints.key(condition)
                try call.mayRead(key.tenant)
                conditions.append(.revision(key, condition["revision"]?.text.flatMap(UInt64.init) ?? 0))
            }
            let written = try await node.write(for: call) { draft in
                draft.conditions = conditions
                for operation in call.json["operations"]?.items ?? [] {
                    let key = try ChangeEndpoints.key(operation)
                    try call.mayWrite(key.tenant)
                    if operation["action"] == "delete" {
                        draft.delete(key, cascade: operation["cascade"] == true, for: call.caller)
                    } else if let value = operation[key.kind.identifier] {
                        draft.put(try call.object(key, from: value, &draft))
                    } else {
                        throw APIError.invalid(
                            key.name, "the put operation has no object",
                            "add \(key.kind.identifier): {...} beside kind, name and action")
                    }
                }
                return try ChangeAnswer(&draft)
            }
            let isOfZones = try (call.json["operations"]?.items ?? []).contains {
                try Self.key($0).kind == TunnelZone.kind
            }
            var answer = written.result
            answer.revision = written.revision
            answer.wait = try await node.wait(for: written.revision, ifWantedBy: call, isOfZones: isOfZones)
            return try .json(answer)
        }
    }

    // MARK: - Manifests

    private var apply: Endpoint {
        Endpoint(
            method: .post, path: "/v1/apply", id: "apply", tag: "changes",
            summary: "Update tenants to match a manifest.", access: .known,
            parameters: [
                .dryRun,
                .query("dry-run", .boolean, "Alias of `dryRun`."),
                .enforce, .impact, .confirm,
                .query("merge", .boolean, "Add the manifest to the existing objects, and remove nothing."),
                .allowDisconnect,
                .query(
                    "base", .string(),
                    "`Selvage-Base` of the export that was edited, or `new`. Fails if the tenant has changed since."),
                .query("keep", .boolean, "Keep devices and ports that the manifest omits."),
                .query(
                    "lab", .boolean,
                    "For labs: apply the lab section, and delete tenants that the manifest omits."),
                .query("file", .string(), "The manifest's name in errors."), .force, .wait, .waitSeconds,
            ], body: .init(type: "application/yaml", schema: .string()),
            answers: [.init(status: 200, text: "The planned or applied changes.", schema: Schemas.plan)],
            problems: [409, 422, 503]
        ) { [node] request in
            var call = request
            // A merge would tell a viewer whether it has guessed a secret.
            call.isPreviewByViewer =
                try call.caller.role == .viewer && call.isDryRun && !call.flag("merge") && !call.flag("lab")
            // Refuse other viewers before parsing the manifest. A lab's manifest concerns all tenants.
            if try call.caller.role == .viewer || call.flag("lab") { try call.mayWrite(nil) }
            let text = try ManifestFile.text(of: call.body.bytes, file: call.query["file"] ?? "manifest")
            let keep = try call.flag("keep")
            let (merges, isLab) = (try call.flag("merge"), try call.flag("lab"))
            if merges, isLab || call.query["base"] != nil {
                throw APIError.badRequest("merge can't be combined with lab or base")
            }
            let answer = try await PlanAnswer(for: call, on: node, impact: isLab ? .never : .inDryRun) { draft in
                draft.honorsProtection = !isLab
                if merges { return try ChangeEndpoints.merge(text, call, &draft) }
                var (plan, note) = try ChangeEndpoints.plan(text, call, draft.state, keep)
                if call.isPreviewByViewer { plan.ignoreSecrets(in: draft.topology) }
                draft.isValidated = !keep
                for item in plan.items {
                    if let object = item.object { draft.put(object) } else { draft.delete(item.key) }
                }
                let items = plan.items.filter(\.isVisible).map { item in
                    let lost = item.action == .delete ? draft.topology[item.key]?.as(Port.self)?.binding : nil
                    let forgone =
                        item.action == .delete ? draft.topology[item.key]?.as(Expectations.self)?.summary : nil
                    return PlanAnswer.Item(
                        action: item.action.rawValue, kind: item.key.kind.name, name: item.key.name,
                        changes: item.changes + (forgone ?? [])
                            + (lost.map { ["in use: \($0.interface) on \($0.host)"] } ?? []))
                }
                return (items, note)
            }
            return try .json(answer)
        }
    }

    /// Counting takes a fraction of the time that reading and validating would.
    private static func refuseTooManyObjects(in root: Value, by caller: Caller, _ topology: Topology) throws(APIError) {
        guard caller.role != .operator else { return }
        let tenants = caller.tenant.map { [$0] } ?? root["tenants"]?.members.map(\.key) ?? []
        let limits = tenants.compactMap { topology.limit(.objectsPerChange, of: $0) }
        // A viewer's preview gets the highest limit of its tenants, and never goes without one.
        guard let limit = limits.max() ?? (caller.tenant == nil ? TenantSettings.Limit.objectsPerChange.standard : nil)
        else { return }
        let sections = (root["tenants"]?.members ?? []).flatMap(\.value.members)
        let objects = sections.filter { !["limits", "timeouts", "lifetimes"].contains($0.key) }.flatMap(\.value.members)
        // Ports and port groups may be written as lists, whose items may be maps again.
        func size(_ section: Value?) -> Int { section?.items.reduce(0) { $0 + max(1, $1.members.count) } ?? 0 }
        let listed = sections.filter { $0.key == PortGroup.kind.section }.reduce(0) { $0 + $1.value.items.count }
        let count = objects.reduce(listed) { $0 + 1 + size($1.value["ports"]) }
        guard count > limit, case let named = Set(tenants),
            case let new = count - topology.keys.count(where: { $0.tenant.map(named.contains) == true }), new > limit
        else { return }
        throw .overLimit(.objectsPerChange, of: tenants[0], new, limit, "split the change")
    }

    private static func plan(_ text: String, _ call: Call, _ state: ClusterState, _ keep: Bool) throws -> (
        Plan, note: String?
    ) {
        let isLab = try call.flag("lab")
        let file = call.query["file"] ?? "manifest"
        let parsed = try? YAMLReader.parse(text, file: file)
        if let parsed { try refuseTooManyObjects(in: parsed, by: call.caller, state.topology) }
        if let parsed, let tenant = call.caller.tenant {
            try call.refuseBGPSecrets(in: parsed["tenants"]?[tenant]?["routers"])
        }
        let manifest: Manifest
        do throws(ManifestError) {
            manifest = try ManifestReader.read(
                text, file: file, known: state.topology, includesLab: isLab, deletes: !keep && !isLab,
                author: call.caller.tenant, parsed: parsed)
        } catch {
            throw APIError(error)
        }
        // Even where nothing would change: that answer would confirm a guess about another tenant.
        for tenant in manifest.tenants { try call.mayWrite(tenant) }
        if let base = call.query["base"] {
            try ExportBase.check(base, for: manifest.tenants, in: state.topology, call.caller)
        }
        var tenants = manifest.tenants
        if isLab { tenants.formUnion(state.topology.keys.compactMap(\.tenant)) }
        let plan = Plan(
            from: state.topology, to: manifest.topology, tenants: tenants, others: manifest.others,
            running: isLab ? nil : manifest.running, removes: !keep)
        // Deleting the far end too would let a provider's manifest cut off the tenants that it forgot.
        for item in plan.items where item.action == .delete && item.key.kind.naming == .ofDevice {
            guard let far = state.topology.cascade(of: item.key).first, !tenants.contains(far.path.tenant) else {
                continue
            }
            throw APIError.invalid(
                item.key.name, "is linked to \(far.name) of another tenant, but isn't in \(file)",
                "keep the link, as selvage export shows it; or as an operator: selvage delete port \(item.key.name) --cascade"
            )
        }
        var notes = tunnelNotes(
            plan.items.filter { $0.key.tenant == nil }.map {
                ObjectChange(key: $0.key, before: state.topology[$0.key], after: $0.object)
            }, manifest.topology, call, state)
        var wanted = manifest.topology
        wanted.leases = state.topology.leases
        notes += wanted.warnings(of: tenants) + wanted.strandedWorkloads(of: tenants, since: state.topology)
        if manifest.lab != nil {
            notes.append(
                """
                the lab part is for selvage lab: its hosts and workloads are ignored here; change a running lab with \
                selvage lab apply
                """
            )
        }
        return (plan, notes.isEmpty || isLab ? nil : notes.joined(separator: "\n"))
    }

    /// Warnings about changes of hosts and zones.
    static func tunnelNotes(_ changes: [ObjectChange], _ after: Topology, _ call: Call, _ state: ClusterState)
        -> [String]
    {
        var notes = changes.filter { $0.key.kind.layout == .mapWithDefault && $0.action == .update }.map {
            "this changes the tunnels of all tenants: \($0.key), \($0.lines.joined(separator: ", "))"
        }
        if !notes.isEmpty {
            notes += Set(after.hosts.keys.flatMap(after.tunnelWarnings)).sorted().map {
                "warning: \($0)"
            }
            if call.query["wait"] != "true", after.zones.values.contains(where: { $0.afterNextStep != nil }) {
                notes.append(
                    "encryption is switched in steps that need all nodes: selvage tunnels shows when it is done")
            }
        }
        for change in changes {
            guard let host = change.after?.as(Host.self), state.node(named: host.name) != nil,
                let old = state.topology.hosts[host.name]?.tunnelAddresses
            else { continue }
            for (zone, address) in host.tunnelAddresses where old[zone] ?? address != address {
                notes.append(
                    """
                    this moves the tunnels of \(host.name) to \(address): its workloads lose connectivity unless the \
                    host has that address
                    """
                )
            }
        }
        return notes
    }

    private var export: Endpoint {
        Endpoint(
            method: .get, path: "/v1/export", id: "export", tag: "changes",
            summary: "The topology as a manifest that recreates it.", access: .known,
            parameters: [
                .query("tenant", .string(), "Only this tenant's devices."),
                .query("managed", .boolean, "Include ports with an owner, as ordinary ports."), .stale,
                .query("format", .string(values: ["yaml", "json"]), "Default: `yaml`."),
                .query(
                    "kind", .string(values: ObjectKind.editable.map(\.name)),
                    "With `name`: only the keys of one object, as `/v1/edits` sees them."),
                .query("name", .string(), "The object. The response has its full name in `Selvage-Name`."),
            ],
            answers: [.init(status: 200, text: "A manifest.", type: "application/yaml", schema: .any)],
            problems: [404, 503], effort: .long
        ) { [node] call in
            let tenant = try call.tenant
            let state = try await node.state(for: call)
            if call.query["kind"] ?? call.query["name"] != nil { return try Self.exportObject(call, state.topology) }
            // An empty export would pass for a backup.
            if let tenant, call.caller.tenant == nil, case let known = state.topology.tenants, !known.contains(tenant) {
                throw APIError(
                    .notFound,
                    [
                        Problem(
                            tenant, "there is no such tenant",
                            remedy: known.isEmpty ? "the cluster has none yet" : suggestion(tenant, known))
                    ])
            }
            let (hidesSecrets, includesManaged) = (!call.caller.seesSecrets, try call.flag("managed"))
            let text = ManifestWriter.write(
                state.topology, tenant: tenant, hidesSecrets: hidesSecrets, includesManaged: includesManaged)
            let headers =
                [("Selvage-Revision", "\(state.topology.revision)")]
                + (tenant.map { [("Selvage-Base", ExportBase.name(of: text, tenant: $0))] } ?? [])
            if call.query["format"] == "json" {
                return .json(try YAMLReader.parse(text, file: "export", isBounded: false), headers: headers)
            }
            return Reply(
                status: 200, type: "application/yaml", headers: headers, body: .bytes(ByteBuffer(string: text)))
        }
    }
}
