// SPDX-License-Identifier: Apache-2.0
import Fields

/// Changes of the past: their description, and their inverse.
extension ObjectChange {
    package var action: Plan.Action { before == nil ? .create : after == nil ? .delete : .update }

    /// False if `apply` has only noted the binding that a manifest has.
    package var isVisible: Bool {
        guard let old = before?.as(Port.self), var new = after?.as(Port.self) else { return true }
        new.appliedBinding = old.appliedBinding
        return new != old
    }

    /// Whether a machine only starts, moves or stops.
    package var isOfMachine: Bool {
        guard let old = before?.as(Port.self), var new = after?.as(Port.self) else {
            return (before ?? after)?.as(Port.self)?.owner != nil
        }
        guard old.peer == new.peer, old.attachment != new.attachment || old.published == new.published else {
            return false
        }
        new.attachment = old.attachment
        new.keepBindingSettings(of: old)
        new.mac = old.mac
        new.learnedAt = old.learnedAt
        return new == old
    }

    /// False if only labels, descriptions or cloud-init settings change, so that no packet fares differently.
    package var affectsPackets: Bool {
        func essence(_ object: TopologyObject?) -> TopologyObject? {
            if var port = object?.as(Port.self) {
                port.userLabels = [:]
                port.metadata = Metadata()
                port.undeclared = WorkloadSettings()
                return TopologyObject(port)
            }
            guard var bridge = object?.as(Bridge.self) else { return object }
            bridge.comment = nil
            bridge.metadata = Metadata()
            // Declarations take effect through the ports, which then change too.
            bridge.workloads = []
            return TopologyObject(bridge)
        }
        return key.kind != Protection.kind && essence(before) != essence(after)
    }

    /// The change as a caller sees it who may not see secrets.
    package var withoutSecrets: ObjectChange {
        func hidden(_ object: TopologyObject?) -> TopologyObject? {
            var copy = object
            return copy?.content.hideSecrets(path: key.name) == true ? copy : nil
        }
        return ObjectChange(key: key, before: hidden(before), after: hidden(after))
    }

    /// The fields that changed, as plans show them. Secrets are only named.
    package var lines: [String] {
        var (old, new) = (before, after)
        guard old?.content.hideSecrets(path: key.name) != false, new?.content.hideSecrets(path: key.name) != false
        else {
            return ["fields with secrets"]
        }
        guard let old, let new else { return (old ?? new)?.content.summary ?? [] }
        let lines = Plan.changes(old, new)
        let hasOtherSecrets = before?.secrets != after?.secrets
        return lines + (hasOtherSecrets ? ["secret: \(new.hiddenSecret ?? old.hiddenSecret ?? "changed")"] : [])
    }

    /// The change that leads back from the current object; `nil` if somebody has changed that since. What machines and the
    /// cluster did meanwhile stays: learned MACs, moves, steps of encryption.
    package func inverse(in topology: Topology) -> ObjectChange? {
        let current = topology[key]
        if let old = before?.as(AddressGroup.self), let new = after?.as(AddressGroup.self) {
            return current?.as(AddressGroup.self)?.undoing(from: old, to: new).map {
                ObjectChange(key: key, before: current, after: TopologyObject($0))
            }
        }
        let (old, new) = (before?.as(Port.self), after?.as(Port.self))
        let isSameBinding =
            (old?.attachment, old?.next, old?.keep, old?.published, old?.container) == (
                new?.attachment, new?.next, new?.keep, new?.published, new?.container
            )
        func updated(_ object: TopologyObject?) -> TopologyObject? {
            var object = object
            if key.kind == TunnelZone.kind { object?.content.restoreOwnedFields(from: topology) }
            object?.assignedKey = current?.assignedKey ?? 0
            guard var port = object?.as(Port.self) else { return object }
            port.forgetMAC()
            guard let now = current?.as(Port.self) else { return TopologyObject(port) }
            if isSameBinding, port.peer == nil, now.peer == nil {
                port.attachment = now.attachment
                port.keepBindingSettings(of: now)
            }
            port.keepMAC(of: now)
            if now.guest != nil { port.guest = now.guest }
            return TopologyObject(port)
        }
        guard [after, before].contains(where: { updated($0)?.value(.api) == current?.value(.api) }) else { return nil }
        return ObjectChange(key: key, before: current, after: updated(before))
    }
}

extension TopologyObject {
    fileprivate var secrets: [String] {
        func differing(_ open: Value, _ hidden: Value) -> [String] {
            if open == hidden { return [] }
            if open.isObject { return open.members.flatMap { differing($0.value, hidden[$0.key] ?? .null) } }
            return open.isArray ? zip(open.items, hidden.items).flatMap(differing) : [open.words()]
        }
        return differing(value(.api), value(Style(.api, hidesSecrets: true)))
    }
}
