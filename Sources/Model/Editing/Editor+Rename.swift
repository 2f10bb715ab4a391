// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Manifest
import Topology
import Wire

extension Editor {
    /// Renames an object, its ports and the links that are named after it, and rewrites every ``Key/mention`` of them.
    mutating func rename(_ key: ObjectKey, to name: String) throws {
        guard key.tenant != nil, key.kind.layout != .tenantField else {
            throw MachineError(
                .invalid, key, "can't be renamed: credentials or nodes depend on its name",
                "create a new one, then delete this one")
        }
        let parent = String(key.name.dropLast(key.ownName.count))
        let own = name.hasPrefix(parent) ? String(name.dropFirst(parent.count)) : name
        if own.contains("/") {
            throw MachineError(
                .invalid, name, "a rename can't move \(key) out of \(parent.dropLast())",
                "give only the last part of the new name")
        }
        for monitor in topology.monitors(on: key) { result.delete(monitor) }
        let target = try newKey(key.kind, parent + own)
        let (renaming, inverse) = (Renaming(key, to: target, in: topology), Renaming(target, to: key, in: topology))
        let before = topology
        let hasWorkloads = before.ports.values.contains { $0.path.device.tenant == key.tenant && $0.host != nil }
        for old in renaming.newKeys.keys { result.delete(old) }
        // Devices sort before their ports, which need them to be read.
        for oldKey in before.keys.filter(renaming.mayConcern).sorted() {
            guard let old = before[oldKey] else { continue }
            let (newKey, value) = (
                renaming.newKeys[oldKey] ?? oldKey, TopologyObject(old.content.exported(from: before)).value(.api)
            )
            let rewritten = renaming.rewriting(value, keys: oldKey.kind.type.keys, of: oldKey)
            let selectsName =
                key.kind == Port.kind && oldKey.tenant == key.tenant && old.as(Pool.self)?.selects(name: own) == true
            if selectsName || inverse.rewriting(value, keys: oldKey.kind.type.keys, of: oldKey) != value {
                notes.append("warning: \(oldKey) already names \(own), and now applies to it")
            }
            guard newKey != oldKey || rewritten != value else { continue }
            let reading = Reading(.api)
            var new = TopologyObject(newKey, from: rewritten, reading, in: topology)
            if let mistake = reading.mistakes.first {
                throw MachineError(.invalid, mistake.object, mistake.reason, mistake.remedy)
            }
            if var port = new.as(Port.self), let former = old.as(Port.self) {
                carryOver(former, to: &port, keepsRouterMAC: hasWorkloads)
                new.content = port
            } else if var pool = new.as(Pool.self), let former = old.as(Pool.self) {
                for (was, now) in zip(former.members, pool.members) {
                    pool.appliedStates[now.name] = former.appliedStates[was.name]
                }
                new.content = pool
            }
            result.put(new.content)
            if newKey != oldKey { formerKeys[newKey] = formerKeys.removeValue(forKey: oldKey) ?? oldKey }
        }
        noteRuntimes(naming: key, in: before)
    }

    /// Keeps what the API's value of a port doesn't have, and adjusts what follows from its name.
    private func carryOver(_ old: Port, to port: inout Port, keepsRouterMAC: Bool) {
        (port.appliedBinding, port.learnedAt) = (old.appliedBinding, old.learnedAt)
        // Running workloads have their gateway's MAC in their ARP caches.
        let keepsMAC =
            old.learnedAt != nil || old.mac != Port.derivedMAC(for: old.path) || old.kind == .router && keepsRouterMAC
        port.mac = keepsMAC ? old.mac : Port.derivedMAC(for: port.path)
        guard port.path != old.path, port.kind == .bridge, port.peer == nil else { return }
        let original = old.originalName ?? old.path.localName
        port.originalName = original == port.path.localName ? nil : original
        if HostLeg(old) != nil, let host = old.host {
            port.attachment = .exterior(host: host, interface: HostLeg(port.path.device).boundInterface)
        }
        // A pool's `alias` selects by port name too, but may select other ports as well.
        if port.path.name != old.path.name,
            topology.pools.values(of: old.path.device.tenant).contains(where: {
                $0.selects(name: old.path.name)
            })
        {
            port.aliases.insert(old.path.name)
        }
    }

    private mutating func noteRuntimes(naming key: ObjectKey, in topology: Topology) {
        let users = topology.ports.values.filter { port in
            port.guest == nil && port.owner != HostLeg.owner && port.path.device.tenant == key.tenant
                && (key.kind == Bridge.kind
                    ? port.path.device == key.path
                    : key.kind == SecurityGroup.kind && port.withoutDeclarations.security.contains(key.ownName))
        }
        for owner in Set(users.compactMap(\.owner)).sorted() {
            notes.append(
                "warning: the network configuration of \(owner) still names \(key): update it before more containers start"
            )
        }
    }
}

extension Pool {
    fileprivate func selects(name: String) -> Bool { members.contains { $0.alias?.lowercased() == name.lowercased() } }
}

