// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Topology

/// A request to OpenStack's Networking API v2.0. Answering it is pure, apart from new ids.
package struct NeutronRequest: Sendable {
    /// The HTTP status and the JSON body.
    package typealias Answer = (status: Int, body: Value?)

    package var method: String
    /// The segments behind ``root``.
    package var path: [String]
    package var query: [String: [String]] = [:]
    package var body = Value.null
    /// The caller's project; `nil` for callers who see all projects.
    package var project: String?
    /// The URL at which the client reached the API.
    package var root = ""
    /// The time, as in RFC 3339.
    package var time = ""
    /// The values of `If-Match`.
    package var conditions: [String] = []
    /// Needed only if ``showsStatus``.
    package var forwarding = ForwardingPorts()

    package var showsStatus: Bool { path.count > 1 && path[1] == "ports" && ["GET", "PUT"].contains(method) }

    /// No tenant can have this name.
    package static let operatorsProject = "_admin"
    private static let extensions = [
        "allowed-address-pairs", "binding", "ext-gw-mode", "external-net", "extraroute", "net-mtu", "port-security",
        "project-id", "provider",
        "router", "security-group", "standard-attr-description", "standard-attr-revisions", "standard-attr-tag",
        "standard-attr-timestamp", "extraroute-atomic", "filter-validation", "ip-substring-filtering",
        "net-mtu-writable", "revision-if-match", "sorting",
    ]

    package init(_ method: String, _ path: String) {
        (self.method, self.path) = (
            method, path.dropLast(path.hasSuffix(".json") ? 5 : 0).split(separator: "/").map(String.init)
        )
    }

    /// The document at ``root``, which clients read before they authenticate.
    package var versions: Value {
        [
            "versions": [
                ["id": "v2.0", "status": "CURRENT", "links": [["rel": "self", "href": .string(root + "/v2.0/")]]]
            ]
        ]
    }

    package func answer(_ edit: inout TopologyEdit) throws -> Answer {
        defer { edit.claim(for: NeutronResource.owner) }
        if path.first == "mirror" { return (200, try mirror(&edit)) }
        guard path.count > 1, path[0] == "v2.0" else { throw unknown }
        if path[1] == "extensions", method == "GET" { return (200, try extensions()) }
        guard let kind = Resource(plural: path[1]) else { throw unknown }
        var session = Session(
            cloud: Cloud(edit.topology), topology: edit.topology, project: project, time: time, forwarding: forwarding)
        if project == nil, method != "GET", session.cloud.hasNoDevices {
            session.cloud.isMirror = false
            edit.delete(DriverSettings.key)
        }
        if session.cloud.isMirror, method != "GET" {
            throw NeutronError(
                409, "Conflict", "these resources are a copy of a neutron-server's: send changes to that server")
        }
        let answer = path.count == 2 ? try collection(kind, &session) : try member(kind, path[2], &session)
        if method != "GET" { try session.checkLimits() }
        try session.cloud.save(to: &edit)
        return answer
    }

    var unknown: NeutronError {
        NeutronError(404, "HTTPNotFound", "\(method) /\(path.joined(separator: "/")) isn't supported")
    }

    private func extensions() throws -> Value {
        func describe(_ alias: String) -> Value {
            ["alias": .string(alias), "name": .string(alias), "description": "", "updated": .string(time), "links": []]
        }
        if path.count == 2 { return ["extensions": .array(Self.extensions.map(describe))] }
        guard Self.extensions.contains(path[2]) else { throw unknown }
        return ["extension": describe(path[2])]
    }

    private func collection(_ kind: Resource, _ session: inout Session) throws -> Answer {
        switch method {
        case "GET":
            if kind == .securityGroup, let project, !session.cloud.isMirror { _ = session.defaultGroup(of: project) }
            let all = session.cloud.all(kind) { session.sees(kind, $0) }.map { session.view(kind, $0) }
            return (200, [kind.plural: .array(try ListQuery(kind, query).page(of: all).map(selected))])
        case "POST":
            let bulk = body[kind.plural]?.items
            if bulk?.count ?? 0 > 256 { throw NeutronError.invalid("a request can create at most 256 resources") }
            let made = try (bulk ?? [body[kind.rawValue] ?? .null]).map { try session.create(kind, from: $0) }.map {
                session.view(kind, $0)
            }
            return (201, bulk == nil ? [kind.rawValue: made[0]] : [kind.plural: .array(made)])
        default: throw unknown
        }
    }

    private func member(_ kind: Resource, _ id: String, _ session: inout Session) throws -> Answer {
        var resource = try method == "GET" ? session.find(kind, id) : session.own(kind, id)
        if method != "GET" { try checkRevision(of: resource) }
        switch (method, path.dropFirst(3).first) {
        case ("GET", nil): break
        case ("PUT", nil):
            let given = try kind.checked(body[kind.rawValue] ?? .null, isNew: false, isAdmin: project == nil)
            resource = try session.update(kind, resource, with: given)
        case ("DELETE", nil):
            try session.delete(kind, resource)
            return (204, nil)
        case ("PUT", "add_router_interface") where kind == .router:
            return (200, try session.addInterface(to: resource, body))
        case ("PUT", "remove_router_interface") where kind == .router:
            return (200, try session.removeInterface(from: resource, body))
        case ("PUT", "add_extraroutes") where kind == .router, ("PUT", "remove_extraroutes") where kind == .router:
            resource = try session.changeRoutes(
                of: resource, body["router"] ?? .null, adds: path[3] == "add_extraroutes")
        case (_, "tags"): return try tags(kind, resource, &session)
        default: throw unknown
        }
        return (200, [kind.rawValue: selected(session.view(kind, resource))])
    }

    private func tags(_ kind: Resource, _ resource: Value, _ session: inout Session) throws -> Answer {
        let (tag, old) = (path.dropFirst(4).first.map(Value.string), resource.list("tags"))
        if let tag, method != "PUT", !old.contains(tag) {
            throw NeutronError(404, "TagNotFound", "there is no such tag")
        }
        if method == "GET" { return tag == nil ? (200, ["tags": .array(old)]) : (204, nil) }
        var new = tag == nil ? [] : old.filter { $0 != tag }
        if method == "PUT" { new += tag.map { [$0] } ?? body.list("tags") } else if method != "DELETE" { throw unknown }
        let shape = Attribute.Shape.list(.text)
        guard let tags = shape.normalized(.array(new)) else {
            throw NeutronError.invalid("tags must be \(shape.words)")
        }
        session.store(kind, resource, setting: ["tags": tags])
        return method == "DELETE" ? (204, nil) : tag == nil ? (200, ["tags": tags]) : (201, nil)
    }

    private func checkRevision(of resource: Value) throws {
        let revision = resource.number("revision_number") ?? 0
        for condition in conditions where condition != "*" {
            let parts = condition.split(separator: "=")
            guard parts.count == 2, parts[0] == "revision_number", let wanted = Int(parts[1]) else {
                throw NeutronError.invalid("If-Match is \(condition): write revision_number=NUMBER")
            }
            if wanted != revision {
                throw NeutronError(
                    412, "RevisionNumberConstraintFailed",
                    "\(resource.id) has revision \(revision), not \(wanted): read it again")
            }
        }
    }

    private func selected(_ resource: Value) -> Value {
        query["fields"].map { fields in Value(.object(resource.members.filter { fields.contains($0.key) })) }
            ?? resource
    }
}
