// SPDX-License-Identifier: Apache-2.0

/// Measures for how long a tunnel has delivered small probes, but none of full size.
///
/// Only a full-size probe resets the time. So a tunnel that fails for moments, as on a busy host, neither hides a small MTU
/// nor looks like one.
struct FullSizeWatch {
    /// Nanoseconds.
    private(set) var silence: UInt64 = 0
    /// Arrival of the last small probe of a sender whose session was up, monotonic nanoseconds.
    private var lastUp: UInt64?

    /// Longest gap between small probes that counts, nanoseconds. In a longer one the sender may have sent nothing.
    private static let longestGap: UInt64 = 250_000_000

    /// - Parameter isSenderUp: whether the sender's session is up. Only then does it send full-size probes.
    mutating func noteSmallProbe(isSenderUp: Bool, now: UInt64) {
        if isSenderUp, let lastUp, now > lastUp {
            silence += min(now - lastUp, Self.longestGap)
        }
        lastUp = isSenderUp ? now : nil
    }

    mutating func noteFullSizeProbe() {
        silence = 0
    }
}
