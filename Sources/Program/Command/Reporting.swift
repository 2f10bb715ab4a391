// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Client
import Glibc
import Wire

/// An error of a command, printed as is.
struct Complaint: ExplainedError {
    let explanation: Explanation
    var status: Int32

    init(_ reason: TerminalText, remedy: TerminalText? = nil, _ status: Int32 = ExitStatus.failed) {
        explanation = Explanation(reason.description, remedy?.description)
        self.status = status
    }
}

/// Exit statuses for scripts.
enum ExitStatus {
    /// The request was refused or failed.
    static let failed: Int32 = 1
    /// In place of ``failed`` for `diff`, where 1 means differences.
    static let trouble: Int32 = 2
    /// The object or node doesn't exist.
    static let notFound: Int32 = 3
    /// The object was changed concurrently, or exists already.
    static let conflict: Int32 = 4
    /// The node can't be reached, or the cluster has no quorum.
    static let unavailable: Int32 = 5
    /// Invalid arguments.
    static let usage: Int32 = 64

    static let help = """
        Exit status: 0 success, 1 rejected or failed, 3 not found, 4 concurrent change or already exists, 5 node \
        unreachable or no quorum, 64 usage error.
        """

    static func of(_ error: any Error) -> Int32 {
        switch error {
        case let refusal as APIRefusal:
            switch refusal.status {
            case 404: notFound
            case 412: conflict
            case 409 where refusal.type == "conflict": conflict
            case 502, 503: unavailable
            default: failed
            }
        case is ClientError: unavailable
        case let complaint as Complaint: complaint.status
        default: failed
        }
    }
}

/// Runs a command. Prints an error to standard error, and exits with a status of ``ExitStatus``.
package func reporting(_ body: () async throws -> Void) async throws {
    do { try await body() } catch let error as ExitCode { throw error } catch {
        note(lines: "\(error)")
        throw ExitCode(ExitStatus.of(error))
    }
}

/// A command whose errors are printed and turned into exit statuses, see ``reporting(_:)``.
protocol ReportingCommand: AsyncParsableCommand {
    func perform() async throws
}

extension ReportingCommand {
    func run() async throws { try await reporting(perform) }
}

/// Asks for confirmation of an irreversible action. Without a terminal it proceeds.
func confirm(_ question: String, _ isSure: Bool) throws {
    guard !isSure, isatty(0) == 1 else { return }
    // Standard output may go to a file.
    note(lines: "\(question) [y/N] ", terminator: "")
    guard let answer = readLine(), ["y", "yes"].contains(answer.lowercased()) else {
        note("nothing was done")
        throw ExitCode(ExitStatus.failed)
    }
}

func noteSilent(_ hosts: [String]) {
    if !hosts.isEmpty {
        note("no response from \(hosts.joined(separator: ", ")): traffic that enters there isn't included")
    }
}
