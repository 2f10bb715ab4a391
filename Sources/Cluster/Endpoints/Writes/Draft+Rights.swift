// SPDX-License-Identifier: Apache-2.0
import Machines
import Store
import Topology
import Wire

/// The rights of callers to a change. Rules that need only one object are declared with its type: see
/// ``TopologyObject/reservedChange(from:)``.
extension Draft {
    /// Checks all that the log doesn't. The log's own checks can't grow, because nodes of all versions must decide alike.
    mutating func check(for call: Call) throws(APIError) {
        let keys = changed.keys.sorted()
        for key in keys { try call.mayWrite(key.tenant) }
        // A rollback or a restored backup may have objects that are older than the limits on work and storage.
        let isRollback = call.caller.name == Topology.cluster
        try refuseExpensiveObjects(
            allowingJumps: isRollback || call.caller.tenant == nil && call.query["force"] == "true")
        guard let tenant = call.caller.tenant else {
            // A viewer's preview has hidden the secrets itself, and writes nothing.
            for key in keys where !call.isPreviewByViewer { try refuseHiddenSecret(key) }
            for key in keys where key.kind == KubernetesCluster.kind { try refuseAbandonedPods(key) }
            for key in keys where key.kind == Port.kind { try refuseUnbindingPod(key) }
            try refuseUselessTunnels()
            return try refuseContestedAddresses(for: nil)
        }
        let renames = renamedPorts.filter(tenantMayRename)
        let formerKeys = Dictionary(uniqueKeysWithValues: renames.map { ($1.key, $0.key) })
        let vacated = Set(formerKeys.values)
        for key in keys where !vacated.contains(key) {
            guard let change = reservedChange(of: key, formerly: formerKeys[key] ?? key) else { continue }
            throw APIError(
                403, "forbidden", "Permission denied",
                "\(key): \(call.caller.name) may not change \(change): leave that as selvage export shows it, or ask an operator"
            )
        }
        for key in keys { try refuseHiddenSecret(key) }
        try bound(byLimitsOf: tenant)
        if !isRollback { try checkStorageQuota(of: tenant) }
        try refuseUngrantedAddresses(call.caller)
        try refuseContestedAddresses(for: tenant)
        try refuseCollidingNames()
    }

    private mutating func refuseHiddenSecret(_ key: ObjectKey) throws(APIError) {
        guard let secret = new(key)?.hiddenSecret, old(key)?.hiddenSecret == nil else { return }
        throw .invalid(
            key.label, "\(secret) is hidden, as in the export of a tenant or viewer",
            "write the real one, or export as an operator")
    }

    /// Nothing would bind running pods to another bridge, or maintain the objects of a cluster that is no longer configured.
    private mutating func refuseAbandonedPods(_ key: ObjectKey) throws(APIError) {
        guard let bridge = old(key)?.as(KubernetesCluster.self)?.bridge,
            new(key)?.as(KubernetesCluster.self)?.bridge != bridge
        else { return }
        let after = applied(to: topology)
        let isInUse =
            new(key) == nil
            ? after.securityGroups.values(of: bridge.tenant).contains { $0.ownership.owner == KubernetesCluster.owner }
            : after.ports(of: bridge).contains { $0.owner == KubernetesCluster.owner }
        guard isInUse else { return }
        throw APIError(
            MachineError(
                .inUse,
                "tenant \(bridge.tenant)", "still has the objects of its Kubernetes cluster on bridge \(bridge.name)",
                "keep the kubernetes key and its bridge, or first apply it with retired: true"))
    }

    /// The controller restores all of a pod's port but its binding, which only a new sandbox brings.
    private mutating func refuseUnbindingPod(_ key: ObjectKey) throws(APIError) {
        guard let port = topology[key]?.as(Port.self), port.owner == KubernetesCluster.owner, port.isEnabled,
            let host = port.host,
            new(key)?.as(Port.self)?.attachment != port.attachment, new(.host(host)) != nil
        else { return }
        throw APIError(
            MachineError(
                .inUse,
                key.label, "belongs to a running pod, which would lose its network", "delete the pod with kubectl"))
    }

