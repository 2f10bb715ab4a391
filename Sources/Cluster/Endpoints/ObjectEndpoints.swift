// SPDX-License-Identifier: Apache-2.0
import Answers
import Fields
import HTTP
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

    func key(inBodyOf call: Call) throws(APIError) -> ObjectKey {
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
    let node: any ReplicatedNode

    package init(node: any ReplicatedNode) { self.node = node }

    package var all: [Endpoint] {
        ObjectKind.all.flatMap { [list($0), create($0), read($0), replace($0), patch($0), delete($0)] }
    }

    private func list(_ kind: ObjectKind) -> Endpoint {
        var parameters: [Endpoint.Parameter] = [
            .query("limit", .integer(1...5000), "Objects per page. Default: 500."),
            .query(
                "after", .name(kind.naming.rawValue),
                "Continue after this name: `next` of the previous page."),
        ]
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
            let state = try await node.state(for: call)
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
            summary: "One \(kind.name).", access: .known,
            parameters: kind.parameters + kind.readParameters + [.ifNoneMatch],
            answers: [
                .init(status: 200, text: "The \(kind.name).", schema: Schemas.object(kind)),
                .init(status: 304, text: "Its revision matches `If-None-Match`."),
            ],
            problems: [404, 503]
        ) { [node] call in
            let key = try kind.key(call)
            try call.mayRead(key.tenant)
            let state = try await node.state(for: call)
            if state.version(of: key) == nil, try !call.flag("all") { throw APIError.notFound("\(key)") }
            let reply = Self.reply(try Self.find(key, state.topology), state, 200, caller: call.caller)
            let revision = state.version(of: key)?.modified ?? 0
            return call.conditions.excludes(revision)
                ? Reply(status: 304, type: "", headers: reply.headers, body: .none) : reply
        }
    }

    /// A tenant exists as soon as it has objects, with default settings.
    static func find(_ key: ObjectKey, _ topology: Topology) throws(APIError) -> TopologyObject {
        if let object = topology[key] { return object }
        guard key.kind.layout == .inTenant, topology.tenants.contains(key.name) else { throw .notFound("\(key)") }
        return TopologyObject(key.kind.type.init(key))
    }

    static func reply(
        _ object: TopologyObject, _ state: ClusterState, _ status: Int, _ wait: WaitAnswer? = nil, caller: Caller
    ) -> Reply {
        let version = state.version(of: object.key)
        var headers = [("ETag", "\"\(version?.modified ?? 0)\"")]
        if status == 201 { headers.append(("Location", "/v1/\(object.kind.plural)/\(object.key.name)")) }
        if let wait {
            headers.append(("Selvage-Applied", wait.applied.joined(separator: ",")))
            headers.append(("Selvage-Lagging", wait.lagging.joined(separator: ",")))
            headers.append(("Selvage-Unreachable", wait.unreachable.joined(separator: ",")))
        }
        return .json(caller.json(object, version, in: state.topology), status: status, headers: headers)
    }
}