/// The new names of one rename.
private struct Renaming {
    private let key: ObjectKey
    private let topology: Topology
    private(set) var newKeys: [ObjectKey: ObjectKey]

    init(_ key: ObjectKey, to new: ObjectKey, in topology: Topology) {
        (self.key, self.topology, newKeys) = (key, topology, [key: new])
        for part in topology.parts(of: key) {
            newKeys[part] = .port(PortPath(device: new.path, name: part.ownName))
            guard let far = topology[part]?.as(Port.self)?.peer, far.device != key.path else { continue }
            // The other end has this device's name, followed by the link's own name if there is one.
            let (was, now) = (Link.portName(on: far.device, to: key.path), Link.portName(on: far.device, to: new.path))
            guard [was, "\(was)-\(part.ownName)"].contains(far.name),
                let renamed = ObjectKey(Port.kind, "\(far.device)/\(now)\(far.name.dropFirst(was.count))"),
                topology[renamed] == nil
            else { continue }
            newKeys[.port(far)] = renamed
        }
    }

    /// Skips the many ports that name nothing of this tenant.
    func mayConcern(_ other: ObjectKey) -> Bool {
        guard let port = topology[other]?.as(Port.self) else {
            return other.tenant != nil && other.kind.layout != .absent
        }
        return other.tenant == key.tenant || port.peer != nil || !port.services.isEmpty
    }

    /// - Parameter record: in the API's spelling.
    func rewriting(_ record: Value, keys: [Key], of object: ObjectKey) -> Value {
        var record = record
        record.members = record.members.map { member in
            guard let key = keys.first(where: { $0.apiName == member.key && $0.exists(in: .api) }),
                key.mention != nil || !key.inner.isEmpty
            else { return member }
            func rewrite(_ item: Value) -> Value {
                if item.isObject { return rewriting(item, keys: key.inner, of: object) }
                guard let mention = key.mention, let text = item.text else { return item }
                return rewriting(text, mention, of: object).map(Value.string) ?? item
            }
            return .init(
                member.key, member.value.isArray ? .array(member.value.items.map(rewrite)) : rewrite(member.value))
        }
        return record
    }

    /// `nil` if the text stays.
    private func rewriting(_ text: String, _ mention: Key.Mention, of object: ObjectKey) -> String? {
        let tenant = object.path.tenant
        switch mention {
        case .name(let kinds, let prefix):
            guard tenant == key.tenant, kinds.contains(key.kind.name), text == prefix + key.ownName else { return nil }
            return newKeys[key].map { prefix + $0.ownName }
        case .ownPort: return newKeys[.port(PortPath(device: object.path, name: text))]?.ownName
        case .path:
            if let port = PortPath(text) ?? PortPath("\(tenant)/\(text)") {
                return shortened(newName(of: port), like: text)
            }
            return key.kind.layout == .devices && key.name == "\(tenant)/\(text)" ? newKeys[key]?.ownName : nil
        case .expectation: return Claim(text, in: tenant).flatMap(rewriting)
        }
    }

    /// Also for a port of the renamed device that doesn't exist now, such as a stopped container's.
    private func newName(of port: PortPath) -> String? {
        if let new = newKeys[.port(port)] { return new.name }
        return key.kind.layout == .devices && port.device == key.path
            ? newKeys[key].map { "\($0.name)/\(port.name)" } : nil
    }

    /// As many parts of a name as the old text had.
    private func shortened(_ name: String?, like text: String) -> String? {
        name?.split(separator: "/").suffix(text.split(separator: "/").count).joined(separator: "/")
    }

    private func rewriting(_ claim: Claim) -> String? {
        let before = claim.text.split(whereSeparator: \.isWhitespace).map(String.init)
        var (words, index) = (before, 0)
        for party in [claim.from, claim.to] {
            if case .group = party { index += 1 }
            words[index] = newName(of: party, spelled: words[index]) ?? words[index]
            index += claim.reaches ? 2 : 3
        }
        return words == before ? nil : words.joined(separator: " ")
    }

    private func newName(of party: Party, spelled text: String) -> String? {
        var name: String?
        switch party {
        case .group(let path): return shortened(newKeys[ObjectKey(SecurityGroup.kind, path)]?.name, like: text)
        case .port(let path): name = newName(of: path)
        case .device(let path) where topology.bridges[path] != nil: name = newKeys[ObjectKey(Bridge.kind, path)]?.name
        case .device(let path):
            // A port by its own name alone. The new name may not be unique.
            guard (try? topology.port(named: path.name, of: path.tenant))?.key == key, let new = newKeys[key] else {
                return nil
            }
            let isTaken = topology.keys.contains { $0.tenant == key.tenant && $0.ownName == new.ownName }
            if isTaken || text.contains("/") { return new.name }
            name = new.name
        default: return nil
        }
        guard let short = shortened(name, like: text) else { return nil }
        // These short names would mean something else.
        let isAmbiguous =
            ["outside", "group"].contains(short) || IPAddress(short) != nil || short.hasPrefix(key.path.tenant + "/")
        return isAmbiguous ? name : short
    }
}
