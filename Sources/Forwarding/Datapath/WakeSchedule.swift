// SPDX-License-Identifier: Apache-2.0

/// When a packet thread calls ``UpcallHandler/wake(_:)`` without being woken. Times are monotonic nanoseconds.
struct WakeSchedule {
    static let tick = UInt64(UpcallHandlerTiming.tickMilliseconds) * 1_000_000
    private var due: UInt64 = 0

    func isDue(now: UInt64) -> Bool { now >= due }

    /// The time for which the thread may sleep, rounded up.
    func milliseconds(now: UInt64) -> Int32 { now >= due ? 0 : Int32((due - now + 999_999) / 1_000_000) }

    /// - Parameter wanted: ``UpcallHandler/nextWake`` after the call.
    mutating func called(now: UInt64, wanted: UInt64?) { due = min(now + Self.tick, wanted ?? .max) }
}
