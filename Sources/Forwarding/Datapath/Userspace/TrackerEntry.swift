// SPDX-License-Identifier: Apache-2.0
import Wire

/// The state of a connection in the ``UserspaceTracker``.
struct TrackerEntry {
    var label: TrackingLabel
    /// The tuple of requests after NAT; `nil` if it doesn't change.
    var translated: ConnectionTuple?
    var phase: TrackingPhase
    var used: UInt64
    /// A server's entry that began without a SYN and has seen no reply. It may stem from a stray segment, and expires early.
    var isUnconfirmed = false
    /// The sides that sent a FIN, or the one that sent the reset: bit 0 the client, bit 1 the server.
    var enders: UInt8 = 0

    /// See ``ConnectionTracker/park(_:now:)``.
    var isParked = false

    var timeoutSeconds: UInt32 { isParked ? .max : label.seconds(in: isUnconfirmed ? .synSent : phase) }

    func isAlive(_ now: UInt64) -> Bool { used != 0 && now < used &+ UInt64(timeoutSeconds) &* 1_000_000_000 }

    /// Returns whether the packet fits the connection.
    mutating func follow(_ flags: UInt16, isReply: Bool, now: UInt64) -> Bool {
        guard isAlive(now) else { return false }
        if phase == .unanswered || phase == .answered {
            if isReply { phase = .answered }
        } else if flags & (TCPFlags.ack | TCPFlags.rst) == 0 {
            // A SYN is a retransmission, or opens a new connection after the end of this one.
            if flags & TCPFlags.syn != 0, enders != 0 { (phase, used) = (.reset, 0) }
            return flags & TCPFlags.syn != 0 && enders == 0
        } else if !advance(flags, isReply: isReply) {
            return false
        }
        if isReply { isUnconfirmed = false }
        (used, isParked) = (now, false)
        return true
    }

    private mutating func advance(_ flags: UInt16, isReply: Bool) -> Bool {
        let side: UInt8 = isReply ? 2 : 1
        if flags & TCPFlags.rst != 0 {
            (phase, enders) = (.reset, side)
        } else if phase == .synSent, !isReply {
            // The SYN-ACK bypassed this table.
            return false
        } else if flags & TCPFlags.syn != 0 {
            if phase == .synSent { phase = .synReceived }
        } else if phase == .reset {
            // The sender of the reset continues, so it was a late reset, which the receiver ignored.
            if enders == side { (phase, enders) = (.open, 0) }
        } else if flags & TCPFlags.fin != 0, phase != .closed {
            (phase, enders) = (.closing, enders | side)
        } else if enders == 3 {
            phase = .closed
        } else if phase == .synReceived, !isReply {
            phase = .open
        }
        return true
    }
}
