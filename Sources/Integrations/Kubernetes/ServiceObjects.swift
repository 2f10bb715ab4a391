// SPDX-License-Identifier: Apache-2.0
import Machines
import Topology
import Wire

/// The pools and VIPs of one Service.
struct ServiceObjects {
    /// What a translation reads besides the Service.
    struct Context {
        var settings: KubernetesCluster.Settings
        var router: DevicePath
        var slices: [EndpointSlice]
        /// `nil` if Selvage doesn't assign the Service's load balancer addresses.
        var assigned: [IPAddress]?
        var standbyHosts: Set<String>
        var topology: Topology
        /// The hosts of running pods, by address.
        var podHosts: [IPAddress: String]
        var hostZones: [String: String]
        /// Whether a TCP port belongs to Kubernetes itself.
        var isControlPlane: (IPAddress, UInt16) -> Bool
    }

    private let name: ResourceName
    private let service: ServiceSpec
    private let context: Context
    private(set) var pools: [Pool] = []
    private(set) var vips: [VIP] = []
    private(set) var problems: Set<String> = []

    /// Keeps a Service within one transaction.
    static let maxPorts = 1024
    static let maxMembers = 32_768
    static let maxHintNames = 16_384

    init(_ name: ResourceName, _ service: ServiceSpec, _ context: Context) {
        (self.name, self.service, self.context) = (name, service, context)
        let external = granted(service.externalIPs)
        let balanced = context.assigned ?? granted(service.loadBalancer?.addresses ?? [])
        var healthPort = service.loadBalancer?.healthPort.flatMap { granted(port: $0) }
        if service.ports.count > Self.maxPorts {
            problems.insert("only the first \(Self.maxPorts) ports are forwarded")
        }
        for item in service.ports.prefix(Self.maxPorts) {
            let nodePort = item.nodePort.flatMap { granted(port: $0) }
            // With an address in both lists, the load balancer's source ranges apply.
            let others = external.filter { !balanced.contains($0) }
            let isExposed = nodePort != nil || !others.isEmpty || !balanced.isEmpty
            let all = !service.isInternalLocal || isExposed ? addPool(item.port, isLocal: false) : ""
            let local =
                service.isInternalLocal || isExposed && service.isExternalLocal ? addPool(item.port, isLocal: true) : ""

            var vip = VIP(path: path(item.port, ""))
            (vip.router, vip.ownership) = (context.router.name, Ownership(Origin(.service, name)))
            (vip.addresses, vip.transport, vip.port) = (service.clusterIPs, item.port.transport, item.port.number)
            vip.pool = service.isInternalLocal ? local : all
            vips.append(vip)

            (vip.isPublished, vip.hosts) = (true, context.settings.hosts)
            (vip.pool, vip.externalPool) = (all, service.isExternalLocal ? local : nil)
            func publish(_ suffix: String, _ wanted: [IPAddress], port: UInt16?) {
                guard let port else { return }
                // Nobody could delete the Service any more.
                let addresses = wanted.filter { vip.transport != .tcp || !context.isControlPlane($0, port) }
                if addresses != wanted {
                    problems.insert("port \(port) of that address belongs to Kubernetes itself; use another")
                }
                if addresses.isEmpty { return }
                (vip.path, vip.addresses, vip.port, vip.healthPort) = (
                    path(item.port, suffix), addresses, port, healthPort.take()
                )
                vips.append(vip)
            }
            publish("_node", service.families.map { Prefix.all($0).address }, port: nodePort)
            publish("_external", others, port: item.port.number)
            guard let balancer = service.loadBalancer else { continue }
            guard let ranges = balancer.sourceRanges else {
                problems.insert("loadBalancerSourceRanges has an invalid network, so all clients are blocked")
                continue
            }
            (vip.clients, vip.isAnnounced) = (ranges, context.assigned != nil)
            if vip.isAnnounced { vip.standbyHosts = context.standbyHosts }
            publish("_lb", balanced, port: item.port.number)
        }
    }

    /// Keeps only what exists already, for a Service that the cluster has refused. Removed endpoints and narrowed source ranges
    /// still take effect.
    mutating func restrictToExisting(because reason: String) {
        let topology = context.topology
        problems.insert(reason)
        pools.removeAll { topology.pools[$0.path] == nil }
        for place in pools.indices {
            let (old, wanted) = (topology.pools[pools[place].path]?.members ?? [], pools[place].members)
            let known = Set(old.map(\.name))
            func rank(_ member: PoolMember) -> Int {
                (member.state == .up ? 0 : 2) + (known.contains(member.name) ? 0 : 1)
            }
            let kept = Set(
                service.families.flatMap { family in
                    wanted.filter { $0.address.family == family }.sorted { rank($0) < rank($1) }.prefix(
                        old.count { $0.address.family == family })
                })
            pools[place].members = wanted.filter(kept.contains)
        }
        vips.removeAll { vip in
            var old = topology.vips[vip.path]
            old?.entryPort = 0
            return old != vip
        }
    }

    private func path(_ port: NamedPort, _ suffix: String) -> DevicePath {
        DevicePath(
            tenant: context.router.tenant, name: ObjectNames.name(name, "\(port.transport)-\(port.number)\(suffix)"))
    }

    private mutating func granted(port: UInt16) -> UInt16? {
        if context.settings.hostPorts.contains(where: { $0.contains(port) }) { return port }
        problems.insert("node port \(port) isn't granted; ask an operator to add it to kubernetes.hostPorts")
        return nil
    }

