// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology

/// Reads a manifest into a topology. It finds the objects by their kinds' ``ObjectKind/Layout``; their fields read the rest.
package struct ManifestReader {
    let yaml = Reading(.manifest)
    var topology = Topology()
    var lab: LabPlan?
    var others: Set<ObjectKey> = []
    private var tenants: Set<String> = []
    private var running = RunningState()
    private var surroundings = Surroundings(of: [], in: nil)
    /// The cluster's topology, if the manifest's tenants lose the objects that it doesn't have.
    private var endangered = Topology()
    /// The cluster's topology, whose routers keep their derived addresses, and whose address groups may keep theirs.
    private var previous = Topology()
    /// Devices with their values. Their links are made when all devices are known.
    private var devices: [(key: ObjectKey, value: Value)] = []

    /// Reads the text of a manifest. Nothing is returned unless everything is right.
    ///
    /// - Parameters:
    ///   - file: the file's name in errors.
    ///   - known: a cluster's topology. The manifest needn't repeat its hosts and zones.
    ///   - includesLab: whether hosts and machines of the lab section become part of the topology.
    ///   - isBounded: whether ``ManifestLimits`` hold; not for a node's own export.
    ///   - deletes: whether the manifest's tenants lose their other objects. An empty section that would delete some is refused.
    ///   - author: the only tenant whose objects errors may name; `nil`: all.
    ///   - assumesCluster: whether hosts and other tenants' objects count as existing, for checks without a cluster.
    ///   - parsed: the text as YAML, if the caller has it already.
    package static func read(
        _ text: String, file: String, known: Topology = Topology(), includesLab: Bool = true, isBounded: Bool = true,
        deletes: Bool = false, author: String? = nil, assumesCluster: Bool = false, parsed: Value? = nil
    ) throws(ManifestError) -> Manifest {
        let known = author.map(known.view) ?? known
        var reader = ManifestReader()
        reader.previous = known
        if deletes { reader.endangered = known }
        for key in ObjectKind.sections(.plain).flatMap({ known.keys(of: $0) }) { reader.topology[key] = known[key] }
        let root = if let parsed { parsed } else { try YAMLReader.parse(text, file: file, isBounded: isBounded) }
        // A lab has only the tenants of its manifest.
        let cluster = includesLab && root["lab"] != nil ? Topology() : assumesCluster ? nil : known
        reader.surroundings = Surroundings(of: Set(root["tenants"]?.members.map(\.key) ?? []), in: cluster)
        reader.readRoot(root, includesLab)
        try reader.yaml.check(file, text)
        reader.keepOmittedSettings(of: known)
        reader.dropCopies(ofManagedObjectsIn: known)
        if author != nil { reader.keepHosts(usedIn: known) }
        let own = reader.tenants.filter { author == nil || $0 == author }
        let problems = reader.surroundings.check(&reader.topology) {
            $0.unknownNames(besides: known) + (assumesCluster ? [] : $0.tunnelProblems(since: known))
                + $0.problems(besideOwnedObjectsOf: known, tenants: own, deletes: deletes)
        }
        problems.forEach(reader.yaml.mistake)
        try reader.yaml.check(file, text)
        reader.dropMarkers(ofWorkloadsIn: known)
        // A cluster assigns keys itself.
        if known.revision == 0 { TunnelKeys.assign(&reader.topology) }
        return Manifest(
            file: file, topology: reader.topology, lab: reader.lab, tenants: reader.tenants, others: reader.others,
            running: reader.running)
    }

    /// Reads the text of a host's file for a routed underlay.
    package static func readUnderlay(_ text: String, file: String) throws(ManifestError) -> UnderlayPlan {
        let reading = Reading(.manifest)
        var plan = UnderlayPlan.blank
        if plan.read(try YAMLReader.parse(text, file: file), Scope(reading, "underlay")) {
            plan.problems.forEach(reading.mistake)
        }
        try reading.check(file, text)
        return plan
    }

    /// Declarations and a strict protection go only if the manifest says so.
    private mutating func keepOmittedSettings(of known: Topology) {
        for (key, value) in devices where key.kind == Bridge.kind && value["workloads"] == nil {
            topology.bridges[key.path]?.workloads = known.bridges[key.path]?.workloads ?? []
        }
        for key in tenants.map({ Protection(of: $0).key })
        where topology[key] == nil && known.protection(of: key.path.tenant).isStrict && lab == nil {
            topology[key] = known[key]
        }
    }

    /// Lets the cluster accept its own `export --managed`.
    private mutating func dropCopies(ofManagedObjectsIn known: Topology) {
        for path in topology.bridges.keys where tenants.contains(path.tenant) {
            for port in known.ports.ports(of: path)
            where port.owner != nil && topology.ports[port.path]?.value(.manifest) == port.value(.manifest) {
                topology.ports[port.path] = nil
            }
        }
    }

    /// An export declares the running workloads that rules name. For the cluster that has them, that is no change.
    private mutating func dropMarkers(ofWorkloadsIn known: Topology) {
        for bridge in topology.bridges.values where !bridge.workloads.isEmpty {
            guard let old = known.bridges[bridge.path] else { continue }
            let running = Set(known.ports.ports(of: bridge.path).map { $0.path.name.lowercased() })
            topology.bridges[bridge.path]?.workloads.removeAll {
                $0.isEmpty && running.contains($0.name) && old.declaration(named: $0.name) == nil
            }
        }
    }

    /// Removes the hosts that neither the manifest lists nor a tenant's ports are bound to, so that no error lists them.
    private mutating func keepHosts(usedIn view: Topology) {
        topology.hosts = topology.hosts.filter {
            others.contains(.host($0.key)) || !view.ports.bound(to: $0.key).isEmpty
        }
    }

    private mutating func readRoot(_ root: Value, _ includesLab: Bool) {
        let kinds = ObjectKind.sections(.plain)
        let defaults = kinds.filter { $0.layout == .mapWithDefault }
        let single = ObjectKind.all.filter { $0.layout == .top }
        let keys = (defaults + single).flatMap(\.keyNames) + kinds.map(\.section) + ["tenants", "lab"]
        // Keys that begin with `x-` only hold anchors.
        var own = root
        if own.isObject { own.members.removeAll { $0.key.hasPrefix("x-") } }
        _ = yaml.members(own, "", known: keys)
        for key in defaults.compactMap({ ObjectKey($0, "default") }) {
            let object = TopologyObject(
                key, from: key.kind.ownMembers(of: root), yaml, in: topology, onto: topology[key])
            // The later value would win, and could switch encryption off unseen.
            if root["encrypt"] != nil, let again = root[key.kind.section]?["default"]?["encrypt"] {
                yaml.mistake(again, key.label, "has encrypt here and at the top", "leave out one of them")
            }
            if object != topology[key] { add(object, at: root) }
        }
        for kind in single {
            let own = kind.ownMembers(of: root)
            if !own.members.isEmpty { readObject(kind, .init("default", own, at: own.position), within: nil) }
        }
        for kind in kinds { readSection(kind, root[kind.section], within: nil) }
        if root["tenants"] == nil, !others.contains(where: { $0.kind.layout == .top }) {
            return yaml.mistake(
                root, "", "no tenants", "add tenants: with at least one bridge or router, or tenants: {} to change none"
            )
        }
        for tenant in yaml.members(root["tenants"], "tenants") where yaml.name(tenant.key, tenant.name, "tenant") {
            readTenant(tenant.key, tenant.value)
        }
        readLinks()
        for tenant in root["tenants"]?.members ?? [] where tenants.contains(tenant.key) {
            if let section = tenant.value[EgressIP.section] { readEgressIPs(section, of: tenant.key) }
        }
        guard let lab = root["lab"] else { return }
        let drawn = (topology, others)
        readLab(lab)
        if !includesLab { (topology, others) = drawn }
    }

    private mutating func readTenant(_ tenant: String, _ value: Value) {
        // A manifest has only the limits of Neutron's tenant.
        if tenant != NeutronResource.tenant { tenants.insert(tenant) }
        let (kinds, inline) = (
            ObjectKind.sections(.ofTenant), ObjectKind.all.filter { [.inTenant, .tenantField].contains($0.layout) }
        )
        refuseEmpty(value, tenant, tenant, losing: endangered.keys.count { $0.tenant == tenant })
        let members = yaml.members(
            value, tenant, known: kinds.map(\.section) + inline.flatMap(\.keyNames) + [EgressIP.section])
        // Bridges first: other objects may name their ports and subnets in short.
        for member in members.filter({ $0.key == Bridge.kind.section })
            + members.filter({ $0.key != Bridge.kind.section })
        {
            guard let kind = kinds.first(where: { $0.section == member.key }) else { continue }
            if tenant == NeutronResource.tenant {
                return yaml.mistake(
                    member.name, tenant, "belongs to Neutron's API", "use OpenStack's clients, or another tenant")
            }
            refuseEmpty(member.value, tenant, member.key, losing: endangered.keys(of: kind, tenant: tenant).count)
            readSection(kind, member.value, within: tenant)
        }
        for kind in inline {
            let own = kind.ownMembers(of: value)
            if own.members.isEmpty { continue }
            let isOwn = kind.layout == .tenantField
            readObject(kind, .init(isOwn ? "default" : tenant, own, at: own.position), within: isOwn ? tenant : nil)
        }
    }

    private mutating func readEgressIPs(_ section: Value, of tenant: String) {
        let expansion = EgressIP.expand(section, of: tenant, in: topology, yaml)
        let linked = exchange(&devices, with: [])
        for kind in [Bridge.kind, Chain.kind, Router.kind] {
            readSection(kind, expansion.sections[kind.section], within: tenant)
        }
        readLinks()
        devices += linked
        for (router, routes) in expansion.routes {
            topology.routers[DevicePath(tenant: tenant, name: router)]?.routes += routes
        }
    }

    /// - Parameter parent: the tenant or device.
    private mutating func readSection(_ kind: ObjectKind, _ value: Value?, within parent: String?) {
        for member in kind.entries(of: value, at: parent ?? kind.section, yaml) {
            readObject(kind, member, within: parent)
        }
    }

    private mutating func readObject(_ kind: ObjectKind, _ member: Value.Member, within parent: String?) {
        guard yaml.name(member.key, member.name, kind.words),
            let key = ObjectKey(kind, (parent.map { $0 + "/" } ?? "") + member.key)
        else { return }
        let parts = kind.layout == .devices ? ObjectKind.sections(.ofDevice) : []
        let besides = kind.layout == .devices ? parts.map(\.section) + ["links"] : kind.layout == .list ? ["name"] : []
        if kind == AddressGroup.kind, member.value.text == AddressGroup.keepWord {
            var group = AddressGroup(path: key.path)
            group.members = previous.addressGroups[key.path]?.members ?? []
            add(TopologyObject(group), at: member.name)
            return
        }
        guard add(TopologyObject(key, from: member.value, yaml, in: topology, besides: besides), at: member.name) else {
            return
        }
        for empty in member.value.members
        where empty.value.isNull && kind.type.keys.contains(where: { $0.name == empty.key && $0.keepsItems }) {
            let lost = endangered[key]?.value(.manifest)[empty.key]?.items.count ?? 0
            refuseEmpty(empty.value, key.label, empty.key, losing: lost, of: empty.key, meant: "[]")
        }
        if key.kind == Bridge.kind, let empty = member.value["workloads"] {
            let lost = endangered.bridges[key.path]?.workloads.count ?? 0
            refuseEmpty(empty, key.label, "workloads", losing: lost, of: "declarations")
        }
        for part in parts { readSection(part, member.value[part.section], within: key.name) }
        if kind.layout == .devices { devices.append((key, member.value)) }
    }

    @discardableResult
    private mutating func add(_ object: TopologyObject, at value: Value) -> Bool {
        let key = object.key
        if key.kind.naming == .ofDevice ? topology[key] != nil : topology.rival(of: key) != nil {
            let sharing =
                key.kind.naming == .ofDevice ? "ports and links of a device" : "bridges and routers of a tenant"
            yaml.mistake(value, key.label, "appears twice", "\(sharing) share one set of names")
            return false
        }
        yaml.note(key.label, at: value)
        topology[key] = running.take(from: object)
        if key.tenant == nil { others.insert(key) }
        return true
    }

    private mutating func readLinks() {
        for (device, value) in devices {
            for item in value["links"]?.items ?? [] {
                surroundings.lend(endOf: item, to: &topology)
                for end in Link.read(item, of: device, in: topology, after: previous, yaml)
                where yaml.name(end.key.ownName, item, end.kind.words) { add(surroundings.completed(end), at: item) }
            }
        }
        // Only now is it known which ports go: the other device may have the link.
        for (device, value) in devices {
            for section in ObjectKind.sections(.ofDevice).map(\.section) + ["links"] {
                guard let empty = value[section], empty.isNull else { continue }
                let lost = endangered.parts(of: device).count {
                    topology[$0] == nil && endangered.manager(of: $0) == nil
                        && endangered.cascade(of: $0).isEmpty == (section != "links")
                }
                refuseEmpty(
                    empty, device.label, section, losing: lost, of: section, meant: section == "links" ? "[]" : "{}")
            }
        }
    }

    /// Refuses a key without a value if that would delete something: its lines may be commented out, or the file half written.
    private func refuseEmpty(
        _ value: Value, _ object: String, _ key: String, losing count: @autoclosure () -> Int,
        of things: String = "objects", meant: String = "{}"
    ) {
        guard value.isNull, case let count = count(), count > 0 else { return }
        yaml.mistake(
            value, object,
            "\(object == key ? "" : key + " ")is empty, which would delete \(count) \(things.dropLast(count == 1 ? 1 : 0))",
            "list what to keep, or write \(key): \(meant) to delete all of it")
    }
}
