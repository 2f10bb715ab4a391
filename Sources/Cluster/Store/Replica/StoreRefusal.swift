// SPDX-License-Identifier: Apache-2.0

/// The reason why the cluster refused a request. Nothing was changed, unless the case says otherwise.
package enum StoreRefusal: Error, Sendable, Equatable, CustomStringConvertible {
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

    /// The problem, and the remedy on the next line.
    package var description: String {
        switch self {
        case .noQuorum(let why):
            "no quorum: \(why)\n    nothing was changed; forwarding and reads with --stale still work"
        case .busy: "too many requests at once\n    nothing was changed; try again"
        case .unknownOutcome:
            "the request timed out\n    the change may still take effect: check before you try again"
        case .unreachable(let node, let why):
            "\(node) can't be reached: \(why)\n    check that its node is running; selvage cluster list shows which nodes are up"
        case .remote(let node, let why): "\(node): \(why)"
        case .stopped(let why): "this node no longer takes part in the cluster: \(why)"
        case .changing: "another membership change is in progress\n    nothing was changed; try again in a moment"
        case .refused(let why, let remedy): "refused: \(why)\n    \(remedy)"
        }
    }
}
