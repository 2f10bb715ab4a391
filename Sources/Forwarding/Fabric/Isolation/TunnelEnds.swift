// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Addresses and UDP ports at which hosts take tunnel packets: their own tunnels, and VXLAN of ports. All are IPv4.
struct TunnelEnds: Sendable {
    /// Sorted.
    private var addresses: [UInt32] = []
    private(set) var udpPorts = [VXLAN.port]
    /// One bit for each first byte of ``addresses``. Most packets need no more than this.
    private var firstBytes: InlineArray<4, UInt64> = [0, 0, 0, 0]
    private var portOfHosts = VXLAN.port
    private var ofHosts: [UInt32] = []
    private var ofPorts: [Int32: VXLANEnd] = [:]

    init() {}

    init(_ topology: Topology) {
        portOfHosts = topology.tunnelPort
        ofHosts = topology.hosts.values.flatMap(\.tunnelAddresses.values).compactMap { $0.v4?.bits }
        compile()
    }

    /// Sets the VXLAN of a port; `nil`: it has none.
    mutating func set(_ end: VXLANEnd?, of port: Int32) {
        guard end != nil || !ofPorts.isEmpty, ofPorts[port] != end else { return }
        ofPorts[port] = end
        compile()
    }

    private mutating func compile() {
        addresses = Set(ofHosts + ofPorts.values.compactMap { $0.local?.bits }).sorted()
        udpPorts = Set([portOfHosts] + ofPorts.values.map(\.port)).sorted()
        firstBytes = [0, 0, 0, 0]
        for address in addresses { firstBytes[Int(address >> 30)] |= 1 &<< UInt64(address >> 24) }
    }

    @inline(__always)
    fileprivate func sharesFirstByte(_ address: UInt32) -> Bool {
        firstBytes[Int(address >> 30)] &>> UInt64(address >> 24) & 1 == 1
    }

    @inline(__always)
    fileprivate func lookup(_ address: UInt32) -> (isEnd: Bool, bits: Int) {
        let place = addresses.indices.partitionPoint { addresses[$0] < address }
        // The neighbors in this order share the most bits with the address.
        var common = 0
        if place < addresses.count { common = (addresses[place] ^ address).leadingZeroBitCount }
        if place > 0 { common = max(common, (addresses[place - 1] ^ address).leadingZeroBitCount) }
        return (common == 32, min(32, common + 1))
    }

    @inline(__always)
    fileprivate func hasPort(_ port: UInt16) -> Bool { udpPorts.contains(port) }
}

extension Fabric {
    /// Whether a host takes tunnel packets at an address with the same first byte.
    @inline(__always)
    package func mayBeTunnelEnd(_ address: UInt32) -> Bool { tables.tunnelEnds.sharesFirstByte(address) }

    /// Whether a host takes tunnel packets at an address, and how many of its leading bits decide that.
    @inline(never)
    package func tunnelEnd(_ address: UInt32) -> (isEnd: Bool, bits: Int) { tables.tunnelEnds.lookup(address) }

    /// Whether a host takes VXLAN at a UDP port.
    @inline(never)
    package func isTunnelPort(_ port: UInt16) -> Bool { tables.tunnelEnds.hasPort(port) }

    @inline(never)
    package var tunnelPortRange: PortRange {
        PortRange(tables.tunnelEnds.udpPorts[0], tables.tunnelEnds.udpPorts.last ?? .max)
    }
}

extension Tag {
    /// The addresses and ports at which hosts take tunnel packets.
    @inlinable public static var tunnelEnds: Tag { Tag(bits: 0x7e4d_5000_0000_0035) }
}
