// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Wire

/// A frame by which a port of a segment tells the segment's other ports that it works. Hosts send it into the network outside
/// while they have no tunnel to each other. So each can tell a dead host from one that it only can't reach.
package struct SegmentClaim: Sendable, Equatable {
    /// The worth of a port as the way to routers. The fields count in their order.
    package struct Standing: Sendable, Comparable {
        /// Whether its host, or a host that it reaches, has any port that isn't in a segment.
        package var hasMachines: Bool
        /// Hosts that its host reaches, itself included; 0 while it has yet to find out.
        package var hosts: UInt16

        package init(hasMachines: Bool, hosts: UInt16) {
            self.hasMachines = hasMachines
            self.hosts = hosts
        }

        package static func < (a: Standing, b: Standing) -> Bool {
            a.hasMachines == b.hasMachines ? a.hosts < b.hosts : b.hasMachines
        }
    }

    /// Hash of the cluster's id. Two clusters in one network may name their ports alike.
    package var cluster: UInt64
    package var port: Tag
    package var standing: Standing
    /// Whether the port leaves the routers' MACs to another one.
    package var yields: Bool

    /// The second Ethertype for local use (IEEE 802).
    package static var etherType: UInt16 { 0x88b6 }
    /// A locally administered group address, which switches flood.
    package static var destination: MACAddress { MACAddress(bits: 0x0353_454c_5601) }
    private static let version: UInt8 = 1
    /// Ethernet's minimum payload.
    private static let paddedBytes = 46

    package init(cluster: UInt64, port: Tag, standing: Standing, yields: Bool) {
        self.cluster = cluster
        self.port = port
        self.standing = standing
        self.yields = yields
    }

    /// Parses a frame's payload. Further bytes are padding, or fields of a later version.
    package init(reading bytes: [UInt8]) throws(MalformedBytes) {
        var reader = ByteReader(bytes)
        guard try reader.number(UInt8.self) == Self.version else { throw MalformedBytes("a claim of another version") }
        cluster = try reader.number()
        port = Tag(bits: try reader.number())
        standing = Standing(hasMachines: try reader.flag(), hosts: try reader.number())
        yields = try reader.flag()
    }

    /// - Parameter vlan: VLAN tag; 0: none.
    package func frame(from source: MACAddress, vlan: UInt16) -> [UInt8] {
        var out = ByteWriter()
        out.number(Self.version)
        out.number(cluster)
        out.number(port.bits)
        out.flag(standing.hasMachines)
        out.number(standing.hosts)
        out.flag(yields)
        out.raw([UInt8](repeating: 0, count: Self.paddedBytes - out.bytes.count))
        let frame = Frame.ethernet(from: source, to: Self.destination, type: Self.etherType, payload: out.bytes)
        return vlan == 0 ? frame : Frame.tagged(frame, vlan: vlan)
    }
}
