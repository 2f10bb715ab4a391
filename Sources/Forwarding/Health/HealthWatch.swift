// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Topology

/// Result of one check of a member.
package struct MemberResult: Sendable, Equatable {
    package var finding: MemberHealth.Finding
    /// HTTP status of the answer, or 0.
    package var detail: UInt16

    package init(_ finding: MemberHealth.Finding, detail: UInt16 = 0) {
        self.finding = finding
        self.detail = detail
    }

    package var isGood: Bool { finding == .answered }

    /// Whether the member itself sent no answer.
    var isSilence: Bool { finding == .silent || finding == .unreachable }
}

extension MemberHealth {
    /// Whether the member is down only because no answer came. Answers may have gone to another host.
    package var isUnheard: Bool { !isUp && MemberResult(finding).isSilence }
}

/// Derives a member's health from its checks: only several in a row change it. Pure.
package struct HealthWatch: Sendable {
    /// `nil` until the first success, or enough failures in a row.
    package private(set) var health: MemberHealth?
    /// Checks in a row that contradict `health`.
    private var against: UInt8 = 0

    /// Starts with the health that another host may have found.
    package init(known: MemberHealth?) { health = known }

    /// Takes the result of a check.
    ///
    /// - Parameter now: milliseconds since 1970.
    /// - Returns: whether the member went up or down, or is known for the first time.
    package mutating func take(_ result: MemberResult, rise: UInt8, fall: UInt8, now: UInt64) -> Bool {
        guard let known = health else {
            // A new member is assumed to be up until it has failed often enough.
            if result.isGood {
                health = MemberHealth(isUp: true, .answered, detail: result.detail, since: now)
                return true
            }
            against += 1
            guard against >= fall else { return false }
            health = MemberHealth(isUp: false, result.finding, detail: result.detail, since: now)
            against = 0
            return true
        }
        if result.isGood == known.isUp {
            against = 0
            // The reason of the failure may change, but not the time since when the member is down.
            if !known.isUp {
                health = MemberHealth(isUp: false, result.finding, detail: result.detail, since: known.since)
            }
            return false
        }
        against += 1
        guard against >= (known.isUp ? fall : rise) else { return false }
        against = 0
        health = MemberHealth(isUp: result.isGood, result.finding, detail: result.detail, since: now)
        return true
    }
}
