// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// Addresses that a provider delivers to one host's own MAC, and accepts only from there. They pass that host without NAT.
package struct ProviderRange: Record, Hashable {
    package var network = Prefix.all(.ipv4)
    package var host = ""

    /// The first command format with provider addresses.
    package static let format: UInt8 = 16

    package static let blank = ProviderRange()
    package static let fields: [Field] = [
        Field("network", \.network, .addressOrNetwork, "Address or network. A list creates one entry per item")
            .required().identifyingItem(),
        Field("host", \.host, .name, "The host to which the provider has assigned it").required(),
    ]

    package var summary: String { "\(network) at \(host)" }
}

/// Sources whose host egress leaves through one host, wherever their workloads run.
package struct HostExit: Sendable, Equatable {
    package var sources: Prefix
    /// The source ports, for a workload's published UDP ports. `nil` for a ``ProviderRange``, which has all protocols.
    package var udpPorts: PortRange?
    package var host: String
}

extension Router {
    package func providerRange(containing address: IPAddress) -> ProviderRange? {
        providerRanges.first { $0.network.contains(address) }
    }
}

extension Topology {
    /// Shorter prefixes are typing mistakes, which would draw much of a host's own traffic into the tenant.
    private static let shortestProviderPrefix: [AddressFamily: Int] = [.ipv4: 16, .ipv6: 32]
    private static let linkLocalNetworks = ["169.254.0.0/16", "fe80::/10"].compactMap { try? Prefix(parsing: $0) }

    func checkProviderRanges(of router: Router, _ found: inout [Problem]) {
        if router.providerRanges.isEmpty { return }
        let others = outsideRouters.filter { $0.path != router.path }.flatMap { other in
            other.providerRanges.map { (network: $0.network, router: other.path) }
        }
        for (place, range) in router.providerRanges.enumerated() {
            let (network, name) = (range.network, "\(router.path) provider address \(range.network)")
            let reserved = Self.linkLocalNetworks + [Transit.network(network.family)]
            if let shortest = Self.shortestProviderPrefix[network.family], network.length < shortest {
                found.add(name, "is larger than a /\(shortest)", remedy: "list only the addresses that are yours")
            } else if !isHost(network.address) || reserved.contains(where: network.overlaps) {
                found.add(name, "isn't a range of routable unicast addresses", remedy: "use the provider's addresses")
            } else if let twin = router.providerRanges[..<place].first(where: { $0.network.overlaps(network) }) {
                found.add(name, "overlaps \(twin.summary)", remedy: "list each address once, with one host")
            } else if let rival = others.first(where: { $0.network.overlaps(network) }) {
                found.add(
                    name, "overlaps \(rival.network) of router \(rival.router)",
                    remedy: "give each router addresses of its own")
            }
        }
    }
}
