// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Manifest
import Topology
import Wire

/// Converts between objects and the values that edits work on.
extension Editor {
    /// An object's keys as a manifest has them, without a device's ports. Empty if the object doesn't exist.
    package func fields(of key: ObjectKey) -> Value {
        var value = Value(.object(([key] + companions(of: key)).flatMap { ownFields(of: $0).members }))
        if case let links = links(of: key), !links.isEmpty { value["links"] = .array(links) }
        return value
    }

    private func ownFields(of key: ObjectKey) -> Value {
        guard let object = topology[key] else { return [:] }
        return key.kind.type.spelling.expand(TopologyObject(object.content.exported(from: topology)).value(style))
    }

    private func companions(of key: ObjectKey) -> [ObjectKey] {
        key.kind.companions.compactMap { ObjectKey($0, key.name + "/default") }
    }

    /// The inverse of ``fields(of:)``. A `ports` key adds ports.
    mutating func store(_ value: Value, at key: ObjectKey) throws {
        if key.kind.layout == .inTenant {
            for part in [key] + companions(of: key) {
                let own = part.kind.ownMembers(of: value)
                guard own.json != ownFields(of: part).json else { continue }
                try checkAccess(to: part)
                if part.kind == Protection.kind, own.members.isEmpty, topology.protection(of: key.name).isStrict {
                    throw MachineError(.invalid, key, "is strictly protected", "to lift that, set protected=false")
                }
                if own.members.allSatisfy({ $0.value == [] }) { result.delete(part) } else { storeOwn(own, at: part) }
            }
            // A tenant exists through its objects.
            if !topology.tenants.contains(key.name) { storeOwn([:], at: key) }
            return
        }
        if let rival = topology.rival(of: key) {
            throw MachineError(
                .invalid, key.name, "is a \(rival.words) already",
                "bridges and routers of a tenant share one set of names")
        }
        if key.kind == Port.kind, topology.routers[key.path] != nil { try vetPort(value) }
        let oldLinks = links(of: key)
        storeOwn(key.kind.ownMembers(of: value), at: key)
        guard key.kind.layout == .devices else { return }
        try mergeSection(Port.kind, value["ports"], within: key.name)
        if case let links = value["links"]?.items ?? [], links != oldLinks {
            try removeLinks(oldLinks, from: key)
            try addLinks(links, to: key)
        }
    }

    private mutating func storeOwn(_ given: Value, at key: ObjectKey) {
        var (value, old) = (given, topology[key])
        if let bridge = old?.as(Bridge.self) { followSubnets(of: bridge, in: &value) }
        if var port = old?.as(Port.self), value["mac"] != nil {
            // Otherwise configuring the learned MAC would count as no change.
            port.forgetMAC()
            old = TopologyObject(port)
        }
        if let body = key.kind.type.spelling.body { value = value[body] ?? [] }
        reading.note(key.label, at: given)
        var object = TopologyObject(
            key, from: value, reading, in: topology, onto: old.map { TopologyObject($0.content.withOnlyAPIFields) })
        object.keepSecrets(of: old)
        object.keepRecords(of: old)
        if let before = old?.as(Port.self), before.security.isEmpty, let groups = object.as(Port.self)?.security,
            !groups.isEmpty,
            case let lost = topology.security(of: before).subtracting(groups), !lost.isEmpty
        {
            notes.append(
                "\(key.name) now has groups of its own, and so leaves the bridge's default: \(lost.sorted().joined(separator: ", "))"
            )
        }
        result.put(object.content)
        if let before = old?.as(Bridge.self), let after = object.as(Bridge.self) {
            renumberGateways(from: before, to: after)
        }
    }

    // MARK: - Defaults that come from a bridge's subnets

