// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Topology

/// The copy of a neutron-server's resources, which its driver keeps.
///
/// The driver reads `serial`, then its database, and sends both. If another worker wrote in between, it begins again. So old
/// resources never replace newer ones.
extension NeutronRequest {
    private typealias Change = (reference: Reference, resource: Value?)

    /// So many fit into one entry of the log. The driver repeats its request while there are more.
    private static let changesAtOnce = 1000

    func mirror(_ edit: inout TopologyEdit) throws -> Answer {
        guard project == nil else { throw NeutronError.forbidden("the mirror") }
        var cloud = Cloud(edit.topology)
        if method == "GET" { return (200, ["serial": .integer(cloud.serial)]) }
        guard method == "PUT" else { throw unknown }
        guard cloud.isMirror || cloud.hasNoDevices else {
            throw NeutronError(
                409, "Conflict", "the cluster has networks or routers of its own Neutron API: delete them first")
        }
        guard body.number("serial") == cloud.serial else {
            throw NeutronError(412, "Stale", "the mirror has changed: read again")
        }
        cloud.isMirror = true
        let all = try changes(cloud)
        var (pending, refused): ([Change], Value) = (Array(all.prefix(Self.changesAtOnce)), [:])
        // A change may need a later one, as when an address goes from one port to another.
        for _ in 1...2 {
            refused = [:]
            Self.apply(pending[...], &cloud, &edit, &refused)
            pending.removeAll { refused[$0.reference.id] == nil }
        }
        return (200, ["refused": refused, "more": .boolean(all.count > Self.changesAtOnce)])
    }

    /// Each of the body's `scopes` replaces the resources of a `collection` that match a `filter` by its `items`. Deletions come first.
    private func changes(_ cloud: Cloud) throws -> [Change] {
        var wanted: [Reference: Value] = [:]
        for scope in body.list("scopes") {
            guard let kind = Resource(plural: scope.string("collection")), let filter = scope["filter"],
                filter.isObject, scope["items"]?.isArray == true
            else {
                throw NeutronError.invalid("a scope has collection, filter and items")
            }
            for old in cloud.all(kind, where: { old in filter.members.allSatisfy { old[$0.key] == $0.value } }) {
                wanted[Reference(kind, old.id)] = wanted[Reference(kind, old.id)] ?? .null
            }
            let kept = Set(kind.attributes.map(\.name) + ["id", "router_id", "remote_address_group_id"])
            for item in scope.list("items") {
                guard Reading(.api).read(.uuid, item["id"], "", "id") == item.id else {
                    throw NeutronError.invalid("\(item.id) isn't a UUID")
                }
                wanted[Reference(kind, item.id)] = Value(.object(item.members.filter { kept.contains($0.key) }))
            }
        }
        let changed = wanted.filter { $0.value.json != (cloud[$0.key.kind, $0.key.id] ?? .null).json }.sorted {
            $0.key < $1.key
        }
        return changed.reversed().filter { $0.value.isNull }.map { ($0.key, nil) }
            + changed.filter { !$0.value.isNull }.map { ($0.key, $0.value) }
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
