// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Times for which connections are known after their last packet, nanoseconds.
public struct ConnectionLifetimes: Sendable, Equatable {
    private static let second: UInt64 = 1_000_000_000

    /// TCP until the handshake is complete.
    package var tcpOpening = nanoseconds(.synSent)
    package var tcpEstablished = nanoseconds(.open)
    /// TCP after a FIN of one side. The other side may still send.
    package var tcpHalfClosed = nanoseconds(.closing)
    /// TCP after a FIN of both sides, or after a reset of an open connection.
    package var tcpClosing = nanoseconds(.closed)
    /// TCP that was reset before it was open.
    package var tcpClosed = 10 * second
    /// UDP and others without an answer.
    package var unanswered = nanoseconds(.unanswered)
    /// UDP with an answer (RFC 4787 section 4.3 requires at least two minutes).
    package var udp = nanoseconds(.answered)
    /// A DNS query with an answer.
    package var dns = UInt64(TrackingLabel.dnsSeconds) * second
    /// ICMP queries with an answer.
    package var icmp = 30 * second
    /// Other protocols with an answer.
    package var other = 600 * second

    package init() {}

    private static func nanoseconds(_ phase: TrackingPhase) -> UInt64 { UInt64(phase.seconds) * second }

    /// The idle timeout of a datapath's entry.
    package func nanoseconds(in phase: TrackingPhase, isDNS: Bool) -> UInt64 {
        switch phase {
        case .synSent, .synReceived: tcpOpening
        case .open: tcpEstablished
        case .closing: tcpHalfClosed
        case .closed: tcpClosing
        case .reset: Self.nanoseconds(phase)
        case .unanswered: isDNS ? dns : unanswered
        case .answered: isDNS ? dns : udp
        }
    }

    /// Lifetimes from a tenant's settings, with the defaults above for the rest.
    package init(_ settings: TenantSettings) {
        for (lifetime, seconds) in settings.lifetimes {
            let value = UInt64(seconds) * ConnectionLifetimes.second
            switch lifetime {
            case .tcpOpening: tcpOpening = value
            case .tcpEstablished: tcpEstablished = value
            // RFC 5382 section 5 requires four times the default for a half-closed connection.
            case .tcpClosing: (tcpClosing, tcpHalfClosed) = (value, 4 * value)
            case .tcpClosed: tcpClosed = value
            case .unanswered: unanswered = value
            case .udp: udp = value
            case .icmp: icmp = value
            case .other: other = value
            case .domains: break
            }
        }
    }
}

/// Phase of a connection.
package enum ConnectionPhase: String, Sendable, CaseIterable {
    /// TCP: the handshake is under way.
    case opening
    /// TCP: the client has followed its SYN with an ACK, and neither side has ended the connection. A SYN flood never gets here,
    /// so its connections last a minute and not days.
    case open
    /// TCP: a side has sent FIN.
    case closing
    /// TCP: a side has sent RST.
    case closed
    case unanswered
    case answered
}

/// TCP flags that ``ConnectionLife`` keeps (RFC 9293 section 3.1).
package enum ConnectionFlags {
    static let fin: UInt8 = 0x01
    package static let syn: UInt8 = 0x02
    package static let rst: UInt8 = 0x04
    package static let ack: UInt8 = 0x10
    /// Datagrams: the receiver's security groups drop them.
    package static let blocked: UInt8 = 0x40
    /// Flags that end a connection.
    static let ends = fin | rst
}

/// State of a connection, from its packets so far.
public struct ConnectionLife: Sendable {
    package var ipProtocol: UInt8
    /// TCP flags seen from the initiator, and toward it.
    package var flags: (forward: UInt8, back: UInt8)
    /// Whether a packet went to the initiator.
    package var isAnswered = false
    /// Whether another host reported the last packet. Reports are rare, so this host holds the connection a quarter longer.
    package var isReportedByOtherHost = false
    var isDNS = false
    /// See ``TranslationUse/isExternal``.
    package var isExternal = false
    /// Whether it is in ``TableDigest/fading``.
    var isFading = false
    /// Time of the last packet, nanoseconds of the caller's clock.
    package var used: UInt64
    package var created: UInt64
    /// Time of the last notification to other hosts; 0: the next packet triggers one.
    package var lastNotified: UInt64
    /// The last use that was sent or received. Unlike ``used``, it is nearly the same on all hosts.
    package var replicatedUse: UInt64

    init(_ tuple: ConnectionTuple, _ flags: UInt8, _ now: UInt64) {
        (ipProtocol, isDNS) = (tuple.ipProtocol, tuple.destinationPort == DNSQuery.port)
        self.flags = (flags, 0)
        (used, created, lastNotified, replicatedUse) = (now, now, now, now)
    }

    /// Whether only the receiver may send: no datagram of the sender was let through, and none came back.
    var isBlocked: Bool { isMarkedBlocked && !isAnswered }

    /// Whether this host's own packets show the connection as blocked.
    var isMarkedBlocked: Bool { flags.forward & ConnectionFlags.blocked != 0 && ipProtocol != IPProtocol.tcp }

