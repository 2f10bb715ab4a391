// SPDX-License-Identifier: Apache-2.0
import Fields
import Store
import TestSupport
import Testing
import Topology
import Wire

@testable import Neutron

/// The rule of ``RequestSearchTests``, for the requests of Neutron's API.
@Suite struct NeutronSearchTests {
    private static let changesPerScene = 16

    @Test func `no request of a project crosses to another project or the operator`() async throws {
        try await Site.with("{ hosts: { h1: { address: 192.0.2.1 } }, tenantLimits: {}, tenants: {} }") { site in
            let cloud = try await CloudScene(site)
            let scene = site.topology
            let acme = site.client(.tenant("acme"))
            var generator = NeutronGenerator(random: SeededRandom(seed: SeededRandom.seed), resources: cloud.resources)
            let requests = RequestSearchTests.requests / 4
            var changes = 0
            // Some attributes, such as `device_id`, store any text, and later answers repeat it.
            var stored = ""
            for number in 1...requests {
                let before = site.topology.revision
                let request = generator.next()
                let answer = await acme.send(request.method, request.path, request.body)
                var crossing = answer.status >= 500 ? "status \(answer.status)" : nil
                if let id = cloud.hidden.first(where: {
                    answer.text.contains($0) && !(stored + request.description).contains($0)
                }) {
                    crossing = "the answer names \(id)"
                }
                let isChanged = site.topology.revision != before
                if isChanged { crossing = crossing ?? cloud.crossing(in: site.topology, from: scene) }
                if let crossing {
                    Issue.record(
                        "SELVAGE_SEED=\(SeededRandom.seed), request \(number): \(crossing)\n\(request)\n\(answer.text)")
                    return
                }
                guard isChanged else { continue }
                generator.note(answer.json)
                changes += 1
                stored += request.body
                guard changes % Self.changesPerScene == 0 else { continue }
                try await site.restore(scene)
                generator.resources = cloud.resources
                stored = ""
            }
            #expect(changes > requests / 12, "too few requests are valid to search anything")
        }
    }
}

/// Two projects with a router and a floating address each, on the operator's external and shared networks.
private struct CloudScene {
    private let site: Site
    private(set) var resources: [(kind: Resource, id: String)] = []
    /// The ids of the other project's resources.
    private(set) var hidden: [String] = []
    /// The other project's ports that have machines.
    private var machines: [PortPath] = []

    init(_ site: Site) async throws {
        self.site = site
        let external = try await create(.network, ["router:external": true], by: nil)
        let shared = try await create(.network, ["shared": true], by: nil)
        try await create(.subnet, ["network_id": external, "cidr": "203.0.113.0/24", "ip_version": "4"], by: nil)
        try await create(.subnet, ["network_id": shared, "cidr": "10.9.0.0/24", "ip_version": "4"], by: nil)
        for project in ["beta", "acme"] {
            let network = try await create(.network, [:], by: project)
            let subnet = try await create(
                .subnet, ["network_id": network, "cidr": "10.0.0.0/24", "ip_version": "4"], by: project)
            let router = try await create(.router, ["external_gateway_info": ["network_id": external]], by: project)
            let linked = await site.client(.tenant(project)).call(
                "PUT", "/neutron/v2.0/routers/\(router.words())/add_router_interface", ["subnet_id": subnet])
            try #require(linked.status == 200)
            let group = try await create(.securityGroup, [:], by: project)
            try await create(.rule, ["security_group_id": group, "direction": "ingress"], by: project)
            let port = try await create(.port, ["network_id": network], by: project)
            let visitor = try await create(.port, ["network_id": shared], by: project)
            try await create(.floatingIP, ["floating_network_id": external, "port_id": port], by: project)
            for (bridge, id) in [(network, port), (shared, visitor)] where project == "beta" {
                let path = PortPath(device: Drawing.path(bridge.words()), name: id.words())
                let bound = await site.client(.operator).call(
                    "PATCH", "/v1/ports/\(path)", ["host": "h1", "interface": .string("tap\(machines.count)")])
                try #require(bound.status == 200)
                machines.append(path)
            }
        }
    }

    @discardableResult
    private mutating func create(_ kind: Resource, _ body: Value, by project: String?) async throws -> Value {
        let answer = await site.client(project.map { .tenant($0) } ?? .operator)
            .call("POST", "/neutron/v2.0/\(kind.plural)", [kind.rawValue: body])
        let id = try #require(answer.json[kind.rawValue]?["id"]?.text, "\(answer.text)")
        resources.append((kind, id))
        if project == "beta" { hidden.append(id) }
        return .string(id)
    }

    func crossing(in topology: Topology, from scene: Topology) -> String? {
        let (before, after) = (Cloud(scene), Cloud(topology))
        let own = Set(
            Resource.allCases.flatMap { before.all($0, "project_id", "acme") + after.all($0, "project_id", "acme") }
                .map(\.id))
        var foreign: Set<String> = []
        for kind in Resource.allCases {
            // Ports of routers' gateways and of floating addresses have no project.
            for resource in before.all(kind) + after.all(kind)
            where resource.project != "acme"
                && !(resource.project.isEmpty && own.contains(resource.string("device_id")))
            {
                foreign.insert(resource.id)
                if before[kind, resource.id] != after[kind, resource.id] { return "\(kind) \(resource.id) has changed" }
            }
        }
        for key in scene.keys where key.tenant != nil && foreign.contains(String(key.ownName.prefix(36))) {
            var object = topology[key]
            object?.assignedKey = scene[key]?.assignedKey ?? 0
            if object != scene[key] { return "\(key) has changed" }
        }
        let (old, new) = (Probes(scene), Probes(topology))
        let taken =
            before.all(.port) { foreign.contains($0.id) }.flatMap(\.addresses)
            + before.all(.subnet).compactMap { $0.address("gateway_ip") }
        for port in machines.compactMap({ scene.ports[$0] }) {
            let gateways = scene.ports.linked(of: port.path.device).compactMap {
                $0.peer.flatMap { scene.ports[$0]?.mac }
            }
            for address in taken {
                for frame in Probes.frames(from: port.mac, port.addresses.map(\.address), to: address, at: gateways)
                where old.send(frame, at: port.path) != new.send(frame, at: port.path) {
                    return "a frame from \(port.path) to \(address) has another verdict"
                }
            }
        }
        return nil
    }
}

