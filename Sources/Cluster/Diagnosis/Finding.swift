// SPDX-License-Identifier: Apache-2.0

/// Something that `selvage doctor` found, or couldn't try.
package struct Finding: Codable, Sendable, Hashable {
    /// The weight of a finding. Programs read the raw values.
    package enum Severity: String, Codable, Sendable, CaseIterable {
        /// Something doesn't work. The command ends with 1.
        case problem
        /// It works, but slowly or not for long.
        case warning
        /// It couldn't be tried.
        case unchecked
    }

    package var severity: Severity
    package var check: Check
    /// The host on which to apply the remedy.
    package var host: String
    package var thing: String
    package var reason: String
    package var remedy: String
    /// For ``Check/mtu``: the largest packet that passes, bytes of layer 3.
    package var passingBytes: Int?

    init(_ severity: Severity, _ check: Check, on host: String, _ thing: String, _ reason: String, remedy: String) {
        self.severity = severity
        self.check = check
        self.host = host
        self.thing = thing
        self.reason = reason
        self.remedy = remedy
    }
}

/// The things that doctor tries, in the order of its output. Programs read the raw values.
package enum Check: String, Codable, Sendable, CaseIterable {
    case node
    case tcp
    case api
    case udp
    case tunnel
    case mtu
    case clock
    case certificate
    case disk
    case kernel
    case address
    case programs
    /// The problems and alarms that nodes report themselves.
    case status
}

/// The result of `selvage doctor`.
package struct DoctorReport: Codable, Sendable {
    /// A check that was tried and found nothing.
    package struct Passed: Codable, Sendable, Equatable {
        package var check: Check
        package var summary: String
    }

    /// Whether no finding is a problem.
    package var isHealthy: Bool
    /// Problems first.
    package var findings: [Finding]
    package var passed: [Passed]
}

/// Limits and thresholds of `selvage doctor`.
package enum DoctorLimits {
    /// Time for a TCP connection, or for an answer of another host, seconds. A lost SYN is repeated within it.
    package static let answerSeconds: Int64 = 3
    /// Time after which a search for the size that passes begins no further round, seconds.
    package static let searchSeconds: Int64 = 6
    /// Time after which a disk that hasn't answered counts as hanging, seconds.
    package static let diskSeconds: Int64 = 5
    /// Time for all that one node measures, seconds: a greeting, a search and its last round, a query of the clock.
    package static let examinationSeconds: Int64 = 3 * answerSeconds + searchSeconds
    /// Searches that a host listens for at once. Each of 64 hosts needs three, and two more for each further zone.
    package static let watches = 2048
    /// Addresses on the command line.
    package static let addresses = 64
    /// Lines of each log in a bundle.
    package static let logLines = 2000

    /// Largest difference between two clocks that is no problem, seconds.
    package static let clockSeconds = 30.0
    /// Free space below which a node refuses changes, bytes.
    static let fullDiskBytes: UInt64 = 64 << 20
    static let lowDiskBytes: UInt64 = 512 << 20
    /// Free inodes below which a node may be unable to renew its certificate or to take a snapshot.
    static let fewFiles: UInt64 = 16
    /// Median of `fdatasync` from which changes feel slow, milliseconds.
    static let slowSyncMilliseconds = 100.0
    /// Median of `fdatasync` from which changes time out, milliseconds.
    static let uselessSyncMilliseconds = 2000.0
    /// Remaining life of an authority from which it should be replaced, seconds.
    static let authoritySeconds = 30.0 * 86_400
}