    private mutating func granted(_ addresses: [IPAddress]) -> [IPAddress] {
        let (settings, families) = (context.settings, service.families)
        return Set(addresses).sorted().filter { families.contains($0.family) }.filter { address in
            if settings.serviceNetworks.contains(where: { $0.contains(address) })
                || settings.loadBalancerAddresses.contains(where: { $0.contains(address) })
            {
                problems.insert("\(address) is reserved for cluster IPs or load balancers; use another address")
            } else if !settings.externalAddresses.contains(where: { $0.contains(address) }) {
                let remedy =
                    settings.kubeconfig == nil
                    ? "set the chart's value externalIPs" : "add it to kubernetes.externalAddresses"
                problems.insert("\(address) isn't granted; ask an operator to \(remedy)")
            } else {
                return true
            }
            return false
        }
    }

    private struct Server: Hashable {
        var address: IPAddress
        var port: UInt16?
    }

    private func endpoints(of port: NamedPort) -> [Server: EndpointSlice.Endpoint] {
        var found: [Server: EndpointSlice.Endpoint] = [:]
        let families = service.families
        for slice in context.slices {
            guard let target = slice.ports.first(where: { $0.name == port.name && $0.transport == port.transport })
            else { continue }
            for endpoint in slice.endpoints
            where families.contains(endpoint.address.family) && context.topology.isHost(endpoint.address) {
                let server = Server(address: endpoint.address, port: target.number)
                if found[server].map({ endpoint.readiness < $0.readiness }) != false { found[server] = endpoint }
            }
        }
        return found
    }

    /// The hints to follow, and the zones of the hosts that they concern.
    private mutating func hints(of endpoints: [Server: EndpointSlice.Endpoint]) -> (
        byServer: [Server: EndpointHints], hostZones: [String: String]
    ) {
        var found: [Server: EndpointHints] = [:]
        for family in service.families {
            let ready = Array(endpoints.filter { $0.address.family == family && $1.readiness == .ready })
            for (endpoint, hints) in zip(ready, EndpointHints.inForce(among: ready.map(\.value.hints))) {
                if hints != EndpointHints() { found[endpoint.key] = hints }
            }
        }
        let zones = Set(found.values.flatMap(\.zones))
        let hostZones = zones.isEmpty ? [:] : context.hostZones.filter { zones.contains($1) }
        let names = found.values.reduce(hostZones.count) { $0 + $1.hosts.count + $1.zones.count }
        if names * service.ports.count <= Self.maxHintNames { return (found, hostZones) }
        problems.insert("hints are ignored, because the Service has too many ports, endpoints and Nodes for them")
        return ([:], [:])
    }

    /// Returns its name.
    private mutating func addPool(_ port: NamedPort, isLocal: Bool) -> String {
        var pool = Pool(path: path(port, isLocal ? "_local" : ""))
        let endpoints = endpoints(of: port).filter { !isLocal || $0.value.host != nil }
        // The traffic policy `Local` overrides hints.
        let (hints, hostZones) = hints(of: isLocal ? [:] : endpoints)
        pool.hostZones = hostZones
        // Kubernetes writes no hints into the slices of a Service without a selector.
        let prefersLocal =
            service.prefersSameNode && endpoints.values.allSatisfy { $0.host != nil }
            && hints.values.allSatisfy(\.hosts.isEmpty)
        (pool.ownership, pool.persistence) = (Ownership(Origin(.service, name)), service.affinitySeconds)
        pool.locality = isLocal ? .require : prefersLocal ? .prefer : .any

        // Terminating endpoints serve only where no ready one could.
        func scope(_ endpoint: EndpointSlice.Endpoint) -> String {
            "\(endpoint.address.family.width) \(isLocal ? endpoint.host ?? "" : "")"
        }
        let served = Set(endpoints.values.filter { $0.readiness == .ready }.map(scope))
        var members = endpoints.map { server, endpoint in
            var member = PoolMember(server.address, port: server.port)
            member.isLeaving = endpoint.readiness == .terminating && !served.contains(scope(endpoint))
            member.state = endpoint.readiness == .ready || member.isLeaving ? .up : .down
            member.host = endpoint.host
            if let own = hints[server] { (member.forHosts, member.forZones) = (own.hosts, own.zones) }
            return member
        }
        // Removing a member resets its connections, so a pod that is no endpoint any more stays until it ends.
        for var member in context.topology.pools[pool.path]?.members ?? []
        where endpoints[Server(address: member.address, port: member.port)] == nil {
            (member.state, member.isLeaving, member.host) = (.down, false, context.podHosts[member.address])
            (member.forHosts, member.forZones) = ([], [])
            if member.host != nil { members.append(member) }
        }
        // Datagrams would stay with a member that is down, if there is no other.
        if port.transport == .udp { members.removeAll { $0.state == .down } }
        for place in members.indices where pool.locality == .any { members[place].host = nil }
        pool.members = limited(members).sorted { ($0.address, $0.port ?? 0) < ($1.address, $1.port ?? 0) }
        pools.append(pool)
        return pool.path.name
    }

    /// Keeps serving members first, and a similar share of each family.
    private mutating func limited(_ members: [PoolMember]) -> [PoolMember] {
        let limit = min(Pool.membersPerPool, Self.maxMembers / min(service.ports.count, Self.maxPorts))
        if members.count <= limit { return members }
        if members.count(where: { $0.state == .up }) > limit {
            problems.insert("only \(limit) endpoints of a port get connections")
        }
        let ranked = members.map {
            (rank: ($0.state == .up ? 0 : 1, mix(stableHash($0.name), 0x9e37_79b9_7f4a_7c15)), member: $0)
        }
        return ranked.sorted { $0.rank < $1.rank }.prefix(limit).map(\.member)
    }
}
