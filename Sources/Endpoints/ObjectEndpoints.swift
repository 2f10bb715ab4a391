// SPDX-License-Identifier: Apache-2.0
import Fields
import HTTP
import Machines
import Store
import Topology
import Wire

extension ObjectKind {
    /// The route of one object.
    var path: String { "/v1/\(plural)" + naming.parts.map { "/{\($0)}" }.joined() }
    package var parameters: [Endpoint.Parameter] {
        naming.parts.map { .path($0, $0 == "name" ? "The \(words)'s own name." : "The \($0).") }
    }

    /// Keys of answers that aren't fields. Clients send them back.
    var ignoredKeys: [String] {
        self == Bridge.kind ? Self.commonKeys + ["mtu"] : Self.commonKeys
    }
    private static let commonKeys = ["name", "created", "revision"]

    var readParameters: [Endpoint.Parameter] {
        [.stale]
            + (layout == .inTenant
                ? [.query("all", .boolean, "Include tenants that have objects, but no settings.")] : [])
    }

    package func key(_ call: Call) throws(APIError) -> ObjectKey {
        let parts = call.path.values
        guard let key = ObjectKey(self, checking: parts) else {
            throw .notFound("\(name) \(parts.joined(separator: "/"))")
        }
        return key
    }

    fileprivate func key(inBodyOf call: Call) throws(APIError) -> ObjectKey {
        let given = call.json["name"]?.text
        guard let given, let key = ObjectKey(self, given) else {
            throw .invalid(
                given ?? name, "is not the name of a \(name)", "set name: \(naming.parts.joined(separator: "/"))")
        }
        return key
    }
}

