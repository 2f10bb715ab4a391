// SPDX-License-Identifier: Apache-2.0
import Glibc
import Wire

/// A TCP socket that listens, or a UDP socket that takes datagrams of anybody (sock_diag(7)).
package struct Listener: Sendable, Hashable {
    package var ipProtocol: UInt8
    /// `nil`: all addresses of both families.
    package var address: IPAddress?
    package var port: UInt16
    package var user: UInt32 = 0
    package var inode: UInt32 = 0

    /// Offsets in `struct inet_diag_msg`.
    private enum Offset {
        static let port = 4
        static let address = 8
        static let user = 64
        static let inode = 68
        static let end = 72
    }
    /// `SOCK_DIAG_BY_FAMILY`, and `INET_DIAG_SKV6ONLY`.
    private static let request: UInt16 = 20
    private static let onlyIPv6: UInt16 = 11
    /// `TCP_LISTEN`, and `TCP_CLOSE`, the state of a UDP socket without a peer.
    private static let states: [UInt8: UInt32] = [IPProtocol.tcp: 1 << 10, IPProtocol.udp: 1 << 7]

    package init(ipProtocol: UInt8, address: IPAddress? = nil, port: UInt16) {
        self.ipProtocol = ipProtocol
        self.address = address
        self.port = port
    }

    /// The listeners of this thread's network namespace; none for other protocols than TCP and UDP.
    package static func all(ipProtocol: UInt8) throws -> [Listener] {
        guard let states = states[ipProtocol] else { return [] }
        let socket = try NetlinkSocket(protocol: 4)  // NETLINK_SOCK_DIAG
        return try [AF_INET, AF_INET6].flatMap { family in
            var message = NetlinkMessage(type: request)
            // struct inet_diag_req_v2. The socket's id stays empty.
            message.append((UInt8(family), ipProtocol, UInt16(0), states))
            for _ in 0..<6 { message.append(UInt64(0)) }
            return try socket.list(message, "list sockets") { Listener($0, ipProtocol: ipProtocol) }
        }
    }

    package init?(_ reader: NetlinkReader, ipProtocol: UInt8) {
        let bytes = reader.payload
        guard bytes.count >= Offset.end else { return nil }
        let family: AddressFamily = Int32(bytes[0]) == AF_INET ? .ipv4 : .ipv6
        var takesIPv4 = true
        reader.forEachAttribute(from: Offset.end) { if $0 == Self.onlyIPv6 { takesIPv4 = $1.first == 0 } }
        self.ipProtocol = ipProtocol
        port = UInt16(bigEndian: bytes.loadUnaligned(fromByteOffset: Offset.port, as: UInt16.self))
        user = bytes.loadUnaligned(fromByteOffset: Offset.user, as: UInt32.self)
        inode = bytes.loadUnaligned(fromByteOffset: Offset.inode, as: UInt32.self)
        address = IPAddress(bytes: .init(rebasing: bytes[Offset.address...].prefix(family.width / 8)), family)
        guard family == .ipv6, takesIPv4, let own = address, own.high == 0 else { return }
        if own.low == 0 { address = nil }
        if own.low >> 32 == 0xffff { address = IPAddress(IPv4Address(bits: UInt32(truncatingIfNeeded: own.low))) }
    }
}
