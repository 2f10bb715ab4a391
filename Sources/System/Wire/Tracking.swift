// SPDX-License-Identifier: Apache-2.0

/// Names a bridge in a datapath's table of connections.
public struct TrackingZone: Sendable, Hashable {
    /// The bridge's flood key, 24 bits and never 0. It is the same in every run, and each connection is marked with it.
    public var id: UInt32
    /// The kernel's conntrack zone; 0 if it has none. Equal tuples in one slot displace each other.
    public var slot: UInt16

    public init(id: UInt32, slot: UInt16) { (self.id, self.slot) = (id, slot) }
}

/// A datapath's handling of a TCP segment in its table of connections.
public enum TrackingStep: UInt8, Sendable {
    /// Begins the connection of a SYN.
    case begin
    /// Updates the connection, if there is one.
    case follow
    /// Does the same, and matches the segment against the flows again, with ``FlowKey/foundZone`` set.
    case lookUp
}

/// The phase of a TCP connection in a datapath.
public enum TrackingPhase: UInt8, Sendable {
    case synSent, synReceived, open
    /// A FIN has passed, but not the last ACK.
    case closing
    case closed, reset

    public var hasEnded: Bool { self == .closed || self == .reset }

    /// Time without packets after which the datapath forgets the connection. Its row lasts longer.
    public var seconds: UInt32 {
        switch self {
        case .synSent, .synReceived: 5
        case .open, .closing: 30
        case .closed, .reset: 3
        }
    }
}

extension FlowKey {
    /// The result of ``TrackingStep/lookUp``: the ``TrackingZone/id`` of the connection, or 0 without one. `nil` before it.
    @inlinable public var foundZone: UInt32? {
        get { recirculationID == 0 ? nil : recirculationID & 0xff_ffff }
        set { recirculationID = newValue.map { $0 | 1 << 24 } ?? 0 }
    }

    /// Whether the packet is a TCP SYN without ACK or RST.
    @inlinable public var isSYN: Bool { ipProtocol == IPProtocol.tcp && tcpFlags & 0x16 == 0x02 }
}