/// Reading and changing the topology's objects, the same for each kind.
package struct ObjectEndpoints {
    private let node: any ReplicatedNode

    package init(node: any ReplicatedNode) { self.node = node }

    package var all: [Endpoint] {
        ObjectKind.all.flatMap { [list($0), create($0), read($0), replace($0), patch($0), delete($0)] }
    }

    /// The state to answer from.
    package static func state(_ call: Call, _ node: any ReplicatedNode) async throws -> ClusterState {
        if try !call.flag("stale") { try await node.replica.barrier() }
        return node.replica.state
    }

    /// Submits a change and returns its revision.
    package static func submit(
        _ operations: [Transaction.Operation], _ preconditions: [Transaction.Precondition],
        _ node: any ReplicatedNode
    ) async throws -> UInt64 {
        switch try await node.replica.submit(operations, preconditions: preconditions) {
        case .done(let revision): return revision
        case .failed(let failure, let problems): throw APIError(failure, problems)
        }
    }

    /// Waits for the nodes, if that is wanted.
    package static func wait(_ call: Call, _ revision: UInt64, _ node: any ReplicatedNode) async throws -> WaitAnswer? {
        guard try call.flag("wait") else { return nil }
        let seconds = try call.number("waitSeconds", 1...300) ?? 10
        return await node.wait(for: revision, seconds: Double(seconds))
    }

    // MARK: - Reading

    private func list(_ kind: ObjectKind) -> Endpoint {
        var parameters: [Endpoint.Parameter] = [
            .query("limit", .integer(1...5000), "Objects per page. Default: 500."),
            .query(
                "after", .name(kind.naming.rawValue),
                "Continue after this name: `next` of the previous page."),
        ]
        // Version 0.2.0 of the command sends these whatever it lists.
        let ignored = "Accepted but ignored for \(kind.plural)."
        let filters: [Endpoint.Parameter] = [
            .query("tenant", .string(), kind.naming == .plain ? ignored : "Only this tenant's objects."),
            .query(
                "device", kind.naming == .ofDevice ? .name(2) : .string(),
                kind.naming == .ofDevice ? "Only ports of this device, `tenant/device`." : ignored),
            .query("host", .string(), kind.naming == .ofDevice ? "Only ports on this host." : ignored),
        ]
        parameters = filters + parameters + kind.readParameters
        return Endpoint(
            method: .get, path: "/v1/\(kind.plural)", id: "list-\(kind.plural)", tag: kind.plural,
            summary: "List \(kind.plural), in order of name.", access: .known, parameters: parameters,
            answers: [.init(status: 200, text: "A page.", schema: Schemas.page(kind))], problems: [400, 503]
        ) { [node] call in
            let limit = try call.number("limit", 1...5000) ?? 500
            let (tenant, device) = (try call.tenant, call.query["device"])
            if kind.naming == .ofDevice, let device, DevicePath(device) == nil {
                throw APIError.badRequest("device is \"\(device)\": write tenant/device")
            }
            if let after = call.query["after"], ObjectKey(kind, after) == nil {
                throw APIError.badRequest("after=\(after): not the name of a \(kind.name)")
            }
            if kind.naming == .plain { try call.mayRead(nil) }
            let state = try await ObjectEndpoints.state(call, node)
            let keys =
                try call.flag("all")
                ? state.topology.tenants.compactMap { ObjectKey(kind, $0) }
                : state.topology.keys(of: kind, tenant: tenant, device: device, host: call.query["host"])
            let (page, hasMore) = Topology.page(of: keys, after: call.query["after"] ?? "", limit: limit)
            let items = page.map {
                call.caller.json(
                    state.topology[$0] ?? TopologyObject(kind.type.init($0)), state.version(of: $0), in: state.topology)
            }
            var answer: Value = ["revision": .integer(Int(state.topology.revision)), "items": .array(items)]
            if hasMore { answer["next"] = page.last.map { .string($0.name) } }
            return .json(answer)
        }
    }

    private func read(_ kind: ObjectKind) -> Endpoint {
        Endpoint(
            method: .get, path: kind.path, id: "get-\(kind.name)", tag: kind.plural,
            summary: "One \(kind.name).", access: .known, parameters: kind.parameters + kind.readParameters,
            answers: [.init(status: 200, text: "The \(kind.name).", schema: Schemas.object(kind))],
            problems: [404, 503]
        ) { [node] call in
            let key = try kind.key(call)
            try call.mayRead(key.tenant)
            let state = try await ObjectEndpoints.state(call, node)
            if state.version(of: key) == nil, try !call.flag("all") { throw APIError.notFound("\(key)") }
            return try ObjectEndpoints.reply(key, state, 200, caller: call.caller)
        }
    }

    /// A tenant exists as soon as it has objects, with default settings.
    private static func find(_ key: ObjectKey, _ topology: Topology) throws(APIError) -> TopologyObject {
        if let object = topology[key] { return object }
        guard key.kind.layout == .inTenant, topology.tenants.contains(key.name) else { throw .notFound("\(key)") }
        return TopologyObject(key.kind.type.init(key))
    }

    static func reply(
        _ key: ObjectKey, _ state: ClusterState, _ status: Int, _ wait: WaitAnswer? = nil, caller: Caller
    ) throws -> Reply {
        try reply(find(key, state.topology), state.version(of: key), in: state.topology, status, wait, caller)
    }

    static func reply(
        _ object: TopologyObject, _ version: ClusterState.Version?, in topology: Topology?, _ status: Int,
        _ wait: WaitAnswer?, _ caller: Caller
    ) -> Reply {
        var headers = [("ETag", "\"\(version?.modified ?? 0)\"")]
        if status == 201 { headers.append(("Location", "/v1/\(object.kind.plural)/\(object.key.name)")) }
        if let wait {
            headers.append(("Selvage-Applied", wait.applied.joined(separator: ",")))
            headers.append(("Selvage-Lagging", wait.lagging.joined(separator: ",")))
            headers.append(("Selvage-Unreachable", wait.unreachable.joined(separator: ",")))
        }
        return .json(caller.json(object, version, in: topology), status: status, headers: headers)
    }

    // MARK: - Changing

    private func create(_ kind: ObjectKind) -> Endpoint {
        Endpoint(
            method: .post, path: "/v1/\(kind.plural)", id: "create-\(kind.name)", tag: kind.plural,
            summary: "Create a \(kind.name).", access: .known,
            parameters: [.wait, .waitSeconds]
                + (kind == Port.kind
                    ? [
                        .query(
                            "assign", .boolean,
                            "Add a free address of each family that the bridge has and the port lacks.")
                    ] : []),
            body: .init(type: "application/json", schema: Schemas.object(kind)),
            answers: [.init(status: 201, text: "Created.", schema: Schemas.object(kind))],
            problems: [409, 422, 503], effort: .brief,
            shortcut: shortcut { [replica = node.replica] call in
                let key = try kind.key(inBodyOf: call)
                return try Put(key, call, [.revision(key, 0)], status: 201, replica)
            }
        ) { [node] call in
            let key = try kind.key(inBodyOf: call)
            if try call.flag("assign") { return try await Task { try await createWithAddresses(key, call) }.value }
            try await node.replica.catchUp()
            return try await Put(key, call, [.revision(key, 0)], status: 201, node.replica).reply(to: call, node)
        }
    }

    /// A leader usually has nothing to wait for before it submits a change.
    private func shortcut(_ read: @escaping @Sendable (Call) throws -> Put) -> Endpoint.Shortcut {
        Endpoint.Shortcut(
            isOpen: { [replica = node.replica] in replica.isCaughtUp }, run: { try read($0).reply(by: $1) })
    }

    /// Walks the bridge's ports, so it must not run on the event loop.
    private func createWithAddresses(_ key: ObjectKey, _ call: Call) async throws -> Reply {
        try await node.replica.edit { edit in
            guard var port = try call.object(key, from: call.json, edit.base).as(Port.self), edit.base[key] == nil
            else {
                throw APIError(.conflict, [Problem(key.name, "exists already", remedy: "choose another name")])
            }
            guard let bridge = edit.base.bridges[key.path] else {
                throw APIError.invalid(key.name, "\(key.path) is no bridge", "create the bridge first")
            }
            port.addresses = try AddressPool(of: bridge, in: edit.base).addresses(
                for: key.ownName, wanted: port.addresses.map(\.address))
            edit.put(port)
        }
        let state = node.replica.state
        return try Self.reply(
            key, state, 201, try await Self.wait(call, state.topology.revision, node), caller: call.caller)
    }

    private func replace(_ kind: ObjectKind) -> Endpoint {
        var parameters = kind.parameters + [.ifMatch, .wait, .waitSeconds]
        if kind.naming == .ofDevice {
            parameters.append(
                .query("moves", .boolean, "The machine moves to the other interface: its learned MAC stays known."))
        }
        return Endpoint(
            method: .put, path: kind.path, id: "put-\(kind.name)", tag: kind.plural,
            summary: "Create or replace a \(kind.name).", access: .known, parameters: parameters,
            body: .init(type: "application/json", schema: Schemas.object(kind)),
            answers: [
                .init(status: 200, text: "Saved.", schema: Schemas.object(kind)),
                .init(status: 201, text: "Created.", schema: Schemas.object(kind)),
            ], problems: [404, 409, 412, 422, 503], effort: .brief,
            shortcut: shortcut { [replica = node.replica] call in
                let key = try kind.key(call)
                return try Put(key, call, try ObjectEndpoints.condition(key, call), replica)
            }
        ) { [node] call in
            let key = try kind.key(call)
            let condition = try ObjectEndpoints.condition(key, call)
            try await node.replica.catchUp()
            return try await Put(key, call, condition, node.replica).reply(to: call, node)
        }
    }

    private func patch(_ kind: ObjectKind) -> Endpoint {
        let schema = Schemas.object(kind)
        return Endpoint(
            method: .patch, path: kind.path, id: "patch-\(kind.name)", tag: kind.plural,
            summary: "Change some fields of a \(kind.name) (RFC 7396). `null` restores a default.", access: .known,
            parameters: replace(kind).parameters, body: .init(type: "application/merge-patch+json", schema: .map(.any)),
            answers: [.init(status: 200, text: "Saved.", schema: schema)], problems: [404, 409, 412, 422, 503]
        ) { [node] call in
            let (key, wanted) = (try kind.key(call), try ObjectEndpoints.condition(try kind.key(call), call))
            try call.mayWrite(key.tenant)
            // A misspelled key with `null` would vanish in the merge.
            _ = try call.reading {
                $0.members(
                    call.json, key.label,
                    known: kind.type.keys.properties.map(\.name) + kind.ignoredKeys)
            }
            var attempts = 16
            while true {
                let state = try await ObjectEndpoints.state(call, node)
                var whole = call
                whole.json = try ObjectEndpoints.find(key, state.topology).value(patchedBy: call.json)
                if let problem = schema.problem(whole.json) {
                    throw APIError.invalid(key.label, problem, "correct the patch")
                }
                do {
                    let conditions = wanted + [.revision(key, state.version(of: key)?.modified ?? 0)]
                    return try await Put(key, whole, conditions, status: 200, node.replica).reply(to: whole, node)
                } catch let error as APIError where error.type == "conflict" && wanted.isEmpty && attempts > 0 {
                    attempts -= 1
                }
            }
        }
    }

    private static func condition(_ key: ObjectKey, _ call: Call) throws(APIError) -> [Transaction.Precondition] {
        guard let text = call.ifMatch else { return [] }
        guard let revision = UInt64(text) else {
            throw APIError.badRequest("If-Match is \"\(text)\": use the revision that was read")
        }
        return [.revision(key, revision)]
    }

    /// Describes a refused deletion by the object's users. The log only finds that they would name something that doesn't exist.
    private static func inUse(_ key: ObjectKey, _ problems: [Problem], _ cascade: Bool, _ topology: Topology)
        -> APIError
    {
        func list(_ names: [String]) -> String {
            names.prefix(5).joined(separator: ", ") + (names.count > 5 ? " and \(names.count - 5) more" : "")
        }
        let monitors = topology.monitors(on: key)
        let ports = topology.parts(of: key).filter { !monitors.contains($0) }.map(\.ownName)
        if !cascade, !ports.isEmpty {
            return .invalid(
                key.name, "has \(ports.count) port\(ports.count == 1 ? "" : "s"): \(list(ports))",
                "delete them first, or with it: --cascade (cascade=true)")
        }
        if !cascade, key.kind.naming == .ofDevice, let peer = topology.cascade(of: key).first {
            return .invalid(key.name, "is linked to \(peer.name)", "--cascade (cascade=true) deletes both")
        }
        return .invalid(
            key.description, "is still used by \(list(Set(problems.map(\.object)).sorted()))",
            key == .host(key.name)
                ? "selvage unbind or selvage migrate takes a port off its host" : "change or delete that first")
    }

    /// Deletes an object and its cluster-created dependents, which may change concurrently.
    private static func delete(
        _ key: ObjectKey, _ call: Call, _ cascade: Bool, _ conditions: [Transaction.Precondition],
        _ node: any ReplicatedNode
    ) async throws -> UInt64 {
        for _ in 0..<3 {
            let operations = try call.deletion(of: key, cascade: cascade, node.replica.state.topology)
            do { return try await submit(operations, conditions, node) } catch {
                // The local replica now has the state that caused the refusal.
                let now = try call.deletion(of: key, cascade: cascade, node.replica.state.topology)
                if now.count == operations.count { throw error }
            }
        }
        return try await submit(
            try call.deletion(of: key, cascade: cascade, node.replica.state.topology), conditions, node)
    }

    private func delete(_ kind: ObjectKind) -> Endpoint {
        Endpoint(
            method: .delete, path: kind.path, id: "delete-\(kind.name)", tag: kind.plural,
            summary: "Take a \(kind.name) away.", access: .known,
            parameters: kind.parameters + [
                .query(
                    "cascade", .boolean, "Also delete dependent objects: ports, and the other ends of links."),
                .ifMatch, .wait, .waitSeconds,
            ], answers: [.init(status: 200, text: "Deleted.", schema: Schemas.change)],
            problems: [404, 409, 412, 422, 503]
        ) { [node] call in
            let key = try kind.key(call)
            try call.mayWrite(key.tenant)
            let cascade = try call.flag("cascade")
            let conditions = try ObjectEndpoints.condition(key, call)
            try await node.replica.catchUp()
            let dependents = cascade ? node.replica.state.topology.cascade(of: key) : nil
            let revision: UInt64
            do {
                revision = try await ObjectEndpoints.delete(key, call, cascade, conditions, node)
            } catch let error as APIError {
                if error.type == "conflict", call.ifMatch != nil {
                    throw APIError(412, error.type, error.title, error.detail, problems: error.problems)
                }
                let topology = node.replica.state.topology
                if error.type == "invalid" { throw ObjectEndpoints.inUse(key, error.problems, cascade, topology) }
                if error.status == 404, kind.layout == .inTenant, topology.tenants.contains(key.name) {
                    throw APIError(
                        .notFound,
                        [
                            Problem(
                                key, "has no settings to delete",
                                remedy: "to delete all its objects, apply the manifest  tenants: { \(key.name): {} }")
                        ])
                }
                throw error
            }
            return try .json(
                ChangeAnswer(
                    revision: revision, wait: try await ObjectEndpoints.wait(call, revision, node),
                    dependents: dependents?.sorted().map(\.description)))
        }
    }
}
