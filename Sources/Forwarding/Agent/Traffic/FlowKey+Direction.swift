// SPDX-License-Identifier: Apache-2.0
import Wire

extension FlowKey {
    /// Clients use this port and higher ones on Linux, Windows and macOS.
    private static let firstEphemeralPort: UInt16 = 32_768
    /// Clients that need a privileged port, such as those of NFS, use this one and higher ones.
    private static let firstPrivilegedClientPort: UInt16 = 600

    /// Whether a packet of an untracked connection goes from the server to the client. A TCP handshake and the ICMP type prove
    /// that. Otherwise the port numbers decide.
    var looksLikeReply: Bool {
        guard etherType == EtherType.ipv4 || etherType == EtherType.ipv6, ipFragment != FragmentKind.later else {
            return false
        }
        switch ipProtocol {
        case IPProtocol.tcp where tcpFlags & TCPFlags.syn != 0: return tcpFlags & TCPFlags.ack != 0
        case IPProtocol.tcp, IPProtocol.udp, IPProtocol.sctp:
            return sourcePort < destinationPort
                && (destinationPort >= Self.firstEphemeralPort || sourcePort < Self.firstPrivilegedClientPort)
        // The key has the ICMP type in place of the source port.
        case IPProtocol.icmp: return sourcePort != UInt16(ICMP.echoRequest)
        case IPProtocol.icmpv6: return sourcePort != UInt16(ICMPv6.echoRequest)
        default: return false
        }
    }
}
