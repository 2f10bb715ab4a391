// SPDX-License-Identifier: Apache-2.0

/// Chooses the BFD multiplier for one path, which tells the other end how long to wait for this one. The multiplier rises
/// while this end is often late or the path flaps, and returns to normal by itself. Times are nanoseconds.
struct DetectionBackoff: Sendable {
    private let options: BFDOptions
    private var flaps = 0
    private var flapsUntil: UInt64 = 0
    private var longestDelay: UInt64 = 0
    private var delayUntil: UInt64 = 0

    /// The multiplier rises by this factor at most. With the default interval, detection then stays under a second.
    static let maxFactor: UInt64 = 4
    /// The detection time in multiples of the longest recent delay. The next delay may well be longer.
    private static let delayFactor: UInt64 = 5
    private static let delayMemory: UInt64 = 60_000_000_000
    private static let flapMemory: UInt64 = 300_000_000_000

    init(_ options: BFDOptions) { self.options = options }

    /// Notes that this end has sent its packets late.
    mutating func noteDelay(_ delay: UInt64, now: UInt64) {
        guard delay * Self.delayFactor > options.detectionTime else { return }
        longestDelay = now < delayUntil ? max(longestDelay, delay) : delay
        delayUntil = now + Self.delayMemory
    }

    /// Notes that the path is up again. A longer timer would have hidden only a short outage.
    mutating func noteOutage(lasting duration: UInt64, now: UInt64) {
        guard duration < 2 * max(options.interval, options.slowInterval) else { return }
        flaps = now < flapsUntil ? flaps + 1 : 1
        flapsUntil = now + Self.flapMemory
    }

    /// A single flap changes nothing. Each further one doubles the multiplier.
    func multiplier(now: UInt64) -> UInt8 {
        let usual = UInt64(options.multiplier)
        let forFlaps = now < flapsUntil ? usual << min(flaps - 1, 8) : usual
        let forDelay = now < delayUntil ? longestDelay * Self.delayFactor / options.interval + 1 : usual
        return UInt8(clamping: min(max(forFlaps, forDelay), usual * Self.maxFactor))
    }
}
