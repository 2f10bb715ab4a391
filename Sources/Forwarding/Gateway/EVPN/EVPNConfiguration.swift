// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Configuration of FRRouting's daemons for EVPN. ``EVPNRun`` describes the front daemon and the leaves.
enum EVPNConfiguration {
    /// Network between the front daemon and the leaves.
    static let inner = Prefix(IPAddress(IPv4Address(bits: 0xa9fe_5e00)), length: 24)  // 169.254.94.0/24
    /// Address of the front daemon in ``inner``.
    static let front = IPv4Address(bits: 0xa9fe_5e01)

    /// Address of a leaf in ``inner``. Leaf numbers are 1...253.
    static func leaf(_ number: Int) -> IPv4Address { IPv4Address(bits: front.bits + UInt32(number)) }

    /// Settings of the sessions of a leaf, which never leave the host.
    private static let leafSession = ["timers 3 9", "timers connect 1", "advertisement-interval 0"]

    /// Configuration of the front daemon, with one piece for each peer.
    static func front(_ plan: EVPNPlan) -> FRRConfiguration {
        var router = FRRRouter(plan.system, identifier: plan.local)
        router.set("coalesce-time 50", "neighbor behind peer-group")
        router.neighbor(
            "behind", system: plan.system, session: ["timers 3 9"], family: .evpn, routes: ["route-reflector-client"])
        router.set("bgp listen limit 254", "bgp listen range \(inner) peer-group behind")
        let peers = plan.peers.map { peer in
            let session = [
                // Short timers: these sessions have no BFD, so nothing else detects a dead peer.
                "update-source \(plan.local)", "timers 1 3", "timers connect 2", "advertisement-interval 0",
                // The peer may be behind other routers.
                peer.system == plan.system ? nil : "ebgp-multihop 255",
            ]
            var router = FRRRouter(plan.system)
            router.neighbor(peer.address, system: peer.system, session: session, family: .evpn)
            return router.piece(of: peer.address)
        }
        return FRRConfiguration(router.lines, peers: peers)
    }

    /// The router of a leaf, with its session to the front daemon. The hash makes its ID different on every host.
    private static func leafRouter(_ plan: EVPNPlan, _ name: String) -> FRRRouter {
        let identifier = IPv4Address(bits: UInt32(truncatingIfNeeded: stableHash("evpn \(plan.local) \(name)")) | 1)
        var router = FRRRouter(plan.system, identifier: identifier)
        router.set("coalesce-time 50")
        router.neighbor(front, system: plan.system, session: leafSession, family: .evpn)
        router.set("advertise-all-vni", in: .evpn)
        return router
    }

    /// Configuration of the leaf for bridged networks.
    static func bridged(_ plan: EVPNPlan) -> FRRConfiguration {
        FRRConfiguration(["ip nht resolve-via-default"] + leafRouter(plan, "bridges").lines)
    }

    /// Configuration of a leaf for one routed network. To our router, the leaf is an external router.
    static func routed(_ plan: EVPNPlan, _ path: PortPath, _ routed: EVPNPlan.Routed) -> FRRConfiguration {
        var router = leafRouter(plan, "\(path)")
        for family in [AddressFamily.ipv4, .ipv6] where routed.routers.contains(where: { $0.family == family }) {
            // One path for each route: FRRouting 8.4 loses the remote router's MAC when one of several paths is withdrawn. Hosts balance
            // over their uplinks instead.
            router.set("maximum-paths 1", "maximum-paths ibgp 1", in: FRRRouter.Family(family))
            router.set("advertise \(family.keyword) unicast", in: .evpn)
        }
        for address in routed.routers {
            router.neighbor(
                address, system: routed.system, session: leafSession, family: .init(address.family),
                routes: ["next-hop-self force", routed.system == plan.system ? "route-reflector-client" : nil])
        }
        let zebra = ["ip nht resolve-via-default", "ipv6 nht resolve-via-default", "vni \(routed.network.identifier)"]
        return FRRConfiguration(zebra + router.lines)
    }
}
