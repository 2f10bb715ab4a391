// SPDX-License-Identifier: Apache-2.0
import Fields

extension ObjectKind {
    /// For each kind, the indices of its fields that name other objects.
    fileprivate static let references = byCode { $0.fields { $0.referent != nil } }

    /// The kinds whose objects are checked again when an object of this kind is deleted. Rules name chains and groups too.
    /// All versions must check the same objects, or they could disagree about a change.
    var users: Set<ObjectKind> {
        let byRules: [ObjectKind] =
            switch self {
            case Chain.kind, PortGroup.kind: [Chain.kind, Bridge.kind, Router.kind]
            case SecurityGroup.kind: [Chain.kind, Bridge.kind, Router.kind, SecurityGroup.kind, Pool.kind]
            case AddressGroup.kind: [Chain.kind, Router.kind, SecurityGroup.kind]
            default: []
            }
        return Set(byRules + Self.all.filter { $0.type.keys.contains { $0.referent == name } })
    }
}

extension Topology {
    /// Checks that the objects exist which fields with `naming` refer to.
    func checkReferences<T: ObjectType>(of object: T, _ found: inout [Problem]) {
        let fields = T.fields
        for index in ObjectKind.references[Int(T.kind.code) - 1] where fields[index].isSet(object) {
            let (field, tenant) = (fields[index], object.key.path.tenant)
            guard let kind = field.key.referent.flatMap(ObjectKind.named) else { continue }
            for name in field.write(object, .api).items.compactMap(\.text)
            where self[ObjectKey(kind, parts: tenant, name)] == nil {
                let remedy = "add it to tenant \(tenant), or remove it from \(field.key.name)"
                found.add(object.key.label, "\(kind.words) \(name) does not exist", remedy: remedy)
            }
        }
    }

    /// Ports and devices that rules name, but that are neither here nor `known`. Rules may outlive them, so the log accepts that.
    /// In a manifest it is a typing error, and the rule would never match.
    ///
    /// - Parameter tenants: those whose rules to check; `nil`: all.
    package func unknownNames(besides known: Topology, of tenants: Set<String>? = nil) -> [Problem] {
        var found: [Problem] = []
        // Each name is compared with each pattern of its bridge. Past this bound, names count as declared.
        var comparisonsLeft = 100_000
        func mayBeDeclared(_ path: PortPath) -> Bool {
            guard let bridge = bridges[path.device], !bridge.workloads.isEmpty else { return false }
            comparisonsLeft -= bridge.workloads.count
            return comparisonsLeft < 0 || bridge.declares(path.name)
        }
        func check(_ condition: Condition, _ object: String, _ tenant: String) {
            for port in (condition.inPorts?.value ?? []).union(condition.outPorts?.value ?? []).sorted() {
                // Each suggestion compares the name with all ports.
                guard found.count < Problem.maxReported, let path = PortPath("\(tenant)/\(port)"), ports[path] == nil,
                    known.ports[path] == nil, !mayBeDeclared(path)
                else {
                    continue
                }
                let all = ports.keys.filter { $0.device.tenant == tenant }.map { "\($0.device.name)/\($0.name)" }
                found.add(object, "port \(port) does not exist", remedy: suggestion(port, all.sorted()))
            }
            guard let device = condition.traversed.map({ DevicePath(tenant: tenant, name: $0.value) }),
                bridges[device] == nil, routers[device] == nil
            else { return }
            found.add(object, "device \(device.name) does not exist", remedy: "name a bridge or router of \(tenant)")
        }
        for chain in chains.values where tenants?.contains(chain.path.tenant) != false {
            for rule in chain.rules { check(rule.condition, "chain \(chain.path) rule \(rule.id)", chain.path.tenant) }
        }
        for router in routers.values where tenants?.contains(router.path.tenant) != false {
            for rule in router.translation.rules {
                check(rule.condition, "\(router.path) nat rule \(rule.id)", router.path.tenant)
            }
        }
        return found
    }
}
