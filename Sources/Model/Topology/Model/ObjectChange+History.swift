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
