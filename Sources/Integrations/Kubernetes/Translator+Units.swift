// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Topology
import Wire

extension Translator {
    private static let portsPerBatch = 1024

    /// Returns the parts that have no effect. Throws if the unit can't be written at all.
    func translate(_ unit: Unit, _ batch: inout Batch) throws -> [Origin?: String] {
        switch unit {
        case .common where !settings.isRetired:
            var (pods, nodes) = (
                SecurityGroup(path: path(ObjectNames.pods)), SecurityGroup(path: path(ObjectNames.nodes))
            )
            // The group of pods only checks their source addresses. That of nodes keeps pods from bypassing `reach`.
            pods.inward = [SecurityRule(id: "all")]
            if settings.hasDedicatedHosts { nodes.inward = pods.inward }
            (pods.ownership, nodes.ownership) = (Ownership(nil), Ownership(nil))
            try replace(unit, with: [pods, nodes] + NamespacePolicy.exemptions(of: tenant), &batch.edit)
            do { _ = try router(in: batch.edit.topology) } catch { return [nil: "\(error)"] }
        case .cleanup:
            // By this stage, no namespace's chain jumps to tiers without rules.
            if tiers.layout.directions.isEmpty { try replace(.tiers, with: [], &batch.edit) }
            if settings.isRetired { try replace(.common, with: [], &batch.edit) }
        case .attachment(let host): try attach(host, &batch.edit)
        case .group(let name) where groups[name] != nil:
            try replace(unit, with: [group(name, for: nil)], &batch.edit)
            if tiers.selections[name] == nil { batch.countsAgainstQuotas = true }
        case .unusedGroup(let name) where groups[name] == nil && tiers.keptGroups?.contains(name) != true:
            for var port in batch.edit.topology.ports.ports(of: bridge)
            where port.groups.contains(name) && port.owner == KubernetesCluster.owner {
                if batch.edit.touchedCount >= Self.portsPerBatch {
                    batch.unfinished.insert(unit)
                    return [:]
                }
                port.groups.remove(name)
                batch.edit.put(port)
            }
            try replace(.group(name), with: [], &batch.edit)
        case .pod(let name):
            updatePort(of: name, &batch.edit)
            let isRunning = owned[unit] != nil && inventory.pod(name) != nil
            if isRunning, let problem = missingPortGroup(of: name.namespace, in: batch.edit.topology) {
                return [Origin(.pod, name): problem]
            }
            if let problem = inventory.pod(name)?.problems.first { return [Origin(.pod, name): problem] }
        case .newPod(let name): try createPort(of: name, &batch)
        case .tiers: return try translateTiers(&batch)
        case .namespace(let name): return try translate(namespace: name, &batch)
        case .service(let name): return try translate(service: name, &batch)
        case .common, .group, .unusedGroup: break
        }
        return [:]
    }

    private func path(_ name: String) -> DevicePath { DevicePath(tenant: tenant, name: name) }

    private func group(_ name: String, for origin: Origin?) -> PortGroup {
        var group = PortGroup(path: path(name))
        group.ownership = Ownership(origin)
        return group
    }

    private func router(in topology: Topology) throws -> DevicePath {
        guard let router = topology.outsideRouter(of: bridge)?.path, router.tenant == tenant else {
            throw Explanation(
                "bridge \(bridge) doesn't exist, or has no link to a router of its tenant with outside: hosts")
        }
        return router
    }

    private func replace(_ unit: Unit, with objects: [any ObjectType], _ edit: inout TopologyEdit) throws {
        for key in Set(owned[unit] ?? []).subtracting(objects.map { $0.key }) { edit.delete(key) }
        for object in objects {
            if let other = edit.topology[object.key], Self.unit(of: other) == nil {
                throw Explanation("\(object.key) exists already, and isn't managed by Kubernetes; rename it")
            }
            edit.put(object)
        }
    }

    private func attach(_ host: String, _ edit: inout TopologyEdit) throws {
        let isNode =
            !settings.isRetired && edit.topology.forwards(host)
            && (settings.hosts.isEmpty || settings.hosts.contains(host))
        for key in owned[.attachment(host: host)] ?? [] where !isNode || key.path != bridge { edit.delete(key) }
        guard isNode else { return }
        _ = try router(in: edit.topology)
        let families = edit.topology.bridges[bridge]?.networks.map(\.family) ?? []
        var request = InterfaceRequest.blank
        (request.bridge, request.name, request.owner) = (bridge.description, "node_\(host)", HostLeg.owner)
        (request.security, request.hostRoutes) = (
            [ObjectNames.nodes], settings.serviceNetworks.filter { families.contains($0.family) }
        )
        var port = try edit.connect(attachment(of: host), request) { _ in true }
        port.ownership.origin = Origin(.node, host).description
        if settings.hasDedicatedHosts {
            let own = inventory.nodes.filter { ObjectNames.host(ofNode: $0.key) == host }.values.flatMap(\.addresses)
            let sources = (PodNetwork.meshProbeSources + own).prefix(SecurityGroup.allowedPerPort)
            port.allowed = Set(sources.map { AllowedAddress(Prefix($0)) })
        }
        edit.put(port)
    }

