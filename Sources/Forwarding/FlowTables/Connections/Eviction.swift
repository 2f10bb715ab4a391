// SPDX-License-Identifier: Apache-2.0
import Wire

/// The connections that a full table gives up. Established connections in use are never among them.
package enum Eviction {
    /// Whether a connection is so idle that it also gives way at a quota: an open one beyond the two hours after which hosts
    /// send keepalives, or a half-closed one beyond the four minutes of RFC 5382.
    package static func isStale(_ phase: TrackingPhase, idleNanoseconds: UInt64) -> Bool {
        let seconds = idleNanoseconds / 1_000_000_000
        return phase == .open && seconds >= 8000 || phase == .closing && seconds >= 240
    }

    /// Lower ranks go first; `nil`: the connection stays.
    ///
    /// - Parameter isStream: whether a UDP session was in use for longer than a second.
    package static func rank(_ phase: TrackingPhase, isStream: Bool, idleNanoseconds: UInt64) -> Int? {
        if isStale(phase, idleNanoseconds: idleNanoseconds) { return 0 }
        if phase.hasEnded { return 1 }
        // A younger request may still get its reply.
        guard idleNanoseconds >= 1_000_000_000 else { return nil }
        switch phase {
        case .synSent, .synReceived: return 2
        case .unanswered, .answered: return isStream ? nil : 3
        case .open, .closing, .closed, .reset: return nil
        }
    }
}
