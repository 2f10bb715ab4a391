// SPDX-License-Identifier: Apache-2.0
import Wire

/// Something that failed and is tried again, after a pause that doubles with each failure.
package struct Retry: Sendable {
    /// The last failure.
    package let reason: String
    private let backoff: Backoff<Duration>
    /// When the next attempt is due.
    let due: ContinuousClock.Instant

    private static let firstPause = Duration.milliseconds(200)

    /// Plans the next attempt after a failure at this time.
    ///
    /// - Parameters:
    ///   - last: the retry that failed; `nil` after a first attempt.
    ///   - longest: limit of the pause.
    package init(_ reason: String, after last: Retry?, longest: Duration, now: ContinuousClock.Instant) {
        self.reason = reason
        var backoff = last?.backoff ?? Backoff(min(Self.firstPause, longest)...longest)
        due = now + backoff.next()
        self.backoff = backoff
    }

    /// Whether it is time for the next attempt.
    package func isDue(now: ContinuousClock.Instant) -> Bool { due <= now }
}
