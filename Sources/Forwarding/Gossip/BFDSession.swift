// SPDX-License-Identifier: Apache-2.0
import Wire

/// Timing of a ``BFDSession``, in nanoseconds. With the defaults a dead path is detected within 240 ms.
package struct BFDOptions: Sendable, Equatable {
    /// Interval for sending and receiving while the session is up.
    package var interval: UInt64 = 80_000_000
    /// Number of intervals without a packet that make up the detection time.
    package var multiplier: UInt8 = 3
    /// Interval for sending while the session isn't up; at least one second (RFC 5880 section 6.8.3).
    package var slowInterval: UInt64 = 1_000_000_000

    /// The intervals that operators may choose, milliseconds.
    package static let intervalRangeMilliseconds = 20...10_000

    package init() {}

    var detectionTime: UInt64 { UInt64(multiplier) * interval }
}

/// One end of a BFD session: the state machine of RFC 5880 in asynchronous mode, without authentication and echo. It has no
/// clock and no I/O: times and packets are passed in, and packets are returned.
package struct BFDSession: Sendable {
    private let options: BFDOptions
    /// This end's number for the session.
    package let discriminator: UInt32
    /// The multiplier that this end announces. It may change at any time (RFC 5880 section 6.8.12).
    var multiplier: UInt8
    package private(set) var state = BFDState.down
    /// Reason for the last change to down.
    package private(set) var diagnostic = BFDDiagnostic.none
    /// Last packet from the other end.
    package private(set) var remote: BFDPacket?
    private var remoteDiscriminator: UInt32 = 0
    /// Time of the next regular packet.
    private var sendAt: UInt64
    /// Earliest time for that packet: three quarters of the interval.
    private var sendFrom = UInt64.max
    private var isSendingNow = true
    /// End of the detection time. It is `.max` after it has expired, and while the other end holds the session down.
    private var expiresAt = UInt64.max
    private var isPolling = false
    private var owesFinal = false
    private let seed: UInt64
    /// Accepted packets.
    package private(set) var received: UInt64 = 0
    package private(set) var sent: UInt64 = 0

    /// Creates a session that is down and sends its first packet at once.
    ///
    /// - Parameters:
    ///   - discriminator: random, not 0, and unique on this host.
    ///   - seed: seed of the jitter. Sessions with one seed that send together stay together.
    package init(discriminator: UInt32, options: BFDOptions, seed: UInt64, now: UInt64) {
        precondition(discriminator != 0, "0 names no session")
        self.discriminator = discriminator
        self.options = options
        multiplier = options.multiplier
        self.seed = seed
        sendAt = now
    }

    /// Time without a packet after which the session goes down, nanoseconds; 0 before the first packet.
    package var detectionTime: UInt64 {
        guard let remote else { return 0 }
        return UInt64(remote.multiplier) * max(options.interval, UInt64(remote.desiredMinTx) * 1000)
    }

    /// Time of the next call to ``tick(now:)``.
    package var nextDue: UInt64 { min(isSendingNow || owesFinal ? 0 : sendAt, expiresAt) }

    /// The usual time without a packet after which the other end's session goes down, nanoseconds; `nil` if it is down already.
    var remoteDetectionTime: UInt64? {
        guard let remote, state == .up || state == .initializing else { return nil }
        return UInt64(options.multiplier) * max(options.interval, UInt64(remote.requiredMinRx) * 1000)
    }

    private var interval: UInt64 {
        // After `holdDown()`, send several packets within the other end's detection time, because some may be lost.
        let isQuick = state == .up || state == .adminDown
        let own = isQuick ? options.interval : max(options.interval, options.slowInterval)
        return max(own, UInt64(remote?.requiredMinRx ?? 1) * 1000)
    }

    /// Handles a packet (RFC 5880 section 6.8.6).
    ///
    /// - Returns: false if the packet belongs to another session.
    package mutating func receive(_ packet: BFDPacket, now: UInt64) -> Bool {
        guard packet.yours == 0 || packet.yours == discriminator else { return false }
        received &+= 1
        remote = packet
        remoteDiscriminator = packet.own
        if packet.isFinal { isPolling = false }
        if packet.isPoll { owesFinal = true }
        if state != .adminDown { follow(packet.state, now) }
        // An end that holds the session down may fall silent.
        expiresAt = packet.state == .adminDown ? .max : now &+ detectionTime
        // The other end may want packets more often now.
        sendAt = min(sendAt, now &+ interval)
        return true
    }

    private mutating func follow(_ other: BFDState, _ now: UInt64) {
        switch (state, other) {
        case (.down, .adminDown): break
        case (_, .adminDown): become(.down, .neighborDown)
        case (.down, .down): become(.initializing, nil)
        case (.down, .initializing), (.initializing, .initializing), (.initializing, .up): become(.up, nil)
        case (.up, .down): become(.down, .neighborDown)
        default: break
        }
    }

    /// Changes the state and informs the other end at once.
    private mutating func become(_ next: BFDState, _ why: BFDDiagnostic?) {
        if next == state { return }
        state = next
        if let why { diagnostic = why }
        if next == .up {
            diagnostic = .none
            // The interval changes, which requires a poll sequence (RFC 5880 section 6.8.3).
            isPolling = true
        }
        isSendingNow = true
    }

    /// Holds the session down on purpose, because this end stops.
    package mutating func holdDown() {
        state = .adminDown
        diagnostic = .administrativelyDown
        isSendingNow = true
    }

    /// Checks the detection time, and returns a packet if one is due.
    ///
    /// - Parameter joins: whether other sessions send now. Then a packet that is almost due goes too, which saves a wake-up.
    package mutating func tick(now: UInt64, joins: Bool = false) -> BFDPacket? {
        if joins, now >= sendFrom { sendAt = now }
        if now >= expiresAt {
            expiresAt = .max
            // The other end may have restarted with another discriminator (RFC 5880 section 6.8.1, bfd.RemoteDiscr).
            remoteDiscriminator = 0
            isPolling = false
            if state == .up || state == .initializing { become(.down, .timeExpired) }
        }
        guard isSendingNow || owesFinal || now >= sendAt else { return nil }
        // An end that wants no packets gets only state changes and answers to polls (RFC 5880 section 6.8.7).
        guard isSendingNow || owesFinal || remote?.requiredMinRx != 0 else {
            sendAt = now &+ options.slowInterval
            return nil
        }
        if isSendingNow || now >= sendAt {
            (sendAt, sendFrom) = (now &+ jittered(interval, now), now &+ interval / 4 * 3)
        }
        var packet = BFDPacket()
        packet.diagnostic = diagnostic
        packet.state = state
        packet.isFinal = owesFinal
        packet.isPoll = isPolling && !owesFinal
        packet.multiplier = multiplier
        packet.own = discriminator
        packet.yours = remoteDiscriminator
        let wanted = state == .up ? options.interval : max(options.interval, options.slowInterval)
        packet.desiredMinTx = UInt32(clamping: wanted / 1000)
        packet.requiredMinRx = UInt32(clamping: options.interval / 1000)
        isSendingNow = false
        owesFinal = false
        sent &+= 1
        return packet
    }

    /// Shortens an interval by up to 25 %, so that the two ends don't send in step. With a multiplier of 1, shortens it by at
    /// least 10 % (RFC 5880 section 6.8.7).
    private func jittered(_ interval: UInt64, _ now: UInt64) -> UInt64 {
        var random = SplitMix64(seed: seed ^ now)
        let least: UInt64 = options.multiplier == 1 ? 10 : 0
        return interval - interval * (least + random.next() % (26 - least)) / 100
    }
}
