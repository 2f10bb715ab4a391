// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Topology

/// Changes the copy of a neutron-server's resources, from what its driver has read in the database.
struct Mirroring {
    /// `nil` deletes the resource.
    typealias Change = (reference: Reference, resource: Value?)

    /// So many fit into one entry of the log. The driver repeats its request while there are more.
    static let changesAtOnce = 1000

    private(set) var cloud: Cloud

    init(_ topology: Topology) throws {
        cloud = Cloud(topology)
        guard cloud.isMirror || cloud.hasNoDevices else {
            throw NeutronError(
                409, "Conflict", "the cluster has networks or routers from its built-in Neutron API: delete them first")
        }
        cloud.isMirror = true
    }

    /// The differences between the copy and some scopes, deletions first. A scope has the `items` of a `collection` that
    /// match a `filter`: one value or a list of them for each attribute.
    func changes(_ scopes: [Value]) throws -> [Change] {
        var wanted: [Reference: Value] = [:]
        for scope in scopes {
            guard let kind = Resource(plural: scope.string("collection")), let filter = scope["filter"],
                filter.isObject, scope["items"]?.isArray == true
            else {
                throw NeutronError.invalid("a scope needs collection, filter and items")
            }
            let allowed = filter.members.map { (key: $0.key, values: Set($0.value.items.compactMap(\.text))) }
            for old in cloud.all(kind, where: { old in allowed.allSatisfy { $0.values.contains(old.string($0.key)) } })
            {
                wanted[Reference(kind, old.id)] = wanted[Reference(kind, old.id)] ?? .null
            }
            let kept = Set(
                kind.attributes.map(\.name) + ["id", "router_id", "remote_address_group_id", "revision_number"])
            for item in scope.list("items") {
                guard Reading(.api).read(.uuid, item["id"], "", "id") == item.id else {
                    throw NeutronError.invalid("\(item.id) isn't a UUID")
                }
                wanted[Reference(kind, item.id)] = Value(.object(item.members.filter { kept.contains($0.key) }))
            }
        }
        let changed = wanted.filter { !Self.isSame($0.value, cloud[$0.key.kind, $0.key.id] ?? .null) }.sorted {
            $0.key < $1.key
        }
        return changed.reversed().filter { $0.value.isNull }.map { ($0.key, nil) }
            + changed.filter { !$0.value.isNull }.map { ($0.key, $0.value) }
    }

    /// Neutron also counts revisions for attributes that aren't copied, such as the status.
    private static func isSame(_ a: Value, _ b: Value) -> Bool {
        func content(_ resource: Value) -> [UInt8] {
            Value(.object(resource.members.filter { $0.key != "revision_number" }.sorted { $0.key < $1.key })).json
        }
        return content(a) == content(b)
    }

    /// Applies up to ``changesAtOnce``. Returns the reasons for those that Selvage can't follow, by id.
    mutating func apply(_ changes: [Change], _ edit: inout TopologyEdit) -> Value {
        var pending = Array(changes.prefix(Self.changesAtOnce))
        var refused: Value = [:]
        // A change may need a later one, as when an address goes from one port to another.
        for _ in 1...2 {
            refused = [:]
            Self.apply(pending[...], &cloud, &edit, &refused)
            pending.removeAll { refused[$0.reference.id] == nil }
        }
        return refused
    }

    /// Stores the driver's settings, and lets the bridges follow them and the MTU of tunnels.
    func configure(_ settings: Value, _ edit: inout TopologyEdit) throws {
        try DriverSettings.store(settings, in: &edit)
        var redrawn = edit
        var touched = cloud
        for network in cloud.all(.network) { touched[.network, network.id] = network }
        try touched.save(to: &redrawn)
        if redrawn.changed.contains(where: { $0.kind == Bridge.kind }) { edit = redrawn }
    }

    /// Applies changes, and finds those that Selvage can't follow by bisection. One such resource must not hold up all others.
    private static func apply(
        _ changes: ArraySlice<Change>, _ cloud: inout Cloud, _ edit: inout TopologyEdit, _ refused: inout Value
    ) {
        guard let first = changes.first else { return }
        var (newCloud, newEdit) = (cloud, edit)
        do {
            for (reference, resource) in changes { newCloud[reference.kind, reference.id] = resource }
            try newCloud.save(to: &newEdit)
            if let problem = newEdit.topology.problems(
                after: TopologyDifference(from: edit.topology, to: newEdit.topology)
            ).first {
                throw NeutronError.invalid("\(problem.object): \(problem.reason); \(problem.remedy)")
            }
            (cloud, edit) = (newCloud, newEdit)
        } catch {
            if changes.count == 1 { return refused[first.reference.id] = .string("\(error)") }
            apply(changes.prefix(changes.count / 2), &cloud, &edit, &refused)
            apply(changes.dropFirst(changes.count / 2), &cloud, &edit, &refused)
        }
    }
}
