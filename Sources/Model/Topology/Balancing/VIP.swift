// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// One port at some addresses, which a router forwards to a pool. Unlike a ``VirtualAddress`` it is an object of its own, so a
/// router can have tens of thousands. It is routed: the router answers neither ARP nor pings for it, and other ports of its
/// addresses follow the router's routes.
package struct VIP: Sendable, Equatable {
    package var path: DevicePath
    package var router = ""
    /// An unspecified address stands for all addresses that the hosts have in its family.
    package var addresses: [IPAddress] = []
    package var transport = PublishedPort.Transport.tcp
    package var port: UInt16 = 0
    package var pool = ""
    /// Empty: all clients.
    package var clients: [Prefix] = []

    package var isPublished = false
    /// Empty: all hosts.
    package var hosts: Set<String> = []
    package var externalPool: String?
    package var isAnnounced = false
    package var standbyHosts: Set<String> = []
    package var healthPort: UInt16?
    /// Hosts translate a published VIP to this port of their ``Transit/vipEntryName(of:)`` address. The log assigns it.
    package var entryPort: UInt16 = 0
    package var ownership = Ownership()

    package static let maxPerRouter = 65_536
    package static let maxPublished = 32_768
    package static let maxAddresses = 32
    package static let maxClients = 256

    package init(path: DevicePath) { self.path = path }

    package var routerPath: DevicePath { DevicePath(tenant: path.tenant, name: router) }
    package var poolPath: DevicePath { DevicePath(tenant: path.tenant, name: pool) }
    /// The pool for clients that come in through a host.
    package var externalPoolPath: DevicePath { DevicePath(tenant: path.tenant, name: externalPool ?? pool) }
    package var poolPaths: Set<DevicePath> { [poolPath, externalPoolPath] }

    package func isPublished(on host: String) -> Bool { isPublished && (hosts.isEmpty || hosts.contains(host)) }
}

extension VIP: TenantObject, OwnableObject {
    package static let kind = ObjectKind(Self.self, code: 17, "vip", since: 14, table: .init(\.vips))
    package static let columns = [
        Column("router"), Column("addresses", most: 4), Column("protocol"), Column("port"), Column("pool"),
        Column("publish"),
    ]
    package static let fields = settings + ownershipFields
    private static let settings: [Field] = [
        Field("router", \.router, .name, "Router that serves the VIP").required().naming("router"),
        Field(
            "address", \.addresses, .list(.address).nonEmpty,
            "IP addresses; 32 at most. With `publish`, 0.0.0.0 and :: mean the hosts' own addresses"
        )
        .inAPI("addresses").required(),
        Field("protocol", \.transport, .choice, "IP protocol").always(),
        Field("port", \.port, .number(1...65_535), "Port that clients use").required(),
        Field("pool", \.pool, .name, "Load balancer pool in the same tenant").required().mentioning(
            .name(kinds: ["pool"])),
        Field("clients", \.clients, .list(.addressOrNetwork).nonEmpty, "Networks that may connect; 256 at most")
            .usually("all"),
        Field("publish", \.isPublished, .flag, "Hosts accept traffic for the VIP from their physical networks").changed(
            by: .operatorsSet),
        Field("hosts", \.hosts, .set(.name).nonEmpty, "Hosts to publish on").usually("all").needs("publish"),
        Field("externalPool", \.externalPool, .optional(.name), "Pool for clients outside the publishing host")
            .usually("`pool`").needs("publish").mentioning(.name(kinds: ["pool"])),
        Field(
            "announce", \.isAnnounced, .flag,
            "Hosts advertise the VIP on their LAN, or over BGP if the router has `hostBgp`"
        )
        .needs("publish").changed(by: .operatorsSet),
        Field(
            "standbyHosts", \.standbyHosts, .set(.name),
            "Hosts that announce the VIP only if no other host can serve it"
        )
        .needs("announce").since(KubernetesCluster.dedicatedHostsFormat),
        Field(
            "healthPort", \.healthPort, .optional(.number(1...65_535)),
            "HTTP port at which each host reports whether it has members"
        )
        .needs("publish").changed(by: .operatorsSet),
        Field(
            "entryPort", \.entryPort, .number(0...65_535), "Internal port between the hosts and the router. Read-only"
        ).only(
            in: .api
        ).written { vip, _ in vip.isPublished },
    ]

    package var assignedKey: UInt32? {
        get { isPublished ? UInt32(entryPort) : nil }
        set { entryPort = isPublished ? UInt16(truncatingIfNeeded: newValue ?? 0) : 0 }
    }

    package mutating func finish(_ given: Value, _ scope: Scope) { entryPort = 0 }

    package func check(in topology: Topology, _ found: inout [Problem]) { topology.check(self, &found) }

    package func reservedChange(from old: VIP?) -> String? {
        // A tenant couldn't undo this. It can still delete the VIP.
        if let old, old.isPublished && !isPublished || old.isAnnounced && !isAnnounced { return "published VIPs" }
        let isSame =
            (old?.addresses, old?.transport, old?.port, old?.hosts, old?.router) == (
                addresses, transport, port, hosts, router
            )
        return isPublished && !(isSame && old?.clients == clients) ? "published VIPs" : nil
    }
}

/// The BGP sessions by which hosts announce a router's VIPs, with their own addresses as next hops.
package struct HostBGP: Record {
    package var system: UInt32 = 0
    package var peers: [BGPPeer] = []

    package static let blank = HostBGP()
    package static let fields: [Field] = [
        Field("as", \.system, .system, "AS number of the hosts").required(),
        Field("peers", \.peers, .records().nonEmpty, "Directly connected BGP peers of the hosts; 64 at most").labeled(
            "peer"
        )
        .required(),
    ]

    package func finish(_ given: Value, _ scope: Scope) throws(Mistake) {
        if peers.count > Uplink.mostPeers {
            throw Mistake("has \(peers.count) peers", "use \(Uplink.mostPeers) at most")
        }
        if Set(peers.map(\.address)).count < peers.count { throw Mistake("has a peer twice", "leave one of them out") }
        for peer in peers {
            for (reason, remedy) in peer.problems { throw Mistake("peer \(peer.address) \(reason)", remedy) }
        }
    }
}
