// SPDX-License-Identifier: Apache-2.0

/// The tunnel keys (23 of 24 bits) of ports and the flood keys of bridges.
///
/// A cluster hands them out from a replicated counter, see `ClusterState.put`. ``assign(_:)`` derives them from names
/// instead, so that a manifest can be simulated without a cluster.
package enum TunnelKeys {
    /// Keys outside `first...last` are reserved.
    package static let first: UInt32 = 0x00_0010
    /// The last assignable key. The upper half holds the same keys with ``sentOn`` set.
    package static let last: UInt32 = 0x7f_ffef

    /// Set by a host that relays a packet for a port that just moved. The packet is never relayed again, even if hosts
    /// disagree about the port's location.
    package static let sentOn: UInt32 = 0x80_0000

    /// The first command format whose nodes all know ``Tracked`` and the entry addresses of published ports.
    package static let trackingFormat: UInt8 = 11

    /// Bits that are added to a port's key for packets that the datapaths track. Keys that a cluster assigned with these bits in an
    /// earlier format keep their meaning.
    package enum Tracked: UInt32, CaseIterable, Sendable {
        case request = 0x20_0000
        /// A request that came in by a published port of the sending host.
        case published = 0x40_0000
        case reply = 0x60_0000
        /// A request of a connection that its client's zone has made unique. It replaces any entry of the server.
        case translated = 0x50_0000
        /// A request from an address that isn't its port's own, so that another owner may have the same tuple.
        case shared = 0x30_0000
        /// A request of a translated connection that rows own.
        case reserved = 0x10_0000
        /// A request that came in by a router's own port, which its ``EdgeHeader`` names.
        case edge = 0x70_0000

        package static let mask: UInt32 = 0x70_0000

        /// Whether the server's zone decides between this request and other owners' connections. With ``sentOn``, it has
        /// returned the request to its sender's host, because the source port is in use.
        package var isArbitrated: Bool { self == .published || self == .shared || self == .reserved || self == .edge }
    }

    package static func isReturned(_ key: UInt32) -> Bool {
        key & sentOn != 0 && Tracked(rawValue: key & Tracked.mask)?.isArbitrated == true
    }

    /// The last key that a cluster assigns.
    package static func last(inFormat format: UInt8) -> UInt32 {
        format < 7 ? last : format < trackingFormat ? 0x3f_ffef : 0x0f_ffef
    }

    /// The key of tunnel liveness probes.
    package static let probe: UInt32 = 0x00_0001

    /// Gives each port, bridge and way out of `topology` that has none a key.
    package static func assign(_ topology: inout Topology) {
        var taken: Set<UInt32> = []
        for port in topology.ports.values where port.tunnelKey != 0 { taken.insert(port.tunnelKey) }
        for bridge in topology.bridges.values where bridge.floodKey != 0 { taken.insert(bridge.floodKey) }
        taken.formUnion(topology.outsideRouters.map(\.outsideKey))
        func key(_ name: String) -> UInt32 {
            let span = UInt64(last - first + 1)
            var candidate = first + UInt32(stableHash(name) % span)
            while !taken.insert(candidate).inserted {
                candidate = candidate == last ? first : candidate + 1
            }
            return candidate
        }
        for path in topology.ports.keys.sorted() where topology.ports[path]?.tunnelKey == 0 {
            topology.ports[path]?.tunnelKey = key("port \(path)")
        }
        for path in topology.bridges.keys.sorted() where topology.bridges[path]?.floodKey == 0 {
            topology.bridges[path]?.floodKey = key("flood \(path)")
        }
        for router in topology.outsideRouters where router.outsideKey == 0 {
            topology.routers[router.path]?.outsideKey = key("outside \(router.path)")
        }
        for var vip in topology.vips.published.values.filter({ $0.entryPort == 0 }).sorted(by: { $0.path < $1.path }) {
            vip.entryPort = topology.vips.freeEntryPort(for: vip.path) ?? 0
            topology.vips[vip.path] = vip
        }
    }
}
