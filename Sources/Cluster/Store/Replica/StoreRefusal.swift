// SPDX-License-Identifier: Apache-2.0
import Wire

/// The reason why the cluster refused a request. Nothing was changed, unless the case says otherwise.
package enum StoreRefusal: ExplainedError, Sendable, Equatable {
    /// There is no leader, because too few voters reach each other.
    case noQuorum(String)
    /// Too many requests wait already.
    case busy
    /// No answer came in time. The change may have taken effect or not.
    case unknownOutcome
    /// A node can't be reached: its name and the reason.
    case unreachable(String, LinkFailure)
    /// Another node reported an error: its name and the error.
    case remote(String, String)
    /// This node left the consensus.
    case stopped(String)
    /// Another change of members must finish first.
    case changing
    /// Any other refusal: the reason and the remedy.
    case refused(String, String)

    package var explanation: Explanation {
        switch self {
        case .noQuorum(let why):
            Explanation(why, "nothing was changed; forwarding and reads with --stale still work", about: "no quorum")
        case .busy: Explanation("too many requests at once", "nothing was changed; try again")
        case .unknownOutcome:
            Explanation(
                "the request timed out", "the change may still take effect: check selvage history before you try again")
        case .unreachable(let node, let why):
            Explanation(
                "\(node) can't be reached: \(why)",
                "check that its node is running; selvage cluster list shows which nodes are up")
        case .remote(let node, let why): Explanation(why, about: node)
        case .stopped(let why): Explanation("this node no longer takes part in the cluster: \(why)")
        case .changing:
            Explanation("another membership change is in progress", "nothing was changed; try again in a moment")
        case .refused(let why, let remedy): Explanation(why, remedy, about: "refused")
        }
    }
}