    // MARK: - Pods

    private func createPort(of name: ResourceName, _ batch: inout Batch) throws {
        let (topology, path) = (batch.edit.topology, PortPath(device: bridge, name: ObjectNames.port(ofPod: name)))
        // Without its namespace's labels, other pods' policies would misjudge it.
        guard let pod = inventory.pod(name), inventory.namespaces[name.namespace] != nil else { return }
        var port = topology.ports[path].flatMap { $0.uuid == pod.uuid ? $0 : nil }
        if port?.isEnabled == true { return }
        if let reason = clusterProblems[.namespace(name.namespace)] {
            throw Explanation("its namespace has no policy chains: \(reason)")
        }
        // Otherwise its first packets could leave from another address.
        if let problem = missingPortGroup(of: name.namespace, in: topology) { throw Explanation(problem) }
        if port == nil {
            var free =
                try batch.freeAddresses.take()
                ?? AddressPool(of: topology.bridge(named: bridge.description), in: topology)
            defer { batch.freeAddresses = free }
            let addresses = try free.addresses(for: path.name)
            free.take(addresses)
            port = Port(path: path, kind: .bridge)
            port?.addresses = addresses
            // Neighbors' ARP caches stay right when an address goes to another pod.
            port?.mac = Port.derivedMAC(of: "\(bridge) \(addresses[0].address)")
        }
        if let port { try replace(.pod(name), with: [configured(port, for: name, pod, in: topology)], &batch.edit) }
        batch.countsAgainstQuotas = true
    }

    /// Kubernetes' own groups don't count, because they grant the rights of policies.
    private func portGroup(of namespace: String, in topology: Topology) -> String? {
        inventory.namespaces[namespace]?.portGroup.flatMap { name in
            topology.portGroups[path(name)].flatMap { $0.ownership.owner == KubernetesCluster.owner ? nil : name }
        }
    }

    private func missingPortGroup(of namespace: String, in topology: Topology) -> String? {
        guard let name = inventory.namespaces[namespace]?.portGroup, portGroup(of: namespace, in: topology) == nil
        else {
            return nil
        }
        return """
            its namespace's annotation \(Namespace.portGroupAnnotation) names "\(name.prefix(64))", but tenant \(tenant) has \
            no such port group of its own; create the group, or remove the annotation
            """
    }

    private func updatePort(of name: ResourceName, _ edit: inout TopologyEdit) {
        let pod = inventory.pod(name)
        for case var port? in (owned[.pod(name)] ?? []).map({ edit.topology[$0]?.as(Port.self) }) {
            if let pod, port.uuid == pod.uuid, port.path.device == bridge {
                if port.isEnabled { edit.put(configured(port, for: name, pod, in: edit.topology)) }
            } else if pod == nil, port.host != nil, !settings.isRetired {
                // The sandbox still has the addresses, and the pod may return: kubelet recreates the mirror of a static pod.
                (port.isEnabled, port.filters, port.groups, port.dnsProxy) = (false, Filters(), [], [])
                edit.put(port)
            } else {
                edit.delete(port.key)
            }
        }
    }

    /// Keeps only the addresses and the binding of a port, so that any other change to it is undone.
    private func configured(_ old: Port, for name: ResourceName, _ pod: Pod, in topology: Topology) -> Port {
        var port = Port(path: old.path, kind: .bridge)
        (port.mac, port.addresses, port.attachment) = (old.mac, old.addresses, old.attachment)
        port.keepBindingSettings(of: old)
        (port.ownership, port.uuid, port.security) = (Ownership(Origin(.pod, name)), pod.uuid, [ObjectNames.pods])
        port.filters.outbound = NamespacePolicy.chain(of: name.namespace, .ingress)
        port.filters.egress = NamespacePolicy.chain(of: name.namespace, .egress)
        if topology.hosts[pod.host] != nil { port.scheduledOn = pod.host }
        // A pod may only lower the limits of its bridge.
        for direction in [\PortQuality.egress, \.ingress] {
            let usual = topology.bridges[bridge]?.quality[keyPath: direction]?.kilobits ?? .max
            if let own = pod.quality[keyPath: direction], own.kilobits < usual {
                port.quality[keyPath: direction] = own
            }
        }
        let namespace = inventory.namespaces[name.namespace]
        let selected = groups.compactMap {
            $1.selection.covers(name.namespace, namespace) && $1.selection.selects(pod) ? $0 : nil
        }
        // Chains may still name a group that the policies no longer need.
        let former = old.groups.filter { groups[$0] == nil && owned[.group($0)] != nil }
        port.groups = former.union(
            selected.filter { topology.portGroups[path($0)] != nil } + [
                PodSelection(scope: .namespace(name.namespace)).group
            ])
        if let group = portGroup(of: name.namespace, in: topology) { port.groups.insert(group) }
        if tiers.resolvingPods.contains(where: { $0.covers(name.namespace, namespace) && $0.selects(pod) }) {
            port.dnsProxy = dnsServers
        } else if tiers.keptGroups != nil {
            port.dnsProxy = old.dnsProxy
        }
        return port
    }

