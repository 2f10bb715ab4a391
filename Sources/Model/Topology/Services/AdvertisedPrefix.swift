// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// An IPv6 prefix in a bridge's router advertisements (RFC 4861). Machines autoconfigure addresses in it (RFC 4862) and
/// use the bridge's router as their gateway.
package struct AdvertisedPrefix: Sendable, Hashable {
    /// Autoconfiguration requires a /64.
    package var prefix: Prefix
    /// Whether the router with an address in the prefix is advertised as default router.
    package var isRouted = true
    /// DNS servers (RFC 8106).
    package var nameServers: [IPAddress] = []
    /// DNS search list (RFC 8106).
    package var search: [String] = []
    /// In bytes. Default: the overlay MTU.
    package var mtu: Int?
    /// Valid lifetime of autoconfigured addresses, in seconds. The preferred lifetime is half of it.
    package var lifetime: UInt32 = 86_400

    /// Ensures that all prefixes of a bridge fit one packet.
    package static let perBridge = 8
    /// Maximum number of ``nameServers`` and ``search`` domains.
    package static let entries = 8
    /// An hour to a year: ``lifetime`` must span several advertisements.
    package static let lifetimes: ClosedRange<UInt32> = 3600...31_536_000

    package init(_ prefix: Prefix) { self.prefix = prefix }
}

extension AdvertisedPrefix: Record {
    package static let blank = AdvertisedPrefix(.all(.ipv6))
    package static let spelling = Spelling.lists
    package static let fields: [Field] = [
        Field("prefix", \.prefix, .network, "IPv6 prefix to advertise, /16 to /126. SLAAC requires a /64")
            .identifyingItem()
            .usually(
                "the bridge's IPv6 subnet"),
        Field("router", \.isRouted, .flag, "Advertises the bridge's router as the default gateway"),
        Field("dns", \.nameServers, .list(.address), "IPv6 name servers; 8 at most").usually("the bridge's `dns`"),
        Field("search", \.search, .list(.domain), "Search domains; 8 at most").usually("the bridge's `dns`"),
        Field("mtu", \.mtu, .optional(.number(1280...65_535)), "MTU of the workloads").usually("the overlay MTU"),
        Field("lifetime", \.lifetime, .seconds(lifetimes), "Lifetime of the addresses, in seconds"),
    ]

    private static func networks(_ scope: Scope) -> [Prefix] {
        (scope.parent as? Bridge)?.subnets.filter { $0.family == .ipv6 } ?? []
    }

    /// The meaning of `ra: true`: all IPv6 networks of the bridge.
    static func all(_ scope: Scope) -> Value {
        networks(scope).isEmpty ? [:] : .array(networks(scope).map { ["prefix": .string("\($0)")] })
    }

    package var caption: String? { prefix.description }

    package mutating func finish(_ given: Value, _ scope: Scope) throws(Mistake) {
        if given["prefix"] != nil { return }
        guard let first = Self.networks(scope).first else {
            throw Mistake("has no network", "give the bridge an IPv6 subnet, or write prefix: \"fd00:1::/64\"")
        }
        prefix = first
    }
}

extension Topology {
    func checkAdvertised(of bridge: Bridge, _ found: inout [Problem]) {
        if bridge.advertised.count > AdvertisedPrefix.perBridge {
            found.add(
                bridge.path,
                "advertises \(bridge.advertised.count) networks, but the limit is \(AdvertisedPrefix.perBridge)",
                remedy: "add another bridge")
        }
        let overlaps = PrefixIndex(bridge.advertised.map(\.prefix)).firstOverlaps
        for (place, one) in bridge.advertised.enumerated() {
            let name = "\(bridge.path) ra \(one.prefix)"
            func problem(_ reason: String, _ remedy: String) { found.add(name, reason, remedy: remedy) }
            if one.prefix.family != .ipv6 || !(16...126).contains(one.prefix.length) || one.prefix.address.isMulticast
                || one.prefix.address.v6?.isLinkLocal == true
            {
                problem("is not a usable IPv6 subnet", "use a network such as fd00:1::/64")
            }
            if overlaps[place] < place {
                problem("overlaps another prefix", "list each prefix once")
            }
            if let mtu = one.mtu, !(1280...65_535).contains(mtu) { problem("mtu is \(mtu)", "use 1280 to 65535") }
            if !AdvertisedPrefix.lifetimes.contains(one.lifetime) {
                problem("lifetime is \(one.lifetime) s", "use an hour to a year")
            }
            if one.nameServers.contains(where: { $0.family != .ipv6 }) {
                problem("has an IPv4 name server", "use an IPv6 address, or set the server under dhcp")
            }
            if one.nameServers.count > AdvertisedPrefix.entries || one.search.count > AdvertisedPrefix.entries {
                problem("has too many name servers or search domains", "use up to \(AdvertisedPrefix.entries)")
            }
            if let domain = one.search.first(where: { DHCPSubnet.domain($0) == nil }) {
                problem("search \"\(domain)\" is not a valid domain", "write one such as example.com")
            }
        }
    }
}
