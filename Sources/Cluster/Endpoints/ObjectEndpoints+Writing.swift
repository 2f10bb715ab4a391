// SPDX-License-Identifier: Apache-2.0
import Answers
import Fields
import HTTP
import Machines
import Store
import Topology
import Wire

/// Requests that change one object.
extension ObjectEndpoints {
    func create(_ kind: ObjectKind) -> Endpoint {
        let assign = Endpoint.Parameter.query(
            "assign", .boolean, "Add a free address of each family that the bridge has and the port lacks.")
        return Endpoint(
            method: .post, path: "/v1/\(kind.plural)", id: "create-\(kind.name)", tag: kind.plural,
            summary: "Create a \(kind.name).", access: .known,
            parameters: [.force, .wait, .waitSeconds] + (kind == Port.kind ? [assign] : []),
            body: .init(type: "application/json", schema: Schemas.object(kind)),
            answers: [.init(status: 201, text: "Created.", schema: Schemas.object(kind))],
            problems: [409, 422, 503], effort: .brief
        ) { call in
            let key = try kind.key(inBodyOf: call)
            guard try call.flag("assign") else {
                return try await put(key, call, [.revision(key, 0)]) { try call.object(key, from: call.json, &$0) }
            }
            // Walks the bridge's ports, so it must not run on the event loop.
            return try await Task { try await put(key, call) { try Self.portWithAddresses(key, call, &$0) } }.value
        }
    }

    private static func portWithAddresses(_ key: ObjectKey, _ call: Call, _ draft: inout Draft) throws -> TopologyObject
    {
        guard var port = try call.object(key, from: call.json, &draft).as(Port.self), draft.old(key) == nil else {
            throw APIError(.conflict, [Problem(key.name, "exists already", remedy: "choose another name")])
        }
        guard let bridge = draft.topology.bridges[key.path] else {
            throw APIError.invalid(key.name, "\(key.path) isn't a bridge", "create the bridge first")
        }
        port.addresses = try AddressPool(of: bridge, in: draft.topology).addresses(
            for: key.ownName, wanted: port.addresses.map(\.address))
        return TopologyObject(port)
    }

    func replace(_ kind: ObjectKind) -> Endpoint {
        var parameters = kind.parameters + [.ifMatch, .ifNoneMatch, .force, .allowDisconnect, .wait, .waitSeconds]
        if kind.naming == .ofDevice {
            parameters.append(
                .query("moves", .boolean, "The workload is migrating to the new interface: keep its learned MAC."))
        }
        return Endpoint(
            method: .put, path: kind.path, id: "put-\(kind.name)", tag: kind.plural,
            summary: "Create or replace a \(kind.name).", access: .known, parameters: parameters,
            body: .init(type: "application/json", schema: Schemas.object(kind)),
            answers: [
                .init(status: 200, text: "Saved.", schema: Schemas.object(kind)),
                .init(status: 201, text: "Created.", schema: Schemas.object(kind)),
            ], problems: [404, 409, 412, 422, 503], effort: .brief
        ) { call in
            let key = try kind.key(call)
            return try await put(key, call) { try call.object(key, from: call.json, &$0) }
        }
    }

    func patch(_ kind: ObjectKind) -> Endpoint {
        let schema = Schemas.object(kind)
        return Endpoint(
            method: .patch, path: kind.path, id: "patch-\(kind.name)", tag: kind.plural,
            summary: "Change some fields of a \(kind.name) (RFC 7396). `null` restores a default.", access: .known,
            parameters: replace(kind).parameters, body: .init(type: "application/merge-patch+json", schema: .map(.any)),
            answers: [.init(status: 200, text: "Saved.", schema: schema)], problems: [404, 409, 412, 422, 503]
        ) { call in
            let key = try kind.key(call)
            try call.mayWrite(key.tenant)
            // A misspelled key with `null` would vanish in the merge.
            _ = try call.reading {
                $0.members(call.json, key.label, known: kind.type.keys.properties.map(\.name) + kind.ignoredKeys)
            }
            return try await put(key, call, status: 200) { draft in
                let whole = try Self.find(key, draft.topology).value(patchedBy: call.json)
                if let problem = schema.problem(whole) {
                    throw APIError.invalid(key.label, problem, "correct the patch")
                }
                return try call.object(key, from: whole, patch: call.json, &draft)
            }
        }
    }

