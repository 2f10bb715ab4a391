// SPDX-License-Identifier: Apache-2.0
import CNetlink
import Glibc
import Wire

extension RouteNetlink {
    /// An address of a link.
    package struct Address: Sendable {
        /// The host's own address.
        package var own: IPAddress
        /// The network that the address makes reachable through the link. For a point-to-point address this is the other end.
        package var network: Prefix
        package var link: String
        /// Whether the address can identify the host: it is in use, not deprecated, and neither temporary nor secondary.
        package var isSteady: Bool
    }

    /// The addresses of all links.
    package func addresses() throws -> [Address] { try addresses(of: try links()) }

    /// The addresses of these links.
    package func addresses(of links: [Link]) throws -> [Address] {
        let names = Dictionary(links.map { ($0.index, $0.name) }, uniquingKeysWith: { a, _ in a })
        var message = NetlinkMessage(type: 22, flags: 0)  // RTM_GETADDR
        message.append(ifaddrmsg(ifa_family: 0, ifa_prefixlen: 0, ifa_flags: 0, ifa_scope: 0, ifa_index: 0))
        return try socket.list(message, "list addresses") { Self.address($0, names) }
    }

    private static func address(_ reader: NetlinkReader, _ names: [Int32: String]) -> Address? {
        guard reader.payload.count >= 8,
            let link = names[reader.payload.loadUnaligned(fromByteOffset: 4, as: Int32.self)]
        else { return nil }
        let family: AddressFamily
        switch Int32(reader.payload[0]) {
        case AF_INET: family = .ipv4
        case AF_INET6: family = .ipv6
        default: return nil
        }
        let length = min(Int(reader.payload[1]), family.width)
        var flags = UInt32(reader.payload[2])
        var (own, other): (IPAddress?, IPAddress?)
        reader.forEachAttribute(from: 8) { type, value in
            switch type {
            case 1: other = IPAddress(bytes: value, family)  // IFA_ADDRESS
            case 2: own = IPAddress(bytes: value, family)  // IFA_LOCAL
            case 8: flags = value.number() ?? flags  // IFA_FLAGS
            default: break
            }
        }
        guard let own = own ?? other else { return nil }
        // IFA_F_SECONDARY or TEMPORARY, DADFAILED, DEPRECATED, TENTATIVE
        let passing: UInt32 = 0x01 | 0x08 | 0x20 | 0x40
        return Address(
            own: own, network: InterfaceAddress(other ?? own, length: length).network, link: link,
            isSteady: flags & passing == 0)
    }
}
