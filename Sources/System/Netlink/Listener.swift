// SPDX-License-Identifier: Apache-2.0
import FoundationEssentials
import Glibc
import Linux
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
            do {
                return try socket.list(message, "list sockets") { Listener($0, ipProtocol: ipProtocol) }
            } catch let error as SystemError where error.code == ENOENT && ipProtocol == IPProtocol.udp {
                // The kernel lacks `INET_UDP_DIAG`, as on the Raspberry Pi. Without IPv6 it lacks the second file, too.
                let path = "/proc/thread-self/net/udp" + (family == AF_INET6 ? "6" : "")
                return udp(inProcTable: (try? String(contentsOfFile: path, encoding: .utf8)) ?? "")
            }
        }
    }

    /// Reads /proc/net/udp or udp6. They don't tell whether an IPv6 socket takes IPv4, which is Linux's default.
    package static func udp(inProcTable text: String) -> [Listener] {
        text.split(separator: "\n").dropFirst().compactMap { line in
            let columns = line.split(separator: " ")
            guard columns.count > 9, columns[3] == "07", case let local = columns[1].split(separator: ":"),
                local.count == 2,
                let port = UInt16(local[1], radix: 16), case let digits = Array(local[0].utf8),
                digits.count == 8 || digits.count == 32
            else { return nil }
            // Each 32-bit word is printed as a number in the host's byte order.
            let words = stride(from: 0, to: digits.count, by: 8).compactMap {
                UInt32(String(decoding: digits[$0..<$0 + 8], as: UTF8.self), radix: 16)
            }
            guard let address = words.withUnsafeBytes({ IPAddress(bytes: $0, digits.count == 8 ? .ipv4 : .ipv6) })
            else {
                return nil
            }
            var listener = Listener(ipProtocol: IPProtocol.udp, address: dualStack(address), port: port)
            (listener.user, listener.inode) = (UInt32(columns[7]) ?? 0, UInt32(columns[9]) ?? 0)
            return listener
        }
    }

    /// The address of a socket that takes both families.
    private static func dualStack(_ address: IPAddress) -> IPAddress? {
        guard address.family == .ipv6, address.high == 0 else { return address }
        if address.low >> 32 == 0xffff { return IPAddress(IPv4Address(bits: UInt32(truncatingIfNeeded: address.low))) }
        return address.low == 0 ? nil : address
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
        if takesIPv4 { address = address.flatMap(Self.dualStack) }
    }
}