    package var phase: ConnectionPhase {
        guard ipProtocol == IPProtocol.tcp else { return isAnswered ? .answered : .unanswered }
        let both = flags.forward | flags.back
        if both & ConnectionFlags.rst != 0 { return .closed }
        if both & ConnectionFlags.fin != 0 { return .closing }
        return isAnswered && isConfirmed ? .open : .opening
    }

    /// TCP: whether the client has sent the third segment of the handshake (RFC 9293 section 3.5).
    var isConfirmed: Bool { flags.forward & ConnectionFlags.ack != 0 }

    /// Whether the next packet in a direction is one of those that establish the connection.
    package func awaitsPacket(isReturn: Bool) -> Bool {
        isReturn ? !isAnswered : ipProtocol == IPProtocol.tcp && !isConfirmed
    }

    /// TCP: whether both sides sent a FIN.
    fileprivate var isClosedByBoth: Bool { flags.forward & flags.back & ConnectionFlags.fin != 0 }

    /// TCP: whether it was reset, or closed by both sides.
    package var isFinished: Bool { phase == .closed || isClosedByBoth }

    /// Whether a packet begins another connection: a SYN of either side, on ports whose connection has ended (RFC 9293 section
    /// 3.6.1).
    func isOver(for flags: UInt8) -> Bool {
        ipProtocol == IPProtocol.tcp && flags & 0x16 == ConnectionFlags.syn
            && (self.flags.forward | self.flags.back) & ConnectionFlags.ends != 0
    }

    /// Whether a packet shows that an earlier reset was ignored, because the reset's alleged sender continues the connection.
    /// Receivers drop late and forged resets, which lie outside their window (RFC 5961 section 3.2).
    func isRevived(by flags: UInt8, isReturn: Bool, now: UInt64) -> Bool {
        guard ipProtocol == IPProtocol.tcp, flags & 0x16 == ConnectionFlags.ack else { return false }
        let own = isReturn ? self.flags.back : self.flags.forward
        // Segments sent before the reset may arrive after it.
        return own & ConnectionFlags.rst != 0 && now > lastNotified &+ 1_000_000_000
    }

    /// The same connection without the reset. It needs a later stamp, because hosts merge the flags of rows with the same stamp.
    func revived(now: UInt64) -> ConnectionLife {
        var life = self
        life.flags.forward &= ~ConnectionFlags.rst
        life.flags.back &= ~ConnectionFlags.rst
        (life.used, life.isReportedByOtherHost) = (now, false)
        return life
    }

    /// State that hosts replicate, by bit:
    /// - 0 and 2: FIN and RST of the initiator,
    /// - 1 and 3: FIN and RST of the other side,
    /// - 4: a packet went to the initiator,
    /// - 5: the client has yet to complete the TCP handshake,
    /// - 6: no datagram was let through,
    /// - 7: the client is external.
    ///
    /// Earlier versions neither send nor read bits 5 to 7: for them, and in their rows, an answered connection is open.
    package var milestones: UInt8 {
        let ends = flags.forward & ConnectionFlags.ends | (flags.back & ConnectionFlags.ends) << 1
        let origin: UInt8 = isExternal ? 0x80 : 0
        let isPending = ipProtocol == IPProtocol.tcp && !isConfirmed
        return ends | (isAnswered ? 0x10 : 0) | (isPending ? 0x20 : 0) | (isBlocked ? 0x40 : 0) | origin
    }

    private static func forwardFlags(_ milestones: UInt8) -> UInt8 {
        milestones & (ConnectionFlags.ends | ConnectionFlags.blocked)
            | (milestones & 0x20 == 0 ? ConnectionFlags.ack : 0)
    }

    /// State that another host replicated.
    init(_ tuple: ConnectionTuple, milestones: UInt8, used: UInt64) {
        (ipProtocol, isDNS) = (tuple.ipProtocol, tuple.destinationPort == DNSQuery.port)
        flags = (Self.forwardFlags(milestones), milestones >> 1 & ConnectionFlags.ends)
        isAnswered = milestones & 0x10 != 0
        isExternal = milestones & 0x80 != 0
        isReportedByOtherHost = true
        (self.used, created, lastNotified, replicatedUse) = (used, used, used, used)
    }

    /// Merges another host's state of the same connection.
    ///
    /// - Returns: whether only this host knows that it is open: it saw the third segment, and the other host the answer.
    mutating func merge(_ milestones: UInt8, used: UInt64) -> Bool {
        let (isBlocked, wasShared) = (flags.forward & milestones & ConnectionFlags.blocked != 0, isShared)
        flags.forward |= Self.forwardFlags(milestones)
        if !isBlocked { flags.forward &= ~ConnectionFlags.blocked }
        flags.back |= milestones >> 1 & ConnectionFlags.ends
        if milestones & 0x10 != 0 { isAnswered = true }
        replicatedUse = max(replicatedUse, used)
        if used > self.used {
            (self.used, isReportedByOtherHost) = (used, true)
            lastNotified = max(lastNotified, used)
        }
        return !wasShared && phase == .open && self.milestones != milestones
    }

