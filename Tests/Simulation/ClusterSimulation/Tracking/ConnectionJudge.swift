// SPDX-License-Identifier: Apache-2.0
import Wire

/// The only reasons for which a connection may break. `docs/concepts/guarantees.md` states the same three.
enum Exemption: String {
    case earlyFault = "a crash, flush or partition hit it while it was young"
    case earlyEdgeChange = "it changed its edge while it was young"
    case ending = "it had both FINs, or was idle for three quarters of its timeout"
}

/// The times in which some node didn't run or was cut off. Replication makes no promise for them.
struct Downtime {
    private var periods: [Range<UInt64>] = []

    mutating func add(from start: UInt64, to end: UInt64) {
        let start = max(start, periods.last?.upperBound ?? 0)
        if start < end { periods.append(start..<end) }
    }

    func uptime(from start: UInt64, to end: UInt64) -> UInt64 {
        let span = min(start, end)..<end
        return periods.reduce(UInt64(span.count)) { $0 - UInt64($1.clamped(to: span).count) }
    }
}

/// Decides whether one connection may break. Pure: it sees the connection's packets and the run's events, and no node's state.
struct ConnectionJudge {
    /// A connection is young until it has been established for so long.
    private static let youth = 2 * FlowWorld.second

    private let isTCP: Bool
    private let opened: UInt64
    /// The end of a TCP handshake, or the first datagram that showed a UDP session to be more than a single exchange.
    private var established: UInt64?
    private(set) var phase: TrackingPhase
    var lastPacket: UInt64
    /// Whether an earlier connection has had its tuple, at the client or at the server.
    var hasPredecessor = false
    /// The first one that has applied. It lasts, because the damage may show only later.
    var exemption: Exemption?

    init(isTCP: Bool, now: UInt64) {
        (self.isTCP, opened, lastPacket, phase) = (isTCP, now, now, isTCP ? .synSent : .unanswered)
    }

    var timeout: UInt64 { UInt64(phase.seconds) * FlowWorld.second }

    private func isYoung(_ downtime: Downtime, now: UInt64) -> Bool {
        established.map { downtime.uptime(from: $0, to: now) < Self.youth } ?? true
    }

    /// Notes a packet that has arrived, and the phase after it.
    mutating func notePacket(leadingTo phase: TrackingPhase, _ downtime: Downtime, now: UInt64) {
        (self.phase, lastPacket) = (phase, now)
        if established == nil, isTCP ? phase == .open : downtime.uptime(from: opened, to: now) >= Self.youth {
            established = now
        }
    }

    /// Notes a crash, flush or partition of a host that carries the connection.
    mutating func noteFault(_ downtime: Downtime, now: UInt64) {
        if isYoung(downtime, now: now) { exemption = exemption ?? .earlyFault }
    }

    mutating func noteEdgeChange(_ downtime: Downtime, now: UInt64) {
        if isYoung(downtime, now: now), !isTCP || hasPredecessor { exemption = exemption ?? .earlyEdgeChange }
    }

    /// Call this before each packet is judged.
    mutating func noteTime(_ now: UInt64) {
        if phase == .closed || now >= lastPacket + timeout / 4 * 3 { exemption = exemption ?? .ending }
    }
}
