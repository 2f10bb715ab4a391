// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Decides which connections workloads may begin by their host. The host's rules and `selvage trace` both follow from it.
package struct EgressPolicy: Sendable, Equatable {
    /// The decision about a new connection.
    package enum Verdict: Sendable, Equatable {
        /// An operator allowed it, by whatever link it leaves.
        case allowed
        /// It may leave by one of the host's exits, or go to a published port.
        case passes
        case refused(String)
    }

    /// The first entry that matches decides. Empty lists match all.
    struct Entry: Equatable {
        var router: DevicePath?
        var networks: [Prefix] = []
        var ipProtocol: UInt8?
        var ports: [PortRange] = []
        var verdict: Verdict
    }

    /// Others have no ports by which a host could tell workloads apart, or are tunnels.
    static let protocols = [IPProtocol.icmp, IPProtocol.tcp, IPProtocol.udp, IPProtocol.icmpv6, IPProtocol.sctp]
    /// Addresses that mean something else on each host.
    static let hostOnly =
        networks("127.0.0.0/8", "169.254.0.0/16", "::1/128", "fe80::/10") + Transit.families.map(Transit.network)
    /// Addresses that the Internet doesn't route.
    static let privateNetworks = networks(
        "10.0.0.0/8", "100.64.0.0/10", "172.16.0.0/12", "192.168.0.0/16", "198.18.0.0/15", "240.0.0.0/4", "fc00::/7",
        "fec0::/10")
    private static let providers = Topology.cloudMetadata
    private static let usualMetadata = networks("169.254.169.254/32")
    /// The resolvers of Google, AWS and Azure. Cluster DNS forwards to its node's resolver.
    private static let cloudResolvers = networks(
        "169.254.169.254/32", "fd20:ce::254/128", "169.254.169.253/32", "fd00:ec2::253/128", "168.63.129.16/32")

    private(set) var entries: [Entry] = []
    /// The routers of pods on dedicated hosts. They may use any protocol but GRE.
    private var dedicated: Set<DevicePath> = []

    package init() {}

    /// - Parameters:
    ///   - hosts: all hosts, this one too; `nil` if they aren't known yet.
    ///   - crowding: routers beyond their share of tracked connections.
    ///   - own: all addresses of this host.
    ///   - gateways: the next hops of its default routes.
    init(
        _ desired: DesiredHostState, hosts: [Exposure]?, crowding: [DevicePath], own: [IPAddress] = [],
        gateways: Set<IPAddress> = []
    ) {
        // Hosts have addresses that nobody knows, as behind NAT. So no destination is safe.
        let tunnels = desired.tunnelPorts.map { PortRange($0, $0) }
        entries = [
            Entry(ipProtocol: IPProtocol.udp, ports: tunnels, verdict: .refused("the port of the hosts' tunnels"))
        ]
        entries += crowding.map { Entry(router: $0, verdict: .refused("the router has too many connections")) }
        for egress in desired.egresses where hosts != nil || egress.isDedicated {
            entries += egress.reach.map {
                Entry(
                    router: egress.router, networks: [$0.network], ipProtocol: $0.transport?.number,
                    ports: $0.ports.sorted(), verdict: .allowed)
            }
            if egress.isDedicated { addDedicated(egress.router, own: own) }
        }
        guard let hosts else {
            entries.append(Entry(verdict: .refused("it hasn't asked the other hosts for their addresses yet")))
            return
        }
        entries.append(
            Entry(networks: Self.hostOnly + Self.providers, verdict: .refused("an address for the host alone")))
        for host in hosts { addPublished(of: host) }
        let addresses = desired.tunnelAddresses.union(hosts.flatMap(\.addresses)).sorted().map { Prefix($0) }
        if !addresses.isEmpty { entries.append(Entry(networks: addresses, verdict: .refused("an address of a host"))) }
        for egress in desired.egresses where !egress.providerRanges.isEmpty {
            let inRange = gateways.filter { gateway in egress.providerRanges.contains { $0.contains(gateway) } }
            if !inRange.isEmpty {
                entries.append(
                    Entry(router: egress.router, networks: inRange.sorted().map { Prefix($0) }, verdict: .passes))
            }
            entries.append(
                Entry(
                    router: egress.router, networks: egress.providerRanges,
                    verdict: .refused("a provider address that nothing uses")))
        }
    }

    /// Pods reach all that their node reaches. Link-local addresses count only if the node has them: clouds put their metadata
    /// services there.
    private mutating func addDedicated(_ router: DevicePath, own: [IPAddress]) {
        dedicated.insert(router)
        for ipProtocol in [IPProtocol.udp, IPProtocol.tcp] {
            entries.append(
                Entry(
                    router: router, networks: Self.cloudResolvers, ipProtocol: ipProtocol, ports: [PortRange(53, 53)],
                    verdict: .allowed))
        }
        let metadata = Self.usualMetadata + Self.providers
        entries.append(Entry(router: router, networks: metadata, verdict: .refused("a metadata service")))
        let linkLocal = Set(own.filter { $0.family == .ipv4 && $0.byte(at: 0) == 169 && $0.byte(at: 8) == 254 })
        if !linkLocal.isEmpty {
            entries.append(Entry(router: router, networks: linkLocal.sorted().map { Prefix($0) }, verdict: .allowed))
        }
        entries.append(
            Entry(router: router, networks: Self.hostOnly, verdict: .refused("an address for the host alone")))
        entries.append(Entry(router: router, verdict: .allowed))
    }

    private mutating func addPublished(of host: Exposure) {
        let start = entries.count
        for item in host.published {
            let networks = host.addresses.filter(item.isAt).sorted().map { Prefix($0) }
            if let same = entries[start...].firstIndex(where: {
                $0.networks == networks && $0.ipProtocol == item.transport.number
            }) {
                entries[same].ports.append(item.ports)
            } else if !networks.isEmpty {
                entries.append(
                    Entry(networks: networks, ipProtocol: item.transport.number, ports: [item.ports], verdict: .passes))
            }
        }
    }

    /// - Parameter isTranslated: whether the connection needs the host's SNAT, which supports only some protocols.
    package func verdict(
        from router: DevicePath, to address: IPAddress, ipProtocol: UInt8, port: UInt16, isTranslated: Bool = true
    ) -> Verdict {
        if dedicated.contains(router) {
            if ipProtocol == IPProtocol.gre { return .refused("the protocol of the hosts' tunnels") }
        } else if isTranslated, !Self.protocols.contains(ipProtocol) {
            return .refused("neither TCP, UDP, SCTP nor ICMP")
        }
        let entry = entries.first { entry in
            entry.router ?? router == router && entry.ipProtocol ?? ipProtocol == ipProtocol
                && (entry.networks.isEmpty || entry.networks.contains { $0.contains(address) })
                && (entry.ports.isEmpty || entry.ports.contains { $0.contains(port) })
        }
        return entry?.verdict ?? .passes
    }

    private static func networks(_ texts: String...) -> [Prefix] { texts.compactMap { try? Prefix(parsing: $0) } }
}