    // MARK: - Policies and Services

    /// No quota applies, because failing closed would cut off all pods. The tiers have limits of their own.
    private func translateTiers(_ batch: inout Batch) throws -> [Origin?: String] {
        var tiers = tiers
        // Chains that are no longer needed are emptied here, and deleted in the cleanup.
        if tiers.keptGroups == nil, !tiers.layout.directions.isEmpty || owned[.tiers] != nil {
            if let reason = refusals[.tiers] {
                tiers = tiers.closed(in: inventory, because: reason)
            } else if let reason = tiers.selections.keys.compactMap({ clusterProblems[.group($0)] }).min() {
                throw Explanation(reason)
            }
            try replace(.tiers, with: tiers.chains(of: tenant), &batch.edit)
        }
        return Dictionary(uniqueKeysWithValues: tiers.problems.map { ($0, $1) })
    }

    private func translate(namespace name: String, _ batch: inout Batch) throws -> [Origin?: String] {
        guard var policy = policies[name] else {
            try replace(.namespace(name), with: [], &batch.edit)
            return [:]
        }
        if let reason = refusals[.namespace(name)] {
            policy = NamespacePolicy(closing: name, of: tenant, in: inventory, tiers: tiers.layout, because: reason)
        } else if let reason = policy.selections.keys.compactMap({ clusterProblems[.group($0)] }).min() {
            throw Explanation(reason)
        }
        if refusals[.namespace(name)] == nil || owned[.namespace(name)] == nil { batch.countsAgainstQuotas = true }
        let pods = group(PodSelection(scope: .namespace(name)).group, for: Origin(.namespace, name))
        try replace(.namespace(name), with: [pods] + policy.chains, &batch.edit)
        return Dictionary(uniqueKeysWithValues: policy.problems.map { ($0, $1) })
    }

    private func translate(service name: ResourceName, _ batch: inout Batch) throws -> [Origin?: String] {
        guard let service = inventory.services[name] else {
            try replace(.service(name), with: [], &batch.edit)
            return [:]
        }
        let context = ServiceObjects.Context(
            settings: settings, router: try router(in: batch.edit.topology), slices: inventory.slices(of: name),
            assigned: loadBalancers.assigned[name], standbyHosts: service.loadBalancer == nil ? [] : standbyHosts,
            topology: batch.edit.base, podHosts: podHosts, hostZones: hostZones, isControlPlane: isControlPlane)
        var objects = ServiceObjects(name, service, context)
        if let reason = refusals[.service(name)] { objects.restrictToExisting(because: reason) }
        try replace(.service(name), with: objects.pools + objects.vips, &batch.edit)
        let base = batch.edit.base
        let changed = objects.vips.filter { batch.edit.topology.vips[$0.path] != base.vips[$0.path] }
        if !changed.isEmpty
            || objects.pools.contains(where: { $0.members.count > base.pools[$0.path]?.members.count ?? -1 })
        {
            batch.countsAgainstQuotas = true
        }
        var reasons = objects.problems.union(loadBalancers.problems[name] ?? [])
        for vip in changed.reversed() { reasons.formUnion(removeInvalidAddresses(of: vip, &batch.edit)) }
        return reasons.isEmpty ? [:] : [Origin(.service, name): reasons.sorted().prefix(4).joined(separator: ". ")]
    }

    private var standbyHosts: Set<String> {
        Set(inventory.nodes.filter(\.value.isStandby).keys.map(ObjectNames.host))
    }

    /// An address that another Service has must not take this one's other addresses down. Returns the reasons.
    private func removeInvalidAddresses(of whole: VIP, _ edit: inout TopologyEdit) -> [String] {
        var (vip, found): (VIP, [Problem]) = (whole, [])
        vip.check(in: edit.topology, &found)
        if found.isEmpty { return [] }
        vip.addresses = whole.addresses.prefix(VIP.maxAddresses).filter { address in
            var (single, own): (VIP, [Problem]) = (whole, [])
            single.addresses = [address]
            single.check(in: edit.topology, &own)
            return own.isEmpty
        }
        if vip.addresses.isEmpty { edit.delete(vip.key) } else { edit.put(vip) }
        return found.map { "\($0.reason); \($0.remedy)" }
    }

    private func isControlPlane(_ address: IPAddress, _ port: UInt16) -> Bool {
        let isOfNode = address.isUnspecified || inventory.nodes.values.contains { $0.addresses.contains(address) }
        // etcd and kubelet.
        if isOfNode, [2379, 2380, 10_250].contains(port) { return true }
        if let apiServer, apiServer.port == Int(port) {
            // A name may resolve to any address later, but refusing all of them at the port of HTTPS would be too much.
            let mayBeName = port != 443 && !settings.loadBalancerAddresses.contains { $0.contains(address) }
            if apiServer.addresses.contains(address) || apiServer.hasName && mayBeName { return true }
        }
        return inventory.slices(of: Self.apiService).contains { slice in
            slice.ports.contains { $0.number == port }
                && slice.endpoints.contains { address.isUnspecified || $0.address == address }
        }
    }
}