    /// Takes the old subnets out of `dhcp` and `ra` where they were the default, so that these follow the new subnets.
    private func followSubnets(of old: Bridge, in value: inout Value) {
        let before = ownFields(of: old.key)
        guard value["subnet"] != before["subnet"] else { return }
        var scope = Scope(Reading(.manifest), "", path: old.key.name)
        scope.parent = old
        for key in Bridge.keys {
            guard let network = key.inner.first(where: \.identifiesItem)?.name, let items = value[key.name]?.items,
                let defaults = key.normalize(true, scope)?.items, !defaults.isEmpty,
                items.map({ $0[network] }) == defaults.map({ $0[network] })
            else { continue }
            if items == defaults {
                value[key.name] = true
            } else if items.count == 1 {
                value[key.name] = Value(.object(items[0].members.filter { $0.key != network }))
            }
        }
    }

    private mutating func renumberGateways(from old: Bridge, to new: Bridge) {
        let routerPorts = topology.ports.linked(of: new.path).compactMap { $0.peer.flatMap { topology.ports[$0] } }
            .filter { $0.kind == .router }
        for var port in routerPorts where port.path.device.tenant == new.path.tenant {
            // Of several routers, only one can have the default addresses.
            let derived = old.gatewayAddresses(keeping: routerPorts.count == 1 ? port.addresses : [])
            guard port.addresses == derived else { continue }
            port.addresses = new.gatewayAddresses(keeping: derived)
            result.put(port)
        }
    }

    // MARK: - Links

    private func links(of key: ObjectKey) -> [Value] {
        Link.isWritten(at: key) ? topology.parts(of: key).compactMap { Link.write($0, in: topology)?.link } : []
    }

    /// - Parameter merges: whether a link that exists gets the given keys. Otherwise it must have them already.
    mutating func addLinks(_ links: [Value], to device: ObjectKey, merges: Bool = false) throws {
        for link in links {
            var ends = Link.read(link, of: device, in: topology, after: result.base, reading).compactMap {
                $0.as(Port.self)
            }
            guard ends.count == 2, ends.allSatisfy({ reading.name($0.path.name, link, "port") }) else { continue }
            if let taken = ends.first(where: { end in topology.ports[end.path].map { $0.peer != end.peer } ?? false }) {
                throw MachineError(.conflict, taken.key, "exists already", "give the link another name")
            }
            if topology.ports[ends[0].path] != nil {
                let current = Link.write(ends[0].key, in: topology)?.link
                if let current {
                    let merged = reading.resolvingNames(of: device.path.tenant, in: topology) {
                        ListEditor.merging(
                            Link.spelling.expand(link), into: current, keys: Link.fields.map(\.key), scope(of: device))
                    }
                    ends = Link.read(merged, of: device, in: topology, after: result.base, reading).compactMap {
                        $0.as(Port.self)
                    }
                }
                if link.members.count <= 1
                    || ends.allSatisfy({ $0.value(.manifest) == topology.ports[$0.path]?.value(.manifest) })
                {
                    continue
                }
                guard merges, current != nil else {
                    throw MachineError(
                        .conflict, ends[0].key, "is linked already, with other settings",
                        "change it with selvage set port, or give the new link a name")
                }
            }
            for end in ends { result.put(end) }
        }
    }

    mutating func removeLinks(_ links: [Value], from device: ObjectKey) throws {
        for link in links.map(Link.spelling.expand) {
            let target = (link["bridge"] ?? link["router"])?.text.map {
                DevicePath($0) ?? DevicePath(tenant: device.path.tenant, name: $0)
            }
            let name = link["name"]?.text ?? target.map { Link.portName(on: device.path, to: $0) } ?? ""
            guard let port = topology.ports[PortPath(device: device.path, name: name)], let peer = port.peer,
                [nil, peer.device].contains(target)
            else {
                throw MachineError(
                    .notFound, device, "has no link \"\(link.words())\"",
                    "write bridge=NAME or router=NAME, or name=NAME for a named link")
            }
            result.delete(port.key)
            result.delete(.port(peer))
        }
    }
}

extension ObjectType {
    /// The defaults, plus the fields that manifests can't express, such as a container's published ports.
    fileprivate var withOnlyAPIFields: Self {
        var object = Self(key)
        let names = Self.kind.keyNames
        for field in Self.fields where !names.contains(field.key.name) && field.isSet(self) {
            field.copy(&object, self)
        }
        return object
    }
}
