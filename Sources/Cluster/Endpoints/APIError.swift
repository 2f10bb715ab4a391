// SPDX-License-Identifier: Apache-2.0
import Linux
import Machines
import Manifest
import Store
import Topology
import Wire

/// A failed request, reported as problem details (RFC 9457).
package struct APIError: ExplainedError, Sendable {
    package var status: Int
    /// Machine-readable kind of problem, such as `conflict`.
    package var type: String
    /// Short description of the kind.
    package var title: String
    /// Explanation of this occurrence, with the remedy.
    package var detail: String
    /// One entry for each faulty object.
    package var problems: [Problem] = []
    /// Header fields that the status requires, such as `Allow`.
    var headers: [(String, String)] = []

    package init(_ status: Int, _ type: String, _ title: String, _ detail: String, problems: [Problem] = []) {
        self.status = status
        self.type = type
        self.title = title
        self.detail = detail
        self.problems = problems
    }

    package var description: String { detail }

    package var explanation: Explanation {
        problems.count == 1 ? problems[0].explanation : Explanation(message)
    }

    /// Reasons and remedies on one line, for protocols that have only a message.
    package var message: String {
        problems.isEmpty ? detail : problems.map(\.explanation.line).joined(separator: ". ")
    }

    package static func badRequest(_ detail: String) -> APIError {
        .init(400, "bad-request", "The request can't be read", detail)
    }
    package static func notFound(_ what: String) -> APIError {
        .init(404, "not-found", "Not found", "\(what): there is no such object")
    }
    package static func invalid(_ object: String, _ reason: String, _ remedy: String) -> APIError {
        let problem = Problem(object, reason, remedy: remedy)
        return .init(422, "invalid", "Invalid object", "\(object): \(reason)", problems: [problem])
    }

    /// Describes a failed transaction.
    package init(_ failure: Outcome.Failure, _ problems: [Problem]) {
        let detail = problems.map { "\($0.object): \($0.reason)" }.joined(separator: "; ")
        switch failure {
        case .conflict: self.init(409, "conflict", "Conflict", detail, problems: problems)
        case .invalid: self.init(422, "invalid", "Invalid object", detail, problems: problems)
        case .notFound: self.init(404, "not-found", "Not found", detail, problems: problems)
        case .refused: self.init(409, "refused", "Refused", detail, problems: problems)
        case .sessionExpired:
            self.init(503, "unknown-outcome", "Outcome unknown", detail, problems: problems)
        }
    }

    package init(_ error: any Error) {
        switch error {
        case let error as APIError: self = error
        case let error as ManifestError:
            self.init(
                422, "invalid", "Invalid manifest", "\(error)",
                problems: error.items.map {
                    Problem(
                        ($0.file ?? error.file) + ($0.line > 0 ? ":\($0.line):\($0.column)" : "")
                            + ($0.object.isEmpty ? "" : ": \($0.object)"), $0.reason, remedy: $0.remedy)
                })
        case let error as NameProblem: self.init(error.isAmbiguous ? .invalid : .notFound, [error.problem])
        case let error as MachineError:
            let failure: Outcome.Failure =
                error.kind == .invalid
                ? .invalid : error.kind == .notFound ? .notFound : error.kind == .conflict ? .conflict : .refused
            self.init(failure, [error.problem])
            type = error.kind.rawValue
        case ThreadUnavailable.full: self.init(503, "busy", "Too many requests at once", "\(error)")
        case is CancellationError: self.init(503, "busy", "Cancelled", "the client closed its side of the connection")
        case ThreadUnavailable.finished: self.init(StoreRefusal.stopped("it is shutting down"))
        case let error as StoreRefusal:
            switch error {
            case .noQuorum: self.init(503, "no-quorum", "The cluster has no quorum", error.description)
            case .busy: self.init(503, "busy", "Too many requests at once", error.description)
            case .unknownOutcome:
                self.init(503, "unknown-outcome", "Outcome unknown", error.description)
            case .unreachable: self.init(502, "unreachable", "A node can't be reached", error.description)
            case .remote: self.init(502, "remote", "Another node refused", error.description)
            case .stopped: self.init(503, "stopped", "This node no longer takes part in the cluster", error.description)
            case .changing, .refused: self.init(409, "refused", "Refused", error.description)
            }
        default: self.init(500, "fault", "Internal error", "\(error)")
        }
    }
}
