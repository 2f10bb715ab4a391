// SPDX-License-Identifier: Apache-2.0
import Linux
import Synchronization
import Wire

/// The conntrack timeouts that replace the host's.
enum TimeoutPolicy: String, CaseIterable {
    case tcpClient = "tcp-client"
    case tcpServer = "tcp-server"
    case udpClient = "udp-client"
    case udpServer = "udp-server"
    case dns

    /// Whether the kernel has `NF_CONNTRACK_TIMEOUT`. Without it, the kernel rejects flows that name a policy.
    static let areSupported = Atomic(true)

    init(_ label: TrackingLabel, isTCP: Bool) {
        if isTCP {
            self = label.isClient ? .tcpClient : .tcpServer
        } else {
            self = label.isDNS ? .dns : label.isClient ? .udpClient : .udpServer
        }
    }

    func name(_ family: AddressFamily) -> String { "selvage-\(rawValue)\(family.rawValue)" }

    var ipProtocol: UInt8 { self == .tcpClient || self == .tcpServer ? IPProtocol.tcp : IPProtocol.udp }

    /// The kernel keeps UDP's first timeout after a single reply. A server's entry may stem from a stray segment, which nobody
    /// acknowledges.
    var timeouts: ConntrackTimeouts {
        switch self {
        case .tcpClient: Self.clientTCP
        case .tcpServer: Self.serverTCP
        case .udpClient: Self.clientUDP
        case .udpServer: Self.serverUDP
        case .dns: Self.queries
        }
    }

    private static let clientTCP = ConntrackTimeouts(ConntrackTimeouts.tcpPhases + [.open, .open])
    private static let serverTCP = ConntrackTimeouts(ConntrackTimeouts.tcpPhases + [.synSent, .synSent])
    private static let clientUDP = ConntrackTimeouts([.answered, .answered])
    private static let serverUDP = ConntrackTimeouts([.unanswered, .answered])
    private static let queries = ConntrackTimeouts(seconds: [TrackingLabel.dnsSeconds, TrackingLabel.dnsSeconds])
}

/// One protocol's timeouts. The kernel reports only the time that an entry has left, so they are needed to date its last packet.
struct ConntrackTimeouts: Sendable {
    /// In the order of `CTA_TIMEOUT_*`. For TCP, one for each state, then those for retransmitted and for unacknowledged data.
    var seconds: [UInt32]

    /// By `enum tcp_conntrack`, from 1.
    static let tcpPhases: [TrackingPhase] = [
        .synSent, .synReceived, .open, .closing, .closing, .closing, .closed, .reset, .synSent,
    ]

    /// The timeout that an entry's last packet has set.
    ///
    /// - Parameter tcpState: 0 for UDP.
    func current(tcpState: UInt8, secondsLeft: UInt32) -> UInt32 {
        var current = tcpState == 0 ? UInt32.max : seconds[Int(tcpState) - 1]
        for candidate in seconds.suffix(2) where candidate >= secondsLeft { current = min(current, candidate) }
        return current == .max ? secondsLeft : max(current, secondsLeft)
    }

    /// The host's settings, which apply to entries without a policy.
    static func ofHost() -> (tcp: Self, udp: Self) {
        func read(_ names: [String]) -> Self {
            Self(seconds: names.map { sysctlValue("net/netfilter/nf_conntrack_\($0)").flatMap { UInt32($0) } ?? 0 })
        }
        let states = [
            "syn_sent", "syn_recv", "established", "fin_wait", "close_wait", "last_ack", "time_wait", "close",
            "syn_sent", "max_retrans", "unacknowledged",
        ]
        return (read(states.map { "tcp_timeout_\($0)" }), read(["udp_timeout", "udp_timeout_stream"]))
    }
}

extension ConntrackTimeouts {
    fileprivate init(_ phases: [TrackingPhase]) { seconds = phases.map(\.seconds) }

    /// The timeouts while the table ``ConnectionTracker/isCrowded``.
    var shortened: Self {
        guard seconds.count > Self.tcpPhases.count, let closed = Self.tcpPhases.firstIndex(of: .closed) else {
            return self
        }
        var timeouts = self
        timeouts.seconds[closed] = TrackingPhase.reset.seconds
        return timeouts
    }
}
