// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// A virtual router.
package struct Router: Sendable, Equatable {
    package var path: DevicePath
    package var ownership = Ownership()
    /// Administrative state: a disabled router answers "administratively prohibited".
    package var isEnabled = true
    /// Static routes; connected networks follow from the ports' addresses.
    package var routes: [Route] = []
    /// Applied before and after routing.
    package var filters = Filters()
    package var translation = Translation()
    package var bgp: BGPSpeaker?
    /// Whether a host prefers its own ports among equal routes.
    package var prefersNear = false
    package var outside = Outside.none
    package var reach: [Reach] = []
    package var publications: [Publication] = []
    package var providerRanges: [ProviderRange] = []
    /// Not stored: see ``Topology/withOutside(on:)``. The first that matches a packet applies.
    package var hostExits: [HostExit] = []
    package var hostBGP: HostBGP?
    /// The tunnel key of its ports to the hosts; 0 without ``outside``.
    package var outsideKey: UInt32 = 0

    package init(path: DevicePath) { self.path = path }

    /// Whether the members of a pool are behind one of its own lists. See ``Topology/balances(_:_:)``.
    package func balances(_ pool: DevicePath) -> Bool {
        path.tenant == pool.tenant
            && (translation.virtual.contains { $0.pool == pool.name } || publications.contains { $0.pool == pool.name })
    }

    /// Whether it may need ports for source translation.
    package var translates: Bool { !translation.isEmpty || !poolNames.isEmpty }

    var poolNames: [String] { translation.virtual.map(\.pool) + publications.compactMap(\.pool) }
}

extension Router: TenantObject, OwnableObject {
    package static let kind = ObjectKind(
        Self.self, code: 2, "router", layout: .devices, rank: 4, table: .init(\.routers, by: \.path))
    package static let columns = [Column("enabled"), Column(counting: "routes")]
    package static let fields = settings + ownershipFields
    private static let settings: [Field] = [
        Field("enabled", \.isEnabled, .flag, "A disabled router rejects all packets").always(in: .api),
        Field("routes", \.routes, .records(), "Static routes; 10,000 at most").labeled("route").always(in: .api)
            .itemized { $0.routes.map(\.description).sorted() },
        Field("inbound", \.filters.inbound, .optional(.name), "Chain for packets before routing").naming("chain"),
        Field("outbound", \.filters.outbound, .optional(.name), "Chain for routed packets").naming("chain"),
        Field("nat", \.translation.rules, .records(), "NAT rules, in order").labeled("nat rule")
            .planned { $0.translation.rules.map { ("nat \($0.id)", $0.description.commented($0.comment)) } },
        Field("floating", \.translation.floating, FloatingAddress.all, "Floating IPs (one-to-one NAT)")
            .labeled("floating IP").planned {
                $0.translation.floating.map { ("floating \($0.address)", $0.machine) }
            },
        Field("vips", \.translation.virtual, .records(), "Load balancer VIPs").labeled("VIP")
            .planned { $0.translation.virtual.map { ("vip \($0.id)", $0.description) } },
        Field("bgp", \.bgp, .optional(.record()), "BGP settings for all uplinks of the router").changed(by: .operators),
        Field("near", \.prefersNear, .flag, "Among equal-cost routes, each host prefers those through its local ports")
            .since(6),
        Field(
            "outside", \.outside, .choice,
            "`hosts` enables host egress: workloads use their host's default route and address"
        )
        .changed(by: .operatorsSet).since(6),
        Field("reach", \.reach, .records(), "Destinations to allow that host egress blocks by default; 256 at most")
            .changed(by: .operatorsSet).since(6),
        Field(
            "publish", \.publications, .records().expanding("port"),
            "Host ports that are forwarded to workloads; 256 at most"
        )
        .changed(by: .operatorsSet).since(6).itemized { $0.publications.map(\.summary) },
        Field(
            "providerAddresses", \.providerRanges, .records().expanding("network"),
            "Addresses that a provider delivers to a host, and that workloads use without SNAT; 256 at most"
        )
        .labeled("provider address").changed(by: .operatorsSet).since(ProviderRange.format)
        .itemized { $0.providerRanges.map(\.summary) },
        Field(
            "hostBgp", \.hostBGP, .optional(.record()),
            "Hosts advertise the router's VIP objects over BGP instead of on their LAN"
        )
        .changed(by: .operators).since(14),
        Field("tunnelKey", \.outsideKey, .number(0...0xff_ffff), "Tunnel key for host egress. Read-only")
            .only(in: .api).written { router, _ in router.outside != .none }.since(6),
    ]

    package var assignedKey: UInt32? {
        get { outside == .none ? nil : outsideKey }
        set { outsideKey = outside == .none ? 0 : newValue ?? 0 }
    }

    package mutating func finish(_ given: Value, _ scope: Scope) { outsideKey = 0 }

    package func check(in topology: Topology, _ found: inout [Problem]) {
        topology.check(self, &found)
        topology.checkOutside(of: self, &found)
        if !translation.isEmpty { topology.checkTranslation(of: self, &found) }
    }
}
