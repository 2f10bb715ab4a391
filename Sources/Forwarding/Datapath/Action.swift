// SPDX-License-Identifier: Apache-2.0
import Wire

/// One step that a datapath applies to a packet; one to one with `OVS_ACTION_ATTR_*` of linux/openvswitch.h.
public enum Action: Sendable, Equatable {
    /// Sends a copy out of a datapath port, with the tunnel header that was set last.
    case output(PortNumber)
    /// Passes the packet to the upcall handler, with a cookie.
    case userspace(cookie: UInt64)
    /// Sets the header for the next output to a tunnel port.
    case setTunnel(TunnelHeader)
    /// Sets Ethernet addresses under masks of 48 bits.
    case setEthernet(source: MACAddress, sourceMask: UInt64, destination: MACAddress, destinationMask: UInt64)
    /// Sets fields of an IPv4 header, each under a mask.
    case setIPv4(value: IPFields, mask: IPFields)
    /// Sets fields of an IPv6 header, each under a mask.
    case setIPv6(value: IPFields, mask: IPFields)
    /// Sets layer 4 ports under masks of 16 bits.
    case setPorts(ipProtocol: UInt8, source: UInt16, sourceMask: UInt16, destination: UInt16, destinationMask: UInt16)
    /// Adds a VLAN tag. The datapath takes care of bit 0x1000 of the TCI.
    case pushVLAN(tpid: UInt16, tci: UInt16)
    /// Removes the outer VLAN tag.
    case popVLAN
    /// Limits the next output to this many bytes of the frame. The kernel engine ignores the limit and sends the whole frame.
    case truncate(Int)
    /// Runs the nested actions if the meter lets the packet through, then continues with the next action. A meter that doesn't
    /// exist lets every packet through. Unless this is the last action, only tunnel headers, lengths and outputs may be nested.
    case metered(MeterNumber, [Action])
    /// Runs the nested actions for one packet in this many, chosen at random, then continues with the next action. What
    /// ``metered(_:_:)`` allows may be nested, and ``userspace(cookie:)``.
    case sampled(oneOf: UInt32, [Action])
    /// Passes a packet that ``FlowKey/isTrackable`` through the ``Datapath/tracker``. Only a commit may be followed
    /// by other actions.
    case track(TrackingStep)
    /// Continues with one of two lists, by the packet's layer 3 length in bytes. If the packet is still to be segmented, the length
    /// of its segments counts. Must be the last action.
    case checkLength(limit: Int, tooLong: [Action], fits: [Action])
}

/// The fields of an IP header that an action can set.
public struct IPFields: Sendable, Equatable {
    /// Source, top-aligned as in ``IPAddress``.
    public var source: (UInt64, UInt64) = (0, 0)
    /// Destination, top-aligned.
    public var destination: (UInt64, UInt64) = (0, 0)
    /// TOS or traffic class.
    public var tos: UInt8 = 0
    /// TTL or hop limit.
    public var ttl: UInt8 = 0

    public init() {}

    /// The IP fields of a key, or of a mask's bits.
    public init(_ key: FlowKey) {
        source = key.ipSourceWords
        destination = key.ipDestinationWords
        tos = key.ipTOS
        ttl = key.ipTTL
    }

    /// A key with nothing but these fields.
    public var key: FlowKey {
        var key = FlowKey()
        key.ipSourceWords = source
        key.ipDestinationWords = destination
        key.ipTOS = tos
        key.ipTTL = ttl
        return key
    }

    public static func == (a: IPFields, b: IPFields) -> Bool {
        a.source == b.source && a.destination == b.destination && a.tos == b.tos && a.ttl == b.ttl
    }
}

/// Header of a tunnel packet, to send or as received.
public struct TunnelHeader: Sendable, Hashable {
    /// GRE key or VNI.
    public var id: UInt32
    public var source: IPAddress
    public var destination: IPAddress
    public var ttl: UInt8 = 64
    public var tos: UInt8 = 0
    /// Selects the queue of the interface that the packet leaves through, see ``UnderlayQueues/priority(of:)``.
    public var priority: UInt32 = 0

    /// A header with TTL 64.
    public init(id: UInt32, source: IPAddress, destination: IPAddress, tos: UInt8 = 0, priority: UInt32 = 0) {
        self.tos = tos
        self.priority = priority
        self.id = id
        self.source = source
        self.destination = destination
    }
}

/// The number of a port in its datapath, 0 to 65534. 0 is the datapath's own internal port.
public struct PortNumber: Hashable, Sendable, Comparable, CustomStringConvertible {
    public let value: UInt32

    @inlinable
    public init(_ value: UInt32) { self.value = value }

    public static func < (a: PortNumber, b: PortNumber) -> Bool { a.value < b.value }
    public var description: String { String(value) }
}

/// Identifies a meter of a datapath.
public struct MeterNumber: Sendable, Hashable {
    /// Below ``most``.
    public let value: UInt32

    /// Largest number of meters in one datapath.
    public static let most: UInt32 = 65_536

    public init(_ value: UInt32) { self.value = value }
}

extension Action {
    /// The cookie for BFD. Where upcalls are queued, those of a flow with only this action have a queue of their own.
    public static let priorityCookie: UInt64 = 2
}
