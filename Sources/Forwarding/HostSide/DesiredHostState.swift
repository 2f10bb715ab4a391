// SPDX-License-Identifier: Apache-2.0
import HostStack
import Machines
import Topology
import Wire

/// The parts of a topology that concern one host's own network.
package struct DesiredHostState: Sendable, Equatable {
    struct Attachment: Equatable {
        var bridge: DevicePath
        var settings: GuestSettings
        var isInGroup: Bool
        var routes: [Prefix] = []
        var leg: HostLeg { HostLeg(bridge) }
    }

    struct Egress: Equatable {
        var router: DevicePath
        var families: Set<AddressFamily>
        var reach: [Reach]
        /// Some of the router's own addresses, as sources for probes.
        var addresses: [IPAddress]
        /// Destinations that the router may send elsewhere than to the host.
        var routed: [Prefix]
        var frontends: [Frontend] = []
        /// The provider addresses at this host.
        var providerRanges: [Prefix] = []
        /// Those of them that the router's NAT, VIPs and ports use, in order.
        var usedProviderAddresses: [IPAddress] = []
        /// The router's provider addresses whose host is no node with tunnels.
        var orphanedRanges: [ProviderRange] = []
        var pods: PodNetwork?
        /// The addresses of the pods on this host, in order.
        var localPods: [IPAddress] = []
        var isDedicated: Bool { pods?.settings.hasDedicatedHosts == true }
        /// ``routed``, or everything if they are too many for packet rules.
        var inside: [Prefix] { routed.count <= Outside.mostEntries ? routed : Transit.families.map(Prefix.all) }
        var bound: String { HostInterface.name(outsideOf: router) }
    }

    struct SharedNIC: Equatable {
        var name: String
        var port: PortPath
        /// MACs of the bridge's routers. Those of workloads are learned.
        var routers: [MACAddress]
        /// MACs of the bridge's bound ports.
        var workloads: [MACAddress] = []
        var isInSegment = false
    }

    /// Published ports of one workload or pool.
    struct PublishedTarget: Equatable {
        /// The port or the router that has the setting.
        var owner: String
        var ports: [PublishedPort]
        /// The bound end of the pair that leads there.
        var pair: String
        var targets: [IPAddress]
        /// The workload, if it may have leased its addresses.
        var workload: PortPath?
        /// Whether the workload is on this host, so that its replies come here whoever the client is.
        var isLocal: Bool
        /// Whether the runtime has bound the ports, so that no server of the host can have them.
        var isReserved = false
    }

    var attachments: [Attachment] = []
    var egresses: [Egress] = []
    var nics: [SharedNIC] = []
    var publishedTargets: [PublishedTarget] = []
    /// The published VIP objects of all hosts. Comparing this table is cheap, unlike filtering it.
    var vips = NamedTable<VIP>()
    var vipEntries: [IPAddress] = []
    let host: String
    /// Containers whose published ports none of their networks leads to.
    var unreachable: [PortPath] = []
    /// See `Transit`.
    var transit: [IPAddress] = []
    var outsideMTU = 0
    /// UDP ports at which any host takes tunnel packets, and the addresses that the topology has for that.
    var tunnelPorts: [UInt16] = []
    var tunnelAddresses: Set<IPAddress> = []

    /// Beginnings of the names of all pairs' bound ends.
    package static let prefixes = [
        HostLeg.prefix, HostInterface.outsidePrefix, HostInterface.sharingPrefix, HostProbe.link,
    ]

    package var isEmpty: Bool { attachments.isEmpty && egresses.isEmpty && nics.isEmpty && unreachable.isEmpty }
    /// The ports whose leases ``HostEnvironment`` needs.
    package var workloads: [PortPath] { publishedTargets.compactMap(\.workload) }
    /// The ports whose listeners it needs.
    package var contestedPorts: [PublishedPort] { publishedTargets.filter { !$0.isReserved }.flatMap(\.ports) }

    package init(_ topology: Topology, host: String) {
        self.host = host
        let ports = topology.ports(on: host, where: \.concernsHost)
        for port in ports {
            if HostLeg(port) != nil {
                attachments.append(
                    Attachment(
                        bridge: port.path.device, settings: GuestSettings(of: port, on: host, in: topology),
                        isInGroup: !port.security.isEmpty, routes: port.hostRoutes))
            } else if let nic = port.card {
                let linked = topology.ports.linked(of: port.path.device).compactMap {
                    $0.peer.flatMap { topology.ports[$0] }
                }
                let bound = topology.ports(of: port.path.device).filter {
                    $0.host != nil && $0.card == nil && !$0.awaitsMAC
                }
                nics.append(
                    SharedNIC(
                        name: nic, port: port.path, routers: linked.map(\.mac).sorted { $0.bits < $1.bits },
                        workloads: bound.map(\.mac), isInSegment: port.segment != nil))
            }
        }
        let containers = ports.filter { !$0.published.isEmpty }
        for router in topology.forwards(host) ? topology.outsideRouters : [] {
            add(router, topology, host)
            egresses[egresses.count - 1].frontends = topology.publishedFrontends(
                of: router, on: host, containers: containers)
        }
        addContainers(containers, topology)
        if isEmpty { return }
        let ends = topology.ports.vxlans.compactMap { topology.ports[$0]?.vxlan }
        tunnelPorts = Set(ends.map(\.port) + [VXLAN.port, topology.tunnelPort]).sorted()
        tunnelAddresses = Set(topology.hosts.values.flatMap(\.tunnelAddresses.values))
        transit = Transit.hosts(topology.hosts.keys)[host] ?? []
        outsideMTU = topology.outsideMTU
        vips = topology.vips.published
        if !vips.isEmpty { vipEntries = Transit.vipEntries(of: host, among: topology.hosts.keys) }
    }

    private mutating func add(_ router: Router, _ topology: Topology, _ host: String) {
        let own = topology.ports(of: router.path).filter { !$0.isMonitor }.flatMap(\.addresses)
        let networks = own.map(\.network)
        let ranges = router.providerRanges.filter { $0.host == host }.map(\.network).sorted()
        let sources = own.map(\.address).filter { address in
            !(EgressPolicy.hostOnly + ranges).contains { $0.contains(address) }
        }
        let known =
            networks + router.routes.map(\.destination) + router.translation.answered.sorted().map { Prefix($0) }
        var egress = Egress(
            router: router.path, families: Set((networks + ranges).map(\.family)), reach: router.reach,
            addresses: Transit.families.flatMap { family in sources.filter { $0.family == family }.prefix(2) },
            routed: router.bgp == nil ? known : Transit.families.map(Prefix.all))
        egress.providerRanges = ranges
        egress.orphanedRanges = router.providerRanges.filter { !topology.forwards($0.host) }
        if !ranges.isEmpty {
            let bridges = topology.ports.linked(of: router.path).compactMap { $0.peer?.device }
            let held = bridges.flatMap(topology.ports(of:)).flatMap(\.addresses) + own
            egress.usedProviderAddresses = router.translation.answered.union(held.map(\.address))
                .filter { address in ranges.contains { $0.contains(address) } }.sorted()
        }
        egress.pods = topology.podNetwork(behind: router.path, on: host)
        if let bridge = egress.pods?.bridge {
            egress.localPods = topology.ports(on: host) {
                $0.owner == KubernetesCluster.owner && $0.path.device == bridge
            }
            .flatMap(\.addresses).map(\.address).sorted()
        }
        egresses.append(egress)
        let pools = topology.publishedAddresses(of: router)
        for publication in router.publications where publication.isOn(host) {
            let path = publication.machine(behind: router.path)
            let workload = path.flatMap { topology.ports[$0] }
            publishedTargets.append(
                PublishedTarget(
                    owner: "\(router.path)", ports: [publication.published], pair: egress.bound,
                    targets: workload?.addresses.map(\.address)
                        ?? pools.filter { $0.pool == publication.pool }.map(\.address),
                    workload: path,
                    isLocal: workload?.host == host
                        && topology.outsideRouter(of: workload?.path.device ?? router.path)?.path == router.path))
        }
    }

    /// Each network of a container is told its ports. The oldest one that can publishes them: it has the default route.
    private mutating func addContainers(_ ports: [Port], _ topology: Topology) {
        let containers = Dictionary(grouping: ports.sorted { $0.tunnelKey < $1.tunnelKey }) {
            $0.container ?? "\($0.path)"
        }
        for own in containers.values.sorted(by: { $0[0].tunnelKey < $1[0].tunnelKey }) {
            if let published = own.compactMap({ published(to: $0, topology) }).first {
                publishedTargets.append(published)
            } else {
                unreachable.append(own[0].path)
            }
        }
    }

    private func published(to port: Port, _ topology: Topology) -> PublishedTarget? {
        var targets = port.addresses.map(\.address)
        let router = topology.outsideRouter(of: port.path.device)
        let egress = egresses.first { $0.router == router?.path }
        var attachment = attachments.first { $0.bridge == port.path.device }
        // An attachment bypasses the router, and makes every client look like the host.
        let filters = [router?.filters, topology.bridges[port.path.device]?.filters, port.filters]
        if egress?.frontends.isEmpty == false,
            attachment?.isInGroup == true || !topology.security(of: port).isEmpty
                || filters.contains(where: { $0?.inbound != nil || $0?.outbound != nil })
        {
            attachment = nil
        }
        if let own = attachment?.settings.addresses {
            // Tenants may change addresses, and the host routes others than these elsewhere.
            targets.removeAll { target in !own.contains { $0.network.contains(target) } }
        }
        guard let pair = attachment?.leg.boundInterface ?? egress?.bound else {
            return nil
        }
        return PublishedTarget(
            owner: "\(port.path)", ports: port.published.joinedToRanges, pair: pair, targets: targets, isLocal: true,
            isReserved: port.owner == "podman")
    }
}
