// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// Names that a bridge's machines may ask for, at the address of its router in each of their networks, or at one
/// that is said: `PORT.BRIDGE.DOMAIN` of all bridges of the tenant, and `PORT.DOMAIN`.
package struct NameService: Sendable, Hashable {
    /// What the tenant's names end with.
    package var domain: String
    /// Servers that are asked for all other names, from the host where the machine is.
    package var resolvers: [IPAddress] = []
    /// Addresses to answer at, one in a network; where none is said, its router's.
    package var servers: [IPAddress] = []
    /// How long answers may be kept, seconds.
    package var lifetime: UInt32 = 30

    /// ``resolvers`` and ``servers``, at most.
    package static let entries = 4
    /// Bounds of ``lifetime``.
    package static let lifetimes: ClosedRange<UInt32> = 0...86_400

    /// The tenant's own names.
    package init(domain: String) { self.domain = domain }

    /// The domain of a tenant, unless said.
    package static func domain(of tenant: String) -> String { "\(tenant.lowercased()).internal" }
}

extension NameService: Record {
    package static let blank = NameService(domain: "")
    package static let spelling = Spelling.lists
    package static let fields: [Field] = [
        Field("domain", \.domain, .domain, "The end of all names, up to 128 letters").usually("`TENANT.internal`"),
        Field("forward", \.resolvers, .list(.address), "Servers for other names; 4 at most").changed(by: .operatorsSet),
        Field("server", \.servers, .list(.address), "Addresses that answer, one in each network; 4 at most").usually(
            "the router's"),
        Field("ttl", \.lifetime, .number(lifetimes), "Seconds that answers may be cached"),
    ]

    package mutating func finish(_ given: Value, _ scope: Scope) {
        domain = domain.isEmpty ? NameService.domain(of: scope.tenant) : domain.lowercased()
    }
}

/// What can be wrong with it.
extension Topology {
    func check(_ service: NameService, of bridge: Bridge, _ found: inout [Problem]) {
        func problem(_ reason: String, _ remedy: String) {
            found.append(Problem("\(bridge.path) dns", reason, remedy: remedy))
        }
        if DHCPSubnet.domain(service.domain) == nil || service.domain.utf8.count > 128 {
            problem("domain \"\(service.domain)\" is none", "write one such as acme.internal, of up to 128 letters")
        }
        if service.resolvers.count > NameService.entries {
            problem("forwards to \(service.resolvers.count) servers, \(NameService.entries) at most", "name fewer")
        }
        if let other = service.resolvers.first(where: { !isHost($0) }) {
            problem("forwards to \(other)", "name the address of a server of names")
        }
        if !NameService.lifetimes.contains(service.lifetime) {
            problem("ttl is \(service.lifetime) s", "use up to \(NameService.lifetimes.upperBound)")
        }
        let networks = bridge.subnets + bridge.dhcp.map(\.subnet)
        if service.servers.count > NameService.entries {
            problem(
                "answers at \(service.servers.count) addresses, \(NameService.entries) at most", "name one in a network"
            )
        }
        for (place, server) in service.servers.enumerated() {
            guard isHost(server), let network = networks.first(where: { $0.contains(server) }),
                server != network.address
            else {
                problem("server \(server) is no address of the bridge's networks", "use one in them that nobody has")
                continue
            }
            if let other = service.servers[..<place].first(where: { network.contains($0) }) {
                problem("servers \(other) and \(server) are both in \(network)", "name one in a network")
            }
        }
        if bridge.subnets.isEmpty, bridge.dhcp.isEmpty {
            problem("has no network to answer in", "give the bridge a subnet")
        }
    }
}