    /// Creates or replaces an object, and answers with it.
    ///
    /// - Parameter status: by default 201 for a new object, otherwise 200.
    private func put(
        _ key: ObjectKey, _ call: Call, _ conditions: [Transaction.Precondition] = [], status: Int? = nil,
        _ read: (inout Draft) throws -> TopologyObject
    ) async throws -> Reply {
        if let name = call.json["name"]?.text, name != key.name {
            throw APIError.invalid(key.name, "the body names \(name)", "leave name out, or use \(key.name)")
        }
        var place: HostInterface?
        do {
            let written = try await node.write(for: call) { draft in
                let object = try read(&draft)
                place = object.as(Port.self)?.binding
                draft.conditions = conditions
                try call.conditions.impose(on: key, &draft)
                draft.put(object)
                let note = try ChangeAnswer(&draft).note
                return (object: object, status: status ?? (draft.old(key) == nil ? 201 : 200), note: note)
            }
            let wait = try await node.wait(
                for: written.revision, ifWantedBy: call, isOfZones: key.kind == TunnelZone.kind)
            let state = node.replica.state
            // The change was made, even if another has deleted the object since.
            let object = state.topology[key] ?? written.result.object
            var reply = Self.reply(object, state, written.result.status, wait, caller: call.caller)
            reply.headers += (written.result.note ?? "").split(separator: "\n").prefix(10).map {
                ("Selvage-Note", String($0))
            }
            return reply
        } catch let error as APIError {
            throw (error.type == "invalid" ? place.flatMap { taken($0, from: key, call) } : nil) ?? error.failing(call)
        }
    }

    /// Blames a port for a taken interface. The log blames the later of the two by name, which may be the holder.
    private func taken(_ place: HostInterface, from key: ObjectKey, _ call: Call) -> APIError? {
        guard call.caller.tenant == nil, let holder = node.replica.state.topology.port(at: place), holder.key != key
        else { return nil }
        return .invalid(
            key.name, "interface \(place.interface) on host \(place.host) is already bound to \(holder.path)",
            "an interface belongs to one port: selvage unbind \(holder.path) frees it")
    }

    func delete(_ kind: ObjectKind) -> Endpoint {
        Endpoint(
            method: .delete, path: kind.path, id: "delete-\(kind.name)", tag: kind.plural,
            summary: "Delete a \(kind.name).", access: .known,
            parameters: kind.parameters + [
                .query("cascade", .boolean, "Also delete dependent objects: ports, and the other ends of links."),
                .ifMatch, .ifNoneMatch, .force, .allowDisconnect, .wait, .waitSeconds,
            ], answers: [.init(status: 200, text: "Deleted.", schema: Schemas.change)],
            problems: [404, 409, 412, 422, 503]
        ) { [node] call in
            let key = try kind.key(call)
            try call.mayWrite(key.tenant)
            let cascade = try call.flag("cascade")
            do {
                let written = try await node.write(for: call) { draft in
                    try call.conditions.impose(on: key, &draft)
                    draft.delete(key, cascade: cascade, for: call.caller)
                    var answer = try ChangeAnswer(&draft)
                    if cascade { answer.dependents = draft.topology.cascade(of: key).sorted().map(\.description) }
                    return answer
                }
                var answer = written.result
                answer.revision = written.revision
                answer.wait = try await node.wait(for: written.revision, ifWantedBy: call)
                return try .json(answer)
            } catch let error as APIError {
                throw Self.explain(error.failing(call), deleting: key, cascade, node.replica.state.topology)
            }
        }
    }

    /// Describes a refused deletion by the object's users. The log only finds that they would name something that doesn't exist.
    package static func explain(_ error: APIError, deleting key: ObjectKey, _ cascade: Bool, _ topology: Topology)
        -> APIError
    {
        if error.status == 404, key.kind.layout == .inTenant, topology.tenants.contains(key.name) {
            let remedy = "to delete all its objects, run selvage delete tenant \(key.name) --all"
            return APIError(.notFound, [Problem(key, "has no settings to delete", remedy: remedy)])
        }
        guard error.type == "invalid" else { return error }
        func list(_ names: [String]) -> String {
            names.prefix(5).joined(separator: ", ") + (names.count > 5 ? " and \(names.count - 5) more" : "")
        }
        let monitors = topology.monitors(on: key)
        let ports = topology.parts(of: key).filter { !monitors.contains($0) }.map(\.ownName)
        if !cascade, !ports.isEmpty {
            return .invalid(
                key.name, "has \(ports.count) port\(ports.count == 1 ? "" : "s"): \(list(ports))",
                "delete them first, or pass --cascade (cascade=true)")
        }
        if !cascade, key.kind.naming == .ofDevice, let peer = topology.cascade(of: key).first {
            return .invalid(key.name, "is linked to \(peer.name)", "--cascade (cascade=true) deletes both")
        }
        return .invalid(
            key.description, "is still used by \(list(Set(error.problems.map(\.object)).sorted()))",
            key == .host(key.name)
                ? "selvage unbind or selvage migrate takes a port off its host" : "change or delete that first")
    }
}

extension APIError {
    /// Only header fields count as preconditions; an object that already exists is a conflict.
    fileprivate func failing(_ call: Call) -> APIError {
        var error = self
        if type == "conflict", !call.conditions.isEmpty { error.status = 412 }
        return error
    }
}
