// SPDX-License-Identifier: Apache-2.0
import Wire

/// State of a BFD session (RFC 5880 section 4.1).
package enum BFDState: UInt8, Sendable {
    /// One end holds the session down on purpose.
    case adminDown = 0
    /// The path doesn't work, or isn't known to work.
    case down = 1
    /// Packets arrive, but the other end hasn't confirmed that it receives ours.
    case initializing = 2
    /// Both ends receive each other's packets.
    case up = 3
}

/// Reason for the last change to down (RFC 5880 section 4.1). Codes without a name here are kept.
package struct BFDDiagnostic: Sendable, Hashable, RawRepresentable {
    /// The code, 0 to 31.
    package let rawValue: UInt8

    package init(rawValue: UInt8) { self.rawValue = rawValue & 0x1f }

    package static let none = BFDDiagnostic(rawValue: 0)
    /// No packet arrived for the detection time.
    package static let timeExpired = BFDDiagnostic(rawValue: 1)
    /// The other end reported that its session is down.
    package static let neighborDown = BFDDiagnostic(rawValue: 3)
    package static let administrativelyDown = BFDDiagnostic(rawValue: 7)
}

/// A BFD control packet (RFC 5880 section 4.1). Times are microseconds.
package struct BFDPacket: Sendable, Equatable {
    /// Reason for the last time that the sender's session went down.
    package var diagnostic = BFDDiagnostic.none
    package var state = BFDState.down
    /// Whether the sender wants an immediate answer with ``isFinal``.
    package var isPoll = false
    /// Whether it answers a poll.
    package var isFinal = false
    /// Number of intervals without a packet that make up the detection time.
    package var multiplier: UInt8 = 3
    /// Sender's discriminator of the session; never 0.
    package var own: UInt32 = 0
    /// Receiver's discriminator of the session; 0 if the sender doesn't know it.
    package var yours: UInt32 = 0
    /// Minimum interval at which the sender wants to send.
    package var desiredMinTx: UInt32 = 0
    /// Minimum interval at which the sender can receive; 0: it wants no packets.
    package var requiredMinRx: UInt32 = 0

    package init() {}

    /// Length in bytes.
    package static let length = 24

    /// Payload of the UDP datagram.
    package var bytes: [UInt8] {
        var out = ByteWriter()
        out.number(1 << 5 | diagnostic.rawValue)
        out.number(state.rawValue << 6 | (isPoll ? 0x20 : 0) | (isFinal ? 0x10 : 0))
        out.number(multiplier)
        out.number(UInt8(BFDPacket.length))
        out.number(own)
        out.number(yours)
        out.number(desiredMinTx)
        out.number(requiredMinRx)
        // Required Min Echo RX Interval: 0, because echo isn't supported.
        out.number(UInt32(0))
        return out.bytes
    }

    /// Parses the payload of a UDP datagram. Makes all checks of RFC 5880 section 6.8.6 that need no session.
    ///
    /// - Throws: when the packet must be discarded. Authentication and multipoint sessions aren't supported.
    package init(reading bytes: [UInt8]) throws(MalformedBytes) {
        var reader = ByteReader(bytes)
        let first: UInt8 = try reader.number()
        let second: UInt8 = try reader.number()
        guard first >> 5 == 1 else { throw MalformedBytes("BFD version \(first >> 5)") }
        multiplier = try reader.number()
        let length: UInt8 = try reader.number()
        guard length >= BFDPacket.length, Int(length) <= bytes.count else {
            throw MalformedBytes("BFD length \(length)")
        }
        guard second & 0x04 == 0 else { throw MalformedBytes("BFD with authentication") }
        guard second & 0x01 == 0 else { throw MalformedBytes("multipoint BFD") }
        guard multiplier > 0 else { throw MalformedBytes("BFD with multiplier 0") }
        own = try reader.number()
        yours = try reader.number()
        desiredMinTx = try reader.number()
        requiredMinRx = try reader.number()
        guard own != 0 else { throw MalformedBytes("BFD without a discriminator") }
        diagnostic = BFDDiagnostic(rawValue: first)
        state = BFDState(rawValue: second >> 6) ?? .down
        isPoll = second & 0x20 != 0
        isFinal = second & 0x10 != 0
        guard yours != 0 || state == .down || state == .adminDown else {
            throw MalformedBytes("BFD without Your Discriminator")
        }
        guard !(isPoll && isFinal) else { throw MalformedBytes("BFD with both Poll and Final set") }
    }
}
