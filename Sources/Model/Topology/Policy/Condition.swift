// SPDX-License-Identifier: Apache-2.0
import Wire

/// One term of a condition, possibly inverted.
///
/// A packet that lacks the field matches neither form: "not from 10.0.0.0/8" matches no ARP frame.
package struct Match<Value: Hashable & Sendable>: Sendable, Hashable {
    package var value: Value
    package var isInverted: Bool

    package init(_ value: Value, isInverted: Bool = false) {
        self.value = value
        self.isInverted = isInverted
    }
}

/// Selects packets for a rule: all fields that are set must match.
///
/// Ports, groups and devices are named within the tenant of the chain.
package struct Condition: Sendable, Hashable {
    /// Input ports of the filtered device, as `device/port`.
    package var inPorts: Match<Set<String>>?
    /// Output ports of the filtered device, as `device/port`. Outbound chains only.
    package var outPorts: Match<Set<String>>?
    /// A port group that holds the port by which the packet came into the device.
    package var inPortGroup: Match<String>?
    /// A port group that holds the port by which it leaves; known to outbound chains.
    package var outPortGroup: Match<String>?
    /// A port group that holds the port by which the packet came into the virtual network.
    package var ingressPortGroup: Match<String>?
    /// A device of the tenant that the packet went through.
    package var traversed: Match<String>?
    /// Known to outbound chains.
    package var sender: SenderLocation?

    /// EtherType, behind VLAN tags.
    package var etherType: Match<UInt16>?
    /// Source MAC under a mask.
    package var sourceMAC: Match<MaskedMAC>?
    /// Destination MAC under a mask.
    package var destinationMAC: Match<MaskedMAC>?
    /// VLAN of the frame as the chain sees it, 1 to 4094; 0 for a frame without a tag.
    package var vlan: Match<UInt16>?

    /// IP protocol, or IPv6 next header behind extensions.
    package var ipProtocol: Match<UInt8>?
    /// Source addresses, one of them; IPv4 or IPv6.
    package var sources: Match<Set<Prefix>>?
    /// Destination addresses, one of them; IPv4 or IPv6.
    package var destinations: Match<Set<Prefix>>?
    /// An address group that holds the source.
    package var sourceGroup: Match<String>?
    /// An address group that holds the destination.
    package var destinationGroup: Match<String>?
    /// DNS names, for one of which the sender's port has resolved the destination.
    package var domains: Set<DomainPattern>?
    /// Differentiated services code point, 0 to 63 (RFC 2474).
    package var dscp: Match<UInt8>?
    /// Default: `header` if the condition matches on ports, otherwise `any`.
    package var fragment: FragmentPolicy?

    /// Source ports of TCP, UDP or SCTP, one of the ranges.
    package var sourcePorts: Match<Set<PortRange>>?
    /// Destination ports of TCP, UDP or SCTP, one of the ranges.
    package var destinationPorts: Match<Set<PortRange>>?
    /// ICMP or ICMPv6 type, and code where it matters.
    package var icmp: Match<ICMPMatch>?
    /// TCP flags under a mask (RFC 9293 section 3.1).
    package var tcpFlags: Match<FlagsMatch>?

    /// Matches any of these states. Using this field tracks the connection if the packet passes.
    package var states: Set<ConnectionState>?
    package var direction: ConnectionDirection?

    /// Inverts the whole condition.
    package var isInverted = false

    package init() {}

    /// Whether the condition needs the transport header, which later fragments lack.
    package var readsTransport: Bool {
        sourcePorts != nil || destinationPorts != nil || icmp != nil || tcpFlags != nil
    }
    package var readsState: Bool { states != nil || direction != nil }
}

/// Where a packet entered the virtual network, relative to the port that it leaves by.
package enum SenderLocation: String, Sendable, CaseIterable {
    case samePort = "same-port"
    case sameHost = "same-host"
}

/// A MAC with a bit mask.
package struct MaskedMAC: Sendable, Hashable {
    /// The address; bits that do not count are 0.
    package var address: MACAddress
    /// The bits that count.
    package var mask: MACAddress

    package init(_ address: MACAddress, mask: MACAddress = MACAddress(bits: 0xffff_ffff_ffff)) {
        self.address = MACAddress(bits: address.bits & mask.bits)
        self.mask = mask
    }

    package func contains(_ mac: MACAddress) -> Bool { mac.bits & mask.bits == address.bits }
}

/// An inclusive range of ports.
package struct PortRange: Sendable, Hashable, Comparable {
    package var first: UInt16
    /// The last, not before the first.
    package var last: UInt16

    package init(_ first: UInt16, _ last: UInt16) {
        self.first = first
        self.last = last
    }

    /// By the first, then by the last.
    package static func < (a: PortRange, b: PortRange) -> Bool { (a.first, a.last) < (b.first, b.last) }
    package func contains(_ port: UInt16) -> Bool { first <= port && port <= last }
}

/// A type of ICMP, with a code where it matters.
package struct ICMPMatch: Sendable, Hashable {
    /// The type (RFC 792, 4443).
    package var type: UInt8
    /// `nil` matches any.
    package var code: UInt8?

    package init(type: UInt8, code: UInt8? = nil) {
        self.type = type
        self.code = code
    }
}

/// TCP flags that must be set and flags that must not.
package struct FlagsMatch: Sendable, Hashable {
    /// The flags that count, FIN being bit 0.
    package var mask: UInt16
    /// The required values of the masked flags.
    package var value: UInt16

    package init(mask: UInt16, value: UInt16) {
        self.mask = mask
        self.value = value & mask
    }
}

/// The fragments that a rule matches.
package enum FragmentPolicy: String, Sendable, CaseIterable {
    /// Whole packets and all fragments.
    case any
    case unfragmented
    /// Whole packets and first fragments, which have a transport header.
    case header
    /// Later fragments, which have no transport header.
    case nonheader
}

/// The tracking state of a packet's connection.
package enum ConnectionState: String, Sendable, CaseIterable {
    /// No packet of the connection has passed yet.
    case new
    /// A packet of the connection has passed.
    case established
    /// An error message about a tracked connection.
    case related
    /// A malformed packet, or an untracked TCP segment that can't open a connection.
    case invalid
}

/// The direction of a packet in its connection.
package enum ConnectionDirection: String, Sendable, CaseIterable {
    /// From the initiator.
    case forward
    /// To the initiator.
    case `return`
}
