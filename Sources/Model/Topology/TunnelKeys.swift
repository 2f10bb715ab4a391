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

    /// Set in a port's key for segments of connections that the datapaths track. Clusters of ``trackingFormat`` hand out no
    /// keys with this bit. Those that they handed out before keep their meaning.
    package static let tracked: UInt32 = 0x40_0000
    /// The first format of commands whose nodes all know ``tracked``.
    package static let trackingFormat: UInt8 = 7

    /// The last key that a cluster hands out.
    package static func last(inFormat format: UInt8) -> UInt32 { format < trackingFormat ? last : last - tracked }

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
    }
}