    /// Whether a port may take what operators gave it to a new name. It must not leave their limits or mirrors behind.
    private func tenantMayRename(_ old: Port, _ new: Port) -> Bool {
        let bridge = ObjectKey(Bridge.kind, old.path.device)
        let staysOnBridge = old.path.device == new.path.device
        guard staysOnBridge || changed[bridge] == .some(nil) && topology.bridges[new.path.device] == nil else {
            return false
        }
        return !topology.mirrors.values(of: bridge.path.tenant).contains {
            $0.reservedDeletion != nil
                && ($0.sources.contains(old.path.localName) || !staysOnBridge && $0.sources.contains(bridge.ownName))
        }
    }

    private mutating func reservedChange(of key: ObjectKey, formerly former: ObjectKey) -> String? {
        let before = old(former)
        // The addresses of a leg become routes of its host.
        if before?.as(Port.self)?.owner == HostLeg.owner { return "the host's attachment" }
        if before?.content.ownership.owner == KubernetesCluster.owner { return "objects that Kubernetes manages" }
        if key.kind == Bridge.kind, topology.kubernetesCluster(of: key.path.tenant)?.bridge == key.path,
            before?.as(Bridge.self)?.networks != new(key)?.as(Bridge.self)?.networks
        {
            return "the pod network, which the hosts have routes to"
        }
        guard let after = new(key) else { return before?.reservedDeletion }
        if let change = after.reservedChange(from: before) { return change }
        return bypassesVLANs(after, before)
            ? "mirrors or service chains that send to a port whose VLANs an operator has set" : nil
    }

    /// Whether a new mirror or service sends to a bound port in VLANs that it doesn't carry. Their frames keep the tags that
    /// machines gave them, or get the service's, whatever the port's own settings are.
    private mutating func bypassesVLANs(_ after: TopologyObject, _ before: TopologyObject?) -> Bool {
        if var mirror = after.as(Mirror.self), let target = mirror.target.port {
            let old = before?.as(Mirror.self)
            mirror.isEnabled = old?.isEnabled ?? true
            return mirror != old && !carries(tag: nil, at: target)
        }
        let known = before?.as(Port.self)?.services ?? []
        return (after.as(Port.self)?.services ?? []).contains { hop in
            !known.contains(where: hop.isSameService)
                && !hop.ports.allSatisfy { carries(tag: hop.vlan == 0 ? nil : hop.vlan, at: $0) }
        }
    }

    /// - Parameter tag: `nil` stands for frames with any tag or none.
    private mutating func carries(tag: UInt16?, at path: PortPath) -> Bool {
        guard let port = new(.port(path))?.as(Port.self), port.binding != nil else { return true }
        switch port.vlan {
        // A bridge without VLANs passes tags on, so such a port has no bound.
        case .access(let vlan): return vlan == 0
        case .trunk(let allowed, let native):
            guard let tag else { return allowed == nil && native != nil }
            return allowed?.contains(tag) ?? true
        }
    }
}

extension Draft {
    /// Deletes an object for a caller, together with the cluster's ports for health checks on it.
    package mutating func delete(_ key: ObjectKey, cascade: Bool, for caller: Caller) {
        // A tenant's rights are checked for each dependent, so each must be named and pinned.
        if cascade, caller.tenant != nil {
            let made = operations.compactMap { if case .put(let object) = $0 { object.as(Port.self) } else { nil } }
                .filter { key.kind.layout == .devices && $0.path.device == key.path }.map(\.key)
            let dependents = Set(topology.cascade(of: key) + made).subtracting([key])
            for dependent in dependents.sorted() where new(dependent) != nil { delete(dependent) }
        } else if !cascade || key.kind.layout != .devices {
            for monitor in topology.monitors(on: key) where new(monitor) != nil { delete(monitor) }
        }
        delete(key, cascade: cascade && caller.tenant == nil)
    }
}
