// SPDX-License-Identifier: Apache-2.0
import Store

/// Decides when a node renews its certificate, and until when a new one lasts.
///
/// No clock makes a certificate worse: a renewal by the same authority never ends earlier than the certificate that it
/// replaces. A clock that is ahead only makes it last longer.
package struct CertificateRenewal: Sendable {
    /// The node's certificate, and what the cluster's state has to do with it.
    package struct Facts: Sendable {
        package var certificate: CertificateRecord
        /// Beginning of the certificate, in seconds since the Unix epoch.
        package var notBefore: Int64 = 0
        /// Whether the certificate lacks an address or a name that the node and the cluster's record of it have.
        package var lacksAddress = false
        /// Fingerprint of the authority that signs.
        package var authority: String
        /// End of that authority's certificate, in seconds since the Unix epoch.
        package var authorityEnd: Int64

        package init(certificate: CertificateRecord, authority: String, authorityEnd: Int64) {
            self.certificate = certificate
            self.authority = authority
            self.authorityEnd = authorityEnd
        }
    }

    /// The reason to renew, as the log names it.
    package enum Reason: String, Sendable {
        case authority = "the CA was rotated"
        case address = "the node's addresses or names changed"
        case ending = "the old certificate was due for renewal"
        /// Older versions date certificates by the signer's clock.
        case early = "the old certificate was not valid yet"
    }

    /// The node's next action.
    package enum Step: Sendable, Equatable {
        case wait
        case renew(Reason)
    }

    /// Longest pause between renewals that don't help, seconds.
    package static let longestPauseSeconds: Int64 = 300

    /// Lifetime of new certificates, seconds.
    private let lifetime: Int64
    private var reason: Reason?
    /// The pause after the next certificate for the same reason, seconds. A signer's clock may differ from this node's.
    private var pause: Int64 = 0
    /// Uptime at which the current pause ends.
    private var resume = Int64.min

    package init(lifetime: Int64) { self.lifetime = lifetime }

    package mutating func next(_ facts: Facts, now: Moment) -> Step {
        let due = reason(facts, now.time)
        if due != reason {
            reason = due
            pause = 0
            resume = .min
        }
        guard let due, now.uptime >= resume else { return .wait }
        return .renew(due)
    }

    /// Notes that a certificate was signed. Attempts that fail cause no pause.
    package mutating func signed(uptime: Int64) {
        resume = uptime + pause
        pause = min(max(2 * pause, 4), Self.longestPauseSeconds)
    }

    private func reason(_ facts: Facts, _ now: Int64) -> Reason? {
        if facts.certificate.authority != facts.authority { return .authority }
        if facts.lacksAddress { return .address }
        if facts.notBefore > max(now, ClusterClock.earliest) { return .early }
        // No certificate outlasts its authority.
        let canExtend = max(facts.certificate.notAfter, now) < facts.authorityEnd
        return canExtend && facts.certificate.notAfter - now < lifetime / 3 ? .ending : nil
    }

    /// The end of the certificate that replaces the one in `facts`, in seconds since the Unix epoch.
    package static func end(after facts: Facts, lifetime: Int64, now: Int64) -> Int64 {
        let end = min(max(now, ClusterClock.earliest) + lifetime, facts.authorityEnd)
        return facts.certificate.authority == facts.authority ? max(end, facts.certificate.notAfter) : end
    }
}
