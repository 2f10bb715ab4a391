// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// A bridge's DNS service. It resolves `PORT.BRIDGE.DOMAIN` for all bridges of the tenant, and `PORT.DOMAIN`. It
/// listens at the router's address in each network, or at a configured one.
package struct NameService: Sendable, Hashable {
    package var domain: String
    /// Upstream servers for all other names, queried from the machine's host.
    package var resolvers: [IPAddress] = []
    /// Listening addresses, one per network. Default: the router's address.
    package var servers: [IPAddress] = []
    /// TTL in seconds.
    package var lifetime: UInt32 = 30

    /// Maximum number of ``resolvers`` and ``servers``.
    package static let entries = 4
    /// Stands for the name servers of the machine's host in ``resolvers``. It is never stored.
    package static let hostResolvers = [IPAddress.blank]
    /// Bounds of ``lifetime``.
    package static let lifetimes: ClosedRange<UInt32> = 0...86_400

    package init(domain: String) { self.domain = domain }

    /// A tenant's default domain.
    package static func domain(of tenant: String) -> String { "\(tenant.lowercased()).internal" }
}

extension NameService: Record {
    package static let blank = NameService(domain: "")
    package static let spelling = Spelling.lists
    package static let fields: [Field] = [
        Field("domain", \.domain, .domain, "Domain suffix of workload names, up to 128 characters").usually(
            "`TENANT.internal`"),
        Field("forward", \.resolvers, .list(.address), "Upstream DNS servers for all other names; 4 at most").changed(
            by: .operatorsSet
        )
        .usually("with host egress, the host's resolvers"),
        Field("server", \.servers, .list(.address), "Addresses of the built-in DNS server, one per subnet; 4 at most")
            .usually(
                "the router's addresses"),
        Field("ttl", \.lifetime, .seconds(lifetimes), "TTL of DNS records, in seconds"),
    ]

    package mutating func finish(_ given: Value, _ scope: Scope) {
        domain = domain.isEmpty ? NameService.domain(of: scope.tenant) : domain.lowercased()
    }
}

extension Topology {
    func check(_ service: NameService, of bridge: Bridge, _ found: inout [Problem]) {
        func problem(_ reason: String, _ remedy: String) { found.add("\(bridge.path) dns", reason, remedy: remedy) }
        if DHCPSubnet.domain(service.domain) == nil || service.domain.utf8.count > 128 {
            problem(
                "domain \"\(service.domain)\" isn't valid", "write one such as acme.internal, of up to 128 characters")
        }
        if service.resolvers.count > NameService.entries {
            problem(
                "forwards to \(service.resolvers.count) servers, but the limit is \(NameService.entries)", "remove some"
            )
        }
        if let other = service.resolvers.first(where: { !isHost($0) }) {
            problem("forwards to \(other)", "use the unicast address of a DNS server")
        }
        if !NameService.lifetimes.contains(service.lifetime) {
            problem("ttl is \(service.lifetime) s", "use up to \(NameService.lifetimes.upperBound)")
        }
        let networks = bridge.subnets + bridge.dhcp.map(\.subnet)
        if service.servers.count > NameService.entries {
            problem(
                "has \(service.servers.count) server addresses, but the limit is \(NameService.entries)",
                "use one address per subnet"
            )
        }
        for (place, server) in service.servers.enumerated() {
            guard isHost(server), let network = networks.first(where: { $0.contains(server) }),
                server != network.address
            else {
                problem(
                    "server \(server) is not a usable address in the bridge's subnets",
                    "use a free address in one of them")
                continue
            }
            if let other = service.servers[..<place].first(where: { network.contains($0) }) {
                problem("servers \(other) and \(server) are both in \(network)", "use one address per subnet")
            }
        }
        if bridge.subnets.isEmpty, bridge.dhcp.isEmpty {
            problem("has no subnet to serve", "give the bridge a subnet")
        }
    }
}
