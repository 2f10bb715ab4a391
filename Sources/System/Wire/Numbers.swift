// SPDX-License-Identifier: Apache-2.0

/// EtherType values (IEEE 802 numbers). Frames with an 802.3 length have ``llc``, as in the kernel's datapath.
public enum EtherType {
    public static let ipv4: UInt16 = 0x0800
    public static let arp: UInt16 = 0x0806
    package static let reverseARP: UInt16 = 0x8035
    /// 802.1Q customer tag.
    public static let vlan: UInt16 = 0x8100
    public static let ipv6: UInt16 = 0x86dd
    /// 802.1ad service tag.
    public static let serviceVLAN: UInt16 = 0x88a8
    /// Ethernet inside GRE ("transparent Ethernet bridging").
    public static let transEtherBridging: UInt16 = 0x6558
    /// The kernel's value for frames with a length field (`ETH_P_802_2`).
    public static let llc: UInt16 = 0x0004
}

/// IP protocol numbers.
public enum IPProtocol {
    public static let icmp: UInt8 = 1
    public static let tcp: UInt8 = 6
    public static let udp: UInt8 = 17
    /// IPv6 fragment header.
    public static let fragment: UInt8 = 44
    package static let gre: UInt8 = 47
    public static let icmpv6: UInt8 = 58
    public static let none: UInt8 = 59
    public static let sctp: UInt8 = 132
}

/// Control bits of TCP (RFC 9293 section 3.1).
package enum TCPFlags {
    /// The sender has sent all its data.
    package static let fin: UInt16 = 0x01
    package static let syn: UInt16 = 0x02
    package static let rst: UInt16 = 0x04
    /// The receiver should deliver the data at once.
    package static let psh: UInt16 = 0x08
    /// The acknowledgement field is valid: in all segments but the first.
    package static let ack: UInt16 = 0x10
}

/// `enum ovs_frag_type` of linux/openvswitch.h.
public enum FragmentKind {
    public static let none: UInt8 = 0
    /// First fragment, offset zero.
    public static let first: UInt8 = 1
    /// A fragment with an offset: it has no layer 4 header.
    public static let later: UInt8 = 2
}

/// ICMP types and codes (RFC 792, 1812).
package enum ICMP {
    package static let echoReply: UInt8 = 0
    package static let unreachable: UInt8 = 3
    package static let sourceQuench: UInt8 = 4
    package static let redirect: UInt8 = 5
    package static let echoRequest: UInt8 = 8
    package static let timeExceeded: UInt8 = 11
    package static let parameterProblem: UInt8 = 12
    package static let timestampRequest: UInt8 = 13
    package static let timestampReply: UInt8 = 14
}

/// ICMPv6 types (RFC 4443, 4861).
public enum ICMPv6 {
    package static let unreachable: UInt8 = 1
    package static let packetTooBig: UInt8 = 2
    package static let timeExceeded: UInt8 = 3
    package static let echoRequest: UInt8 = 128
    package static let echoReply: UInt8 = 129
    package static let routerSolicitation: UInt8 = 133
    package static let routerAdvertisement: UInt8 = 134
    public static let neighborSolicitation: UInt8 = 135
    public static let neighborAdvertisement: UInt8 = 136
}
