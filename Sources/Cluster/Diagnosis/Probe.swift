// SPDX-License-Identifier: Apache-2.0
import Wire

/// The headers with which a probe travels. Firewalls can't tell it from the packets that it stands for.
package enum Carrier: String, Codable, Sendable, CaseIterable {
    /// UDP between peer ports.
    case datagram
    case vxlan
    case gre
    /// UDP to the port of encrypted tunnels.
    case esp
    /// ICMP echo.
    case ping

    package var ipProtocol: UInt8 {
        switch self {
        case .datagram, .vxlan, .esp: IPProtocol.udp
        case .gre: IPProtocol.gre
        case .ping: IPProtocol.icmp
        }
    }
}

/// A packet that `selvage doctor` sends to find out what passes.
///
/// Behind the carrier's header it is a tunnel packet with the key of BFD, whose frame isn't BFD. Nodes of all versions
/// drop that, at the port of tunnels and at the peer port. The frame holds ``magic``, the nonce and the size.
package struct Probe: Sendable, Equatable {
    /// Random number of the search that the probe belongs to.
    package var nonce: UInt64
    /// Bytes of layer 3.
    package var size: Int

    package static let sizes = 128...65_535
    /// First word of the frame's payload, by which the kernel picks out probes.
    package static let magic: UInt32 = 0x5e1d_0c70
    /// `TunnelKeys.probe`.
    static let tunnelKey: UInt32 = 1
    /// Local experimental EtherType 1 of IEEE 802.
    private static let etherType: UInt16 = 0x88b5
    private static let echoRequest: UInt8 = 8
    private static let echoReply: UInt8 = 0

    package init(nonce: UInt64, size: Int) {
        self.nonce = nonce
        self.size = size
    }

    /// Position of ``magic`` behind the IP header, bytes.
    package static func magicOffset(ipProtocol: UInt8) -> Int {
        (ipProtocol == IPProtocol.gre ? GRE.headerLength : 8 + VXLAN.headerLength) + 14
    }

    /// The packet without its IP header. The checksum of UDP is left at 0.
    ///
    /// - Parameter ports: the peer ports of both hosts.
    package func bytes(
        _ carrier: Carrier, _ family: AddressFamily, ports: (from: UInt16, to: UInt16), vxlanPort: UInt16 = VXLAN.port
    ) -> [UInt8] {
        let length = size - (family == .ipv4 ? 20 : 40)
        var bytes: [UInt8] = []
        switch carrier {
        case .datagram: bytes += Self.words(ports.from, ports.to, UInt16(length), 0)
        // Receivers join datagrams of one flow, so each size has a source port of its own.
        case .vxlan: bytes += Self.words(UInt16(49_152 + size % 16_384), vxlanPort, UInt16(length), 0)
        case .esp:
            bytes += Self.words(UInt16(49_152 + size % 16_384), ESP.port(forPeerPort: Int(ports.to)), UInt16(length), 0)
        case .ping: bytes += Self.words(UInt16(Self.echoRequest) << 8, 0, UInt16(nonce & 0xffff), UInt16(size))
        case .gre: break
        }
        var tunnel = [UInt8](repeating: 0, count: 8)
        tunnel.withUnsafeMutableBytes {
            carrier == .gre ? GRE.write(key: Self.tunnelKey, to: $0) : VXLAN.write(vni: Self.tunnelKey, to: $0)
        }
        var mark: [UInt8] = []
        mark.append(network: Self.magic)
        mark.append(network: nonce)
        mark.append(network: UInt16(size))
        // The destination is the MAC of any tunnel's end (RFC 8971).
        bytes += tunnel
        bytes += Frame.ethernet(
            from: MACAddress(bits: 0x0200_0000_0001), to: MACAddress(bits: 0x0000_5e00_5202), type: Self.etherType,
            payload: mark)
        bytes += [UInt8](repeating: 0, count: length - bytes.count)
        if carrier == .ping {
            let sum = bytes.withUnsafeBytes { InternetChecksum.of($0) }
            bytes.replaceSubrange(2..<4, with: Self.words(sum))
        }
        return bytes
    }

    private static func words(_ words: UInt16...) -> [UInt8] { words.flatMap { [UInt8($0 >> 8), UInt8($0 & 0xff)] } }

    /// Reads the beginning of a packet as a raw socket delivers it: with the header of IPv4, without that of IPv6.
    ///
    /// - Returns: the probe, and its source for IPv4; `nil` for any other packet. Of echoes only replies count.
    package static func read(_ packet: [UInt8], ipProtocol: UInt8, _ family: AddressFamily)
        -> (probe: Probe, source: IPv4Address?)?
    {
        do throws(MalformedBytes) {
            var reader = ByteReader(packet)
            var source: IPv4Address?
            if family == .ipv4 {
                let headerBytes = Int(try reader.number(UInt8.self) & 0xf) * 4
                guard headerBytes >= 20 else { return nil }
                _ = try reader.raw(11)
                source = IPv4Address(bits: try reader.number())
                _ = try reader.raw(headerBytes - 16)
            }
            let headers = try reader.raw(magicOffset(ipProtocol: ipProtocol))
            if ipProtocol == IPProtocol.icmp, headers[0] != echoReply { return nil }
            guard try reader.number(UInt32.self) == magic else { return nil }
            return (Probe(nonce: try reader.number(), size: Int(try reader.number(UInt16.self))), source)
        } catch { return nil }
    }
}
