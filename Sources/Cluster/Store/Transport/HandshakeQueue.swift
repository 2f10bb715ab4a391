// SPDX-License-Identifier: Apache-2.0

/// Limits the outgoing connections that are being opened. After a power cut, all pairs of nodes would begin their TLS
/// handshakes at once, and on slow hosts all of them would time out. Times are monotonic nanoseconds.
struct HandshakeQueue<Key: Hashable> {
    private static var slots: Int { 2 }
    /// The longest time for which an attempt keeps its slot before and after TCP has connected. Dead or frozen peers delay
    /// the others by no more.
    static var connectNanoseconds: UInt64 { 20_000_000 }
    static var handshakeNanoseconds: UInt64 { 1_000_000_000 }

    /// With the time at which each loses its slot.
    private var active: [Key: UInt64] = [:]
    private var urgent: [Key] = []
    private var others: [Key] = []

    /// When ``next(now:)`` may have a result although no attempt has ended.
    var deadline: UInt64? { urgent.isEmpty && others.isEmpty ? nil : active.values.min() }

    mutating func add(_ key: Key, isUrgent: Bool) { if isUrgent { urgent.append(key) } else { others.append(key) } }

    /// The next attempt that may begin.
    mutating func next(now: UInt64) -> Key? {
        active = active.filter { $0.value > now }
        guard active.count < Self.slots, let key = urgent.first ?? others.first else { return nil }
        if urgent.isEmpty { others.removeFirst() } else { urgent.removeFirst() }
        active[key] = now + Self.connectNanoseconds
        return key
    }

    mutating func connected(_ key: Key, now: UInt64) { active[key] = now + Self.handshakeNanoseconds }

    mutating func ended(_ key: Key) { active[key] = nil }
}