    /// Takes a later version of the row. If that only stands for a repeated SYN, the reply to the earlier SYN still counts.
    ///
    /// - Returns: whether other hosts must learn of that reply.
    mutating func replace(by later: ConnectionLife) -> Bool {
        let keepsReply =
            phase == .opening && isAnswered && later.phase == .opening && !later.isAnswered
            && used + 1_000_000_000 > later.used
        self = later
        if keepsReply { isAnswered = true }
        return keepsReply
    }

    /// Whether all hosts should know the connection. Without an answer, only hosts where the answer may arrive know it. Otherwise a
    /// flood of new connections would reach every host.
    package var isShared: Bool {
        switch phase {
        case .opening: isAnswered
        case .unanswered: false
        case .open, .closing, .closed, .answered: true
        }
    }

    /// Notes a packet, or the flags of several.
    mutating func note(_ flags: UInt8, isReturn: Bool, now: UInt64) {
        if now >= used { (used, isReportedByOtherHost) = (now, false) }
        if isReturn {
            isAnswered = true
            self.flags.back |= flags
            if ipProtocol != IPProtocol.tcp { self.flags.forward &= ~ConnectionFlags.blocked }
        } else {
            // A single datagram that is let through clears the flag.
            let isLetThrough = flags & ConnectionFlags.blocked == 0 && ipProtocol != IPProtocol.tcp
            self.flags.forward = isLetThrough ? flags : self.flags.forward | flags
        }
    }
}

extension ConnectionLife {
    /// Whether this known connection is replaced by another one on the same ports, which another host reports. If all hosts know
    /// both, the later stamp wins, so that all choose the same.
    ///
    /// Few hosts know a connection without an answer. A host that begins or continues it elsewhere can't be sure to make its stamp
    /// the later one. So the connection that was used last wins there.
    ///
    /// - Returns: `nil` if both have the same stamp.
    func givesWay(to other: ConnectionLife, _ otherStamp: RowStamp, from stamp: RowStamp) -> Bool? {
        // One host's stamps are in order, while ages are rounded.
        if otherStamp != stamp, otherStamp.origin == stamp.origin,
            max(used, other.used) - min(used, other.used) < 1_000_000_000
        {
            return otherStamp > stamp
        }
        // A half-closed connection may have ended, if only a flow has counted its second FIN.
        let margin: UInt64 = other.phase == .closing ? 1_000_000_000 : 0
        return switch (isShared, other.isShared) {
        case (false, false): other.used >= used
        // Ages are rounded, so a connection's last packet may seem later than the SYN that followed it.
        case (false, true): otherStamp > stamp || other.used > used + margin && !other.isFinished
        case (true, false): otherStamp > stamp && (other.used >= used || isFinished)
        case (true, true): otherStamp == stamp ? nil : otherStamp > stamp
        }
    }
}

extension ConnectionLifetimes {
    /// Expiry time on this host.
    package func expiry(of life: ConnectionLife) -> UInt64 {
        let lifetime = lifetime(of: life)
        return life.used &+ (life.isReportedByOtherHost ? lifetime &+ lifetime / 4 : lifetime)
    }

    /// Expiry time on the host that keeps the connection alive. Other hosts hold it a quarter longer.
    func end(of life: ConnectionLife) -> UInt64 { life.used &+ lifetime(of: life) }

    /// The earliest time at which the connection may expire on any host.
    func firstExpiry(of life: ConnectionLife) -> UInt64 { life.replicatedUse &+ lifetime(of: life) }

    /// Time until which the port of a translated connection is kept from others, twice the lifetime. Another host may have been
    /// notified a quarter of the lifetime late, and holds the connection a quarter longer. The rest is for hosts that are cut off.
    func reservation(of life: ConnectionLife) -> UInt64 { life.used &+ 2 * lifetime(of: life) }

    /// Whether any host can still know a connection that was used `age` nanoseconds ago.
    func isKnown(_ life: ConnectionLife, age: UInt64) -> Bool {
        let lifetime = lifetime(of: life)
        return age < lifetime + lifetime / 4
    }

    /// Time between notifications that a connection goes on: four in a lifetime.
    func notificationInterval(of life: ConnectionLife) -> UInt64 { lifetime(of: life) / 4 }

    private func lifetime(of life: ConnectionLife) -> UInt64 {
        switch life.phase {
        case .opening: tcpOpening
        case .open: tcpEstablished
        case .closing: life.isClosedByBoth ? tcpClosing : tcpHalfClosed
        case .closed: life.isAnswered && life.isConfirmed ? max(tcpClosed, tcpClosing) : tcpClosed
        case .unanswered: unanswered
        case .answered:
            switch life.ipProtocol {
            case IPProtocol.udp: life.isDNS ? min(dns, udp) : udp
            case IPProtocol.icmp, IPProtocol.icmpv6: icmp
            default: other
            }
        }
    }
}
