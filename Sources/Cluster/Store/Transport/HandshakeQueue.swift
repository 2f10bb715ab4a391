// SPDX-License-Identifier: Apache-2.0

/// Limits the outgoing connections that are being opened. After a power cut, all pairs of nodes would begin their TLS
/// handshakes at once, and on slow hosts all of them would time out. Times are monotonic nanoseconds.
struct HandshakeQueue<Key: Hashable> {
    private static var slots: (urgent: Int, other: Int) { (4, 2) }
    /// The longest time for which an attempt keeps its slot before and after TCP has connected. Dead or frozen peers delay
    /// the others by no more.
    private static var connectNanoseconds: UInt64 { 20_000_000 }
    private static var handshakeNanoseconds: UInt64 { 1_000_000_000 }
    /// A longer handshake is a sign of overloaded hosts.
    private static var promptNanoseconds: UInt64 { 50_000_000 }
    private static var maxPauseNanoseconds: UInt64 { 5_000_000_000 }

    /// With the time at which each loses its slot.
    private var active: [Key: UInt64] = [:]
    private var connectedAt: [Key: UInt64] = [:]
    private var waiting: [Key] = []
    /// Only urgent attempts begin before these times.
    private var electionEnd: UInt64
    private var pauseEnd: UInt64 = 0

    init(now: UInt64) { electionEnd = now + Self.maxPauseNanoseconds }

    /// When another attempt may begin although none has ended.
    func deadline(now: UInt64) -> UInt64? {
        waiting.isEmpty ? nil : (active.values + [max(electionEnd, pauseEnd)]).filter { $0 > now }.min()
    }

    mutating func add(_ key: Key) { waiting.append(key) }

    /// The next attempt that may begin.
    mutating func next(now: UInt64, isUrgent: (Key) -> Bool) -> Key? {
        active = active.filter { $0.value > now }
        let isOpen = active.count < Self.slots.other && now >= max(electionEnd, pauseEnd)
        guard active.count < Self.slots.urgent,
            let place = waiting.firstIndex(where: isUrgent) ?? (isOpen ? waiting.indices.first : nil)
        else { return nil }
        active[waiting[place]] = now + Self.connectNanoseconds
        return waiting.remove(at: place)
    }

    mutating func connected(_ key: Key, now: UInt64) {
        (active[key], connectedAt[key]) = (now + Self.handshakeNanoseconds, now)
    }

    /// A handshake takes two round trips, which are no sign of overload.
    mutating func allow(roundTrip: UInt64, for key: Key) { connectedAt[key]? += 2 * roundTrip }

    mutating func failed(_ key: Key) { (active[key], connectedAt[key]) = (nil, nil) }

    /// The slower the handshake was, the longer other attempts pause.
    mutating func completed(_ key: Key, now: UInt64) {
        active[key] = nil
        let excess = now - min(now, (connectedAt.removeValue(forKey: key) ?? now) + Self.promptNanoseconds)
        pauseEnd = max(pauseEnd, now + min(8 * excess, Self.maxPauseNanoseconds))
    }

    /// Returns whether it is the first leader since the start.
    mutating func noteLeader() -> Bool { exchange(&electionEnd, with: 0) > 0 }
}
