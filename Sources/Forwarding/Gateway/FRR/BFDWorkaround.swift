// SPDX-License-Identifier: Apache-2.0

/// FRRouting 10.2 and 10.3.0, which Debian 13 has, keep a session idle while its BFD is down: for ever, if the peer has no BFD.
/// So BFD is taken off such a session until it is established. Times are monotonic seconds.
struct BFDWorkaround {
    enum Step { case suspend, resume }

    private var idleSince: UInt64?
    private var suspendedSince: UInt64?
    private var hasWorked = false

    /// A peer may wait for BFD too, so a suspension ends after this time in any case.
    private static let suspensionSeconds: UInt64 = 6

    /// - Parameter bfd: `nil` while the session has none.
    mutating func step(state: String, bfd: String?, now: UInt64) -> Step? {
        guard let bfd else {
            let since = suspendedSince ?? now
            suspendedSince = since
            return state == "established" || now >= since + Self.suspensionSeconds ? .resume : nil
        }
        hasWorked = hasWorked || bfd == "up"
        idleSince = state == "idle" && bfd == "down" && suspendedSince == nil ? idleSince ?? now : nil
        suspendedSince = nil
        return idleSince.map { now >= $0 + (hasWorked ? 60 : 3) } == true ? .suspend : nil
    }
}
