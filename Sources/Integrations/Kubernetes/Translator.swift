// SPDX-License-Identifier: Apache-2.0
import Machines
import Topology
import Wire

/// Keeps a tenant's objects in line with the resources of a Kubernetes cluster.
///
/// It is told what changed on either side, and notes the ``Unit``s that this concerns. ``plan(in:)`` translates some of them, and
/// ``finish(_:refusal:)`` takes the outcome. The caller must not plan before it has passed in a complete list of each kind.
package struct Translator: Sendable {
    /// A group of objects that change in one transaction.
    enum Unit: Hashable, Comparable, Sendable {
        case common
        case attachment(host: String)
        case group(String)
        case pod(ResourceName)
        case tiers
        case namespace(String)
        case newPod(ResourceName)
        case unusedGroup(String)
        case cleanup
        case service(ResourceName)

        /// A stage begins when all earlier ones are done. So pods are in a group before a chain names it, a new pod gets its port
        /// after its policies, and a group outlasts the chains that name it. Services don't wait.
        var stage: Int {
            switch self {
            case .common: 0
            case .attachment, .group: 1
            case .pod: 2
            case .tiers: 3
            case .namespace: 4
            case .newPod: 5
            case .unusedGroup: 6
            case .cleanup: 7
            case .service: Self.serviceStage
            }
        }

        static let serviceStage = 8
    }

    /// Where the controller itself connects to.
    package struct APIServer: Sendable {
        let addresses: Set<IPAddress>
        let port: Int
        /// Whether the addresses come from DNS, and so may change.
        let hasName: Bool

        package var isResolved: Bool { !addresses.isEmpty }

        package init(addresses: Set<IPAddress>, port: Int, hasName: Bool) {
            self.addresses = addresses
            self.port = port
            self.hasName = hasName
        }
    }

    package let tenant: String
    /// False while a watch is down. New pods then wait, because their policies may be unknown.
    package var isCurrent = true
    /// False if access to the ClusterNetworkPolicies has been refused from the start. Their stored objects then stay as they are.
    package var knowsClusterPolicies = true {
        didSet { if knowsClusterPolicies != oldValue { areTiersStale = true } }
    }
    package var apiServer: APIServer?
    /// The last topology that was observed.
    private(set) var topology = Topology()
    private(set) var settings = KubernetesCluster.Settings.blank
    private(set) var inventory = Inventory()
    private(set) var policies: [String: NamespacePolicy] = [:]
    private(set) var tiers = PolicyTiers()
    /// The `dnsProxy` of the pods that a policy with `domainNames` selects.
    private(set) var dnsServers: [IPAddress] = []
    /// The port groups that policies need, and how many namespaces need each. The tiers count as one more.
    private(set) var groups: [String: (selection: PodSelection, users: Int)] = [:]
    private(set) var loadBalancers = LoadBalancerAddresses([])
    /// Indexes of the observed topology.
    private(set) var owned: [Unit: [ObjectKey]] = [:]
    private(set) var podHosts: [IPAddress: String] = [:]
    private var servicesOfDownMember: [IPAddress: [ResourceName]] = [:]
    /// The availability zones of the Nodes that have one, by host.
    private(set) var hostZones: [String: String] = [:]

    private var areTiersStale = false
    private var hasOtherZones = false
    private var hasOtherControlPlane = false
    private var staleNamespaces: Set<String> = []
    private var staleServices: Set<ResourceName> = []
    var pending = [Set<Unit>](repeating: [], count: Unit.serviceStage + 1)
    var batchSize = Translator.maxBatchSize
    /// Why the cluster refused a namespace or a Service. These get a smaller translation that fails closed.
    var refusals: [Unit: String] = [:]
    var problems: [Unit: [Origin?: String]] = [:]
    /// Those of ``problems`` that no resource is to blame for.
    var clusterProblems: [Unit: String] = [:]
    private var retryQueue: [Unit] = []
    var feedback: [Feedback] = []

    static let apiService = ResourceName("default", "kubernetes")
    static let maxBatchSize = 128
    private static let unitsPerRetry = 32

    package init(tenant: String) { self.tenant = tenant }

    var bridge: DevicePath { DevicePath(tenant: tenant, name: settings.bridge) }

    mutating func note(_ unit: Unit) { pending[unit.stage].insert(unit) }

    // MARK: - Resources

    package mutating func update(pod name: ResourceName, _ pod: Pod?) {
        guard name.isValid else { return }
        let wasEmpty = inventory.pods[name.namespace] == nil
        if inventory.set(name, pod) { noteNamedPorts() }
        if wasEmpty || inventory.pods[name.namespace] == nil { staleNamespaces.insert(name.namespace) }
        note(pod: name)
    }

    package mutating func update(namespace name: String, _ namespace: Namespace?) {
        guard ResourceName(name, name).isValid else { return }
        inventory.namespaces[name] = namespace
        staleNamespaces.insert(name)
        for pod in inventory.pods[name, default: [:]].keys { note(pod: ResourceName(name, pod)) }
        if inventory.namedPorts[name] != nil { noteNamedPorts() }
    }

    package mutating func update(policy name: ResourceName, _ policy: NetworkPolicy?) {
        guard name.isValid else { return }
        inventory.set(name, policy)
        staleNamespaces.insert(name.namespace)
    }

    package mutating func update(clusterPolicy name: String, _ policy: ClusterPolicy?) {
        guard ResourceName("cluster", name).isValid else { return }
        inventory.clusterPolicies[name] = policy
        areTiersStale = true
    }

    package mutating func update(node name: String, _ node: NodeAddresses?) {
        inventory.nodes[name] = node
        let host = ObjectNames.host(ofNode: name)
        note(.attachment(host: host))
        if exchange(&hostZones[host], with: node?.zone) != node?.zone { hasOtherZones = true }
        hasOtherControlPlane = true
        noteNodeAddresses()
    }

    package mutating func update(service name: ResourceName, _ service: ServiceSpec?) {
        guard name.isValid else { return }
        if name.namespace == PolicyTiers.dnsNamespace,
            [inventory.services[name], service].contains(where: { $0?.isDNS == true }),
            tiers.layout.relaysDNS
        {
            areTiersStale = true
        }
        inventory.services[name] = service
        retry(.service(name))
    }

    package mutating func update(slice name: ResourceName, _ slice: EndpointSlice?) {
        for service in inventory.set(name, slice) {
            note(.service(service))
            if service == Self.apiService { hasOtherControlPlane = true }
        }
    }

    /// Tries again some of the units with a problem, in turns. Thousands may be over a quota.
    package mutating func retry() {
        if retryQueue.isEmpty { retryQueue = Array(problems.keys) }
        for unit in retryQueue.suffix(Self.unitsPerRetry) { retry(unit) }
        retryQueue.removeLast(min(retryQueue.count, Self.unitsPerRetry))
    }

    private mutating func retry(_ unit: Unit) {
        refusals[unit] = nil
        if case .service(let name) = unit { staleServices.insert(name) } else { note(unit) }
    }

    private mutating func note(pod name: ResourceName) {
        note(.pod(name))
        note(.newPod(name))
    }

    private mutating func noteNamedPorts() {
        staleNamespaces.formUnion(inventory.policies.filter { $0.value.values.contains(where: \.namesPorts) }.keys)
        if inventory.clusterPolicies.values.contains(where: \.namesPorts) { areTiersStale = true }
    }

    private mutating func noteNodeAddresses() {
        staleNamespaces.formUnion(inventory.policies.keys)
        if !inventory.clusterPolicies.isEmpty { areTiersStale = true }
    }

    // MARK: - Topology

    /// Call this before each ``plan(in:)``. The translator's own changes come back this way too, like those of anybody else.
    package mutating func observe(_ new: Topology) {
        let old = exchange(&topology, with: new)
        let oldRouter = old.outsideRouter(of: bridge)?.path
        let oldSettings = exchange(&settings, with: new.kubernetesCluster(of: tenant)?.settings ?? settings)
        var hasFreedAddress = false
        for kind in [Port.kind, Chain.kind, PortGroup.kind, SecurityGroup.kind, Pool.kind, VIP.kind] {
            for key in old.changes(of: kind, to: new) where key.tenant == tenant {
                if let before = old[key] { index(before, isPresent: false) }
                if let after = new[key] {
                    index(after, isPresent: true)
                } else if kind == VIP.kind {
                    hasFreedAddress = true
                }
            }
        }
        if old.settings[tenant] != new.settings[tenant] || old.tenantDefaults != new.tenantDefaults {
            for unit in problems.keys { retry(unit) }
        } else if hasFreedAddress {
            for case .service(let name) in problems.keys.prefix(Self.unitsPerRetry) { staleServices.insert(name) }
        }
        if oldSettings.loadBalancerAddresses != settings.loadBalancerAddresses {
            loadBalancers = LoadBalancerAddresses(settings.loadBalancerAddresses)
        }
        let isReconfigured =
            oldSettings != settings || oldRouter != new.outsideRouter(of: bridge)?.path
            || old.bridges[bridge]?.networks != new.bridges[bridge]?.networks
            || old.bridges[bridge]?.quality != new.bridges[bridge]?.quality
        if isReconfigured {
            for unit in Array(owned.keys) + Array(problems.keys) + [.common, .cleanup] { retry(unit) }
            staleServices.formUnion(inventory.services.keys)
            if !inventory.clusterPolicies.isEmpty { areTiersStale = true }
        }
        if isReconfigured || old.hosts != new.hosts { for host in new.hosts.keys { note(.attachment(host: host)) } }
        if exchange(&hasOtherControlPlane, with: false) {
            staleServices.formUnion(
                inventory.services.filter { !$1.externalIPs.isEmpty || $1.loadBalancer != nil }.keys)
        }
        if exchange(&hasOtherZones, with: false) {
            for name in inventory.servicesWithZoneHints { note(.service(name)) }
        }
        compilePolicies()
        assignAddresses()
    }

    /// `nil` for an object that isn't the translator's.
    static func unit(of object: TopologyObject) -> Unit? {
        let ownership = object.content.ownership
        let origin = ownership.origin.flatMap(Origin.init)
        if let origin, origin.kind == .node, ownership.owner == HostLeg.owner {
            return .attachment(host: origin.name.name)
        }
        guard ownership.owner == KubernetesCluster.owner else { return nil }
        guard let origin else { return object.kind == PortGroup.kind ? .group(object.key.ownName) : .common }
        return switch origin.kind {
        case .pod: .pod(origin.name)
        case .service: .service(origin.name)
        case .namespace: .namespace(origin.name.name)
        case .policy: .namespace(origin.name.namespace)
        case .tier: .tiers
        case .node, .clusterPolicy: nil
        }
    }

    private mutating func index(_ object: TopologyObject, isPresent: Bool) {
        guard let unit = Self.unit(of: object) else {
            if object.kind == PortGroup.kind { noteNamespaces(inGroup: object.key.ownName) }
            return
        }
        if isPresent { owned[unit, default: []].append(object.key) } else { owned.remove(object.key, at: unit) }
        note(unit)
        switch unit {
        case .attachment: noteNodeAddresses()
        case .tiers: note(.cleanup)
        case .group(let name): note(group: name)
        case .pod(let name):
            note(pod: name)
            guard let port = object.as(Port.self), port.isEnabled else { return }
            for address in port.addresses.map(\.address) {
                podHosts[address] = isPresent ? port.host : nil
                for service in servicesOfDownMember[address] ?? [] { note(.service(service)) }
            }
        case .service(let name):
            for member in object.as(Pool.self)?.members ?? [] where member.state == .down {
                if isPresent {
                    servicesOfDownMember[member.address, default: []].append(name)
                } else {
                    servicesOfDownMember.remove(name, at: member.address)
                }
            }
        default: break
        }
    }

    private mutating func noteNamespaces(inGroup group: String) {
        for (name, namespace) in inventory.namespaces where namespace.portGroup == group {
            for pod in inventory.pods[name, default: [:]].keys { note(pod: ResourceName(name, pod)) }
        }
    }

    private mutating func note(group name: String) {
        guard let selection = groups[name]?.selection else { return note(.unusedGroup(name)) }
        note(.group(name))
        // While no policy needed the group, its members weren't kept current.
        let members = topology.ports.ports(of: bridge).filter { $0.groups.contains(name) }.compactMap {
            Self.unit(of: TopologyObject($0))
        }
        for unit in members + inventory.pods(in: selection).map(Unit.pod) { note(unit) }
    }

    private mutating func compilePolicies() {
        if staleNamespaces.isEmpty, !areTiersStale { return }
        var attachments: [IPAddress: IPAddress] = [:]
        for (name, node) in inventory.nodes.sorted(by: { $0.key < $1.key }) {
            let own = topology.port(at: attachment(of: ObjectNames.host(ofNode: name)))?.addresses.map(\.address) ?? []
            for address in node.addresses { attachments[address] = own.first { $0.family == address.family } }
        }
        if exchange(&areTiersStale, with: false) { compileTiers(attachments) }
        for namespace in exchange(&staleNamespaces, with: []) {
            let isUsed =
                inventory.namespaces[namespace] != nil || inventory.pods[namespace] != nil
                || inventory.policies[namespace] != nil
            let old = exchange(
                &policies[namespace],
                with: isUsed
                    ? NamespacePolicy(
                        namespace, of: tenant, in: inventory, attachments: attachments, tiers: tiers.layout) : nil)
            replaceGroups(old?.selections ?? [:], with: policies[namespace]?.selections ?? [:])
            refusals[.namespace(namespace)] = nil
            note(.namespace(namespace))
        }
    }

    private mutating func compileTiers(_ attachments: [IPAddress: IPAddress]) {
        let old = exchange(
            &tiers,
            with: knowsClusterPolicies
                ? PolicyTiers(inventory, attachments: attachments)
                : PolicyTiers(keepingThoseOf: tenant, in: topology))
        if let kept = old.keptGroups, tiers.keptGroups == nil {
            for name in kept { note(.unusedGroup(name)) }
            for case .pod(let name) in owned.keys { note(.pod(name)) }
        }
        replaceGroups(old.selections, with: tiers.selections)
        if old.layout != tiers.layout { staleNamespaces.formUnion(policies.keys) }
        let servers = tiers.layout.relaysDNS ? currentDNSServers : []
        let affected =
            exchange(&dnsServers, with: servers) == servers
            ? old.resolvingPods.symmetricDifference(tiers.resolvingPods) : old.resolvingPods.union(tiers.resolvingPods)
        for name in affected.flatMap(inventory.pods) { note(.pod(name)) }
        refusals[.tiers] = nil
        note(.tiers)
        note(.cleanup)
    }

    /// Nodes send these queries themselves, so a Service counts only if its address leads back into the tenant.
    private var currentDNSServers: [IPAddress] {
        guard settings.dnsServers.isEmpty else { return settings.dnsServers }
        let services = inventory.services.filter { $0.namespace == PolicyTiers.dnsNamespace && $1.isDNS }
        let addresses = services.sorted { $0.key < $1.key }.flatMap(\.value.clusterIPs).filter { address in
            settings.serviceNetworks.contains { $0.contains(address) }
        }
        return Array(([PolicyTiers.nodeLocalDNS] + addresses).prefix(Port.maxDNSProxies))
    }

    private mutating func replaceGroups(_ old: [String: PodSelection], with new: [String: PodSelection]) {
        for (name, selection) in new {
            groups[name, default: (selection, 0)].users += 1
            if groups[name]?.users == 1 { note(group: name) }
        }
        for name in old.keys {
            groups[name]?.users -= 1
            guard groups[name]?.users == 0 else { continue }
            groups[name] = nil
            note(group: name)
        }
    }

    private mutating func assignAddresses() {
        loadBalancers.update(staleServices, in: inventory)
        for name in exchange(&staleServices, with: []) {
            note(.service(name))
            guard let service = inventory.services[name], let assigned = loadBalancers.assigned[name] else { continue }
            if assigned != service.loadBalancer?.addresses {
                feedback.append(.addresses(name, uid: service.uid, assigned))
            }
        }
    }

    /// The LoadBalancer Services that have addresses.
    package var announcedServices: [(name: ResourceName, uid: String, addresses: [IPAddress])] {
        loadBalancers.assigned.compactMap { name, addresses in
            addresses.isEmpty ? nil : inventory.services[name].map { (name, $0.uid, addresses) }
        }
    }

    func attachment(of host: String) -> HostInterface {
        HostInterface(host: host, interface: HostLeg(bridge).boundInterface)
    }
}
