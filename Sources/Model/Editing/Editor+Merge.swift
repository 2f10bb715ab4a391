// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Manifest
import Topology
import Wire

/// `apply --merge`: a manifest adds to the objects that exist, and removes nothing unless it says `replace`.
extension Editor {
    package mutating func merge(manifest root: Value) throws {
        let inline = ObjectKind.all.filter { $0.layout == .top || $0.layout == .mapWithDefault }
        let sections = ObjectKind.sections(.plain)
        var own = root
        if own.isObject { own.members.removeAll { $0.key.hasPrefix("x-") } }
        _ = reading.members(own, "", known: inline.flatMap(\.keyNames) + sections.map(\.section) + ["tenants", "lab"])
        for kind in inline { try mergeInline(kind, named: "default", of: root) }
        for kind in sections { try mergeSection(kind, root[kind.section], within: nil) }
        // Bridges first: other objects may name their ports and subnets in short.
        let kinds = [Bridge.kind] + ObjectKind.sections(.ofTenant).filter { $0 != Bridge.kind }
        let tenants = reading.members(root["tenants"], "tenants").filter { reading.name($0.key, $0.name, "tenant") }
        for tenant in tenants {
            _ = reading.members(
                tenant.value, tenant.key,
                known: kinds.map(\.section) + TenantSettings.kind.editableKeys.map(\.name) + [EgressIP.section])
            for kind in kinds { try mergeSection(kind, tenant.value[kind.section], within: tenant.key) }
            try mergeInline(TenantSettings.kind, named: tenant.key, of: tenant.value)
        }
        // Links come last, when all devices exist.
        for tenant in tenants {
            for kind in kinds where kind.layout == .devices {
                for device in tenant.value[kind.section]?.members ?? [] {
                    guard let key = ObjectKey(kind, "\(tenant.key)/\(device.key)") else { continue }
                    try addLinks(device.value["links"]?.items ?? [], to: key, merges: true)
                }
            }
        }
        for tenant in tenants where tenant.value[EgressIP.section] != nil {
            var expansion = EgressIP.expand(tenant.value[EgressIP.section], of: tenant.key, in: topology, reading)
            for router in expansion.sections["routers"]?.members ?? [] {
                try clearEgressRouter(DevicePath(tenant: tenant.key, name: router.key))
            }
            for (router, routes) in expansion.routes {
                expansion.sections["routers"]?[router] = ["routes": .array(routes.map { $0.value(.manifest) })]
            }
            try merge(manifest: ["tenants": [tenant.key: expansion.sections]])
        }
    }

    /// An egress IP has one address, gateway and group, so a changed entry replaces those of the earlier one.
    private mutating func clearEgressRouter(_ path: DevicePath) throws {
        guard var router = topology.routers[path] else { return }
        try checkAccess(to: router.key)
        router.routes = []
        result.put(router)
        for var port in topology.ports(of: path) {
            let gateways = port.addresses.map { NextHop.gateway($0.address, port: nil) }
            if var inner = port.peer.flatMap({ topology.routers[$0.device] }), inner.path.tenant == path.tenant {
                inner.routes.removeAll { $0.group != nil && gateways.contains($0.nextHop) }
                result.put(inner)
            } else if port.path.name == "lan" {
                port.addresses = []
                result.put(port)
            }
        }
    }

    private mutating func mergeInline(_ kind: ObjectKind, named name: String, of parent: Value) throws {
        let names = kind.editableKeys.map(\.name)
        let own = parent.resolvingAliases(among: names).members.filter { names.contains($0.key) }
        if !own.isEmpty, let key = ObjectKey(kind, name) {
            try merge(Value(.object(own), at: parent.position), into: key)
        }
    }

    mutating func mergeSection(_ kind: ObjectKind, _ section: Value?, within parent: String?) throws {
        let entries = kind.entries(of: section, at: parent ?? kind.section, reading)
        if let author, let limit = objectLimit, result.touchedCount + entries.count > limit {
            throw MachineError(
                .invalid, "tenant \(author)",
                "the limit objectsPerChange is \(limit), and this change names more objects", "split the change")
        }
        for entry in entries where reading.name(entry.key, entry.name, kind.words) {
            guard let key = ObjectKey(kind, (parent.map { $0 + "/" } ?? "") + entry.key) else { continue }
            let keepsAddresses = kind == AddressGroup.kind && entry.value.text == AddressGroup.keepWord
            var value = kind.type.spelling.expand(keepsAddresses ? [] : entry.value)
            if value.isObject, kind.layout != .map { value[kind.layout == .list ? "name" : "links"] = nil }
            try merge(value, into: key)
        }
    }

    private mutating func merge(_ fragment: Value, into key: ObjectKey) throws {
        try checkAccess(to: key)
        let old = topology[key]
        let mistakes = reading.mistakes.count
        let merged = reading.resolvingNames(of: key.path.tenant, in: topology) {
            ListEditor.merging(fragment, into: fields(of: key), keys: key.kind.editableKeys, scope(of: key))
        }
        guard reading.mistakes.count == mistakes else { return }
        try store(merged, at: key)
        keepRunningState(of: old, at: key, despite: fragment)
    }

    /// As with `apply`, repeating a binding or a member's state doesn't undo a migration or a drain. See ``RunningState``.
    private mutating func keepRunningState(of old: TopologyObject?, at key: ObjectKey, despite fragment: Value) {
        if var port = topology[key]?.as(Port.self), fragment["host"] ?? fragment["interface"] != nil {
            port.appliedBinding = port.binding.map { .bound(host: $0.host, interface: $0.interface) } ?? .unbound
            if let old = old?.as(Port.self), old.appliedBinding == port.appliedBinding {
                port.attachment = old.attachment
                port.keepBindingSettings(of: old)
                port.keepMAC(of: old)
            }
            result.put(port)
        } else if var pool = topology[key]?.as(Pool.self), let old = old?.as(Pool.self),
            let members = fragment["members"]
        {
            let given =
                TopologyObject(key, from: ["members": members], Reading(.manifest), in: topology).as(Pool.self)?
                .appliedStates ?? [:]
            let current = Dictionary(old.members.map { ($0.name, $0.state) }) { first, _ in first }
            for (index, name) in pool.members.map(\.name).enumerated() where given[name] == old.appliedStates[name] {
                pool.members[index].state = current[name] ?? pool.members[index].state
            }
            pool.appliedStates.merge(given) { _, new in new }
            result.put(pool)
        }
    }
}