/// Makes up requests from the attributes of Neutron's resources, with the ids of all projects.
private struct NeutronGenerator {
    var random: SeededRandom
    var resources: [(kind: Resource, id: String)]

    private static let addresses = [
        "203.0.113.1", "203.0.113.2", "203.0.113.3", "10.9.0.1", "10.9.0.2", "10.0.0.1", "10.0.0.9",
    ]
    private static let networks = ["203.0.113.0/24", "10.9.0.0/24", "10.0.0.0/24", "10.1.0.0/24", "0.0.0.0/0"]
    private static let words = [
        "default", "beta", "acme", "", "tcp", DeviceOwner.interface, DeviceOwner.gateway, DeviceOwner.floating,
    ]

    private mutating func chance(_ percent: Int) -> Bool { Int.random(in: 0..<100, using: &random) < percent }
    private mutating func pick<T>(_ list: [T]) -> T { list[Int.random(in: list.indices, using: &random)] }

    /// Adds a resource that was just created.
    mutating func note(_ answer: Value) {
        guard let member = answer.members.first, let kind = Resource(rawValue: member.key),
            !resources.contains(where: { $0.id == member.value.id })
        else { return }
        resources.append((kind, member.value.id))
    }

    /// An id for an attribute, mostly of the kind that its name tells.
    private mutating func id(for name: String) -> String {
        let fitting = resources.filter { name.contains($0.kind == .securityGroup ? "group" : $0.kind.rawValue) }
        return pick(fitting.isEmpty || chance(5) ? resources : fitting).id
    }

    private mutating func value(_ shape: Attribute.Shape, _ name: String) -> Value {
        switch shape {
        case .text:
            let isReference = name.hasSuffix("_id") && name != "project_id" || name.hasSuffix("groups")
            return .string(isReference ? id(for: name) : pick(Self.words))
        case .flag: return .boolean(chance(50))
        case .address: return .string(pick(Self.addresses))
        case .network: return .string(pick(Self.networks))
        case .addressOrNetwork: return .string(pick(Self.addresses + Self.networks))
        case .mac: return "02:00:00:00:00:01"
        case .any: return [:]
        case .number(let range): return .integer(range.lowerBound)
        case .choice(let words): return .string(pick(words))
        case .optional(let inner): return chance(15) ? .null : value(inner, name)
        case .list(let inner): return .array((0..<pick([0, 1, 1, 2])).map { _ in value(inner, name) })
        case .object(let shapes, let required):
            let members = shapes.sorted { $0.key < $1.key }.filter { required.contains($0.key) || chance(50) }
            return Value(.object(members.map { .init($0.key, value($0.value, $0.key)) }))
        }
    }

    private mutating func body(_ kind: Resource, isNew: Bool) -> String {
        var attributes = isNew ? kind.attributes.filter { $0.usual == nil } : []
        while chance(attributes.isEmpty ? 95 : 40) {
            let next = pick(kind.attributes)
            if !attributes.contains(where: { $0.name == next.name }) { attributes.append(next) }
        }
        let whole: Value = [kind.rawValue: Value(.object(attributes.map { .init($0.name, value($0.shape, $0.name)) }))]
        return String(decoding: whole.json, as: UTF8.self)
    }

    mutating func next() -> RequestGenerator.Request {
        let (kind, id) = pick(resources)
        let collection = "/neutron/v2.0/\(kind.plural)"
        switch Int.random(in: 0..<100, using: &random) {
        case 0..<35: return .init(method: "POST", path: collection, body: body(kind, isNew: true))
        case 35..<72: return .init(method: "PUT", path: "\(collection)/\(id)", body: body(kind, isNew: false))
        case 72..<78: return .init(method: "DELETE", path: "\(collection)/\(id)")
        case 78..<81:
            let path = "/neutron/v2.0/routers/\(self.id(for: "router"))/\(pick(["add", "remove"]))_extraroutes"
            let route = #"{"destination": "\#(pick(Self.networks))", "nexthop": "\#(pick(Self.addresses))"}"#
            return .init(method: "PUT", path: path, body: #"{"router": {"routes": [\#(route)]}}"#)
        case 81..<90:
            let name = pick(["subnet_id", "port_id"])
            let path = "/neutron/v2.0/routers/\(self.id(for: "router"))/\(pick(["add", "remove"]))_router_interface"
            return .init(method: "PUT", path: path, body: #"{"\#(name)": "\#(self.id(for: name))"}"#)
        case 90..<93: return .init(method: pick(["PUT", "DELETE"]), path: "\(collection)/\(id)/tags/red")
        case 93..<95:
            return .init(
                method: pick(["GET", "PUT", "POST"]), path: "/neutron/mirror" + pick(["", "/ports", "/comparison"]),
                body: #"{"scopes": [], "settings": {"interval": 1}}"#)
        default:
            let ends = ["", "/\(id)", "?project_id=beta", "?sort_key=project_id&marker=\(id)"]
            return .init(method: "GET", path: collection + pick(ends))
        }
    }
}
