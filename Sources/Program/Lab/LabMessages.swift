// SPDX-License-Identifier: Apache-2.0

/// Requests to a lab's supervisor.
package enum LabRequest: Codable, Sendable {
    /// Report the state of hosts and machines.
    case status
    /// Run the manifest's expectations.
    case check
    /// Apply another manifest.
    case apply(text: String, file: String)
    /// Start the node of a host if it isn't running.
    case start(host: String)
    /// Kill the node of a host, as a crash would.
    case kill(host: String)
    /// Separate groups of hosts from each other, in one tunnel zone or in all.
    case partition([[String]], zone: String?)
    /// Connect all hosts again.
    case heal
    /// Lose these packets, too.
    case cut([Cut])
    case endCuts([Cut])
    /// Set the clocks of hosts so many seconds ahead.
    case clock(hosts: [String], offset: Int64)
    case disk(host: String, DiskChange)
}

/// A mishap of a host's disk, a preparation for one, or its end.
package enum DiskChange: String, Codable, Sendable, CaseIterable {
    case full, hang, save, rollback, clone, ok
}

/// Answers of a lab's supervisor.
package enum LabResponse: Codable, Sendable {
    /// The request failed. The text has the reason.
    case failure(String)
    /// Answer to `status`.
    case status(LabStatus)
    /// Answer to `check`.
    case check([CheckResult])
    case done
}

/// The state of a lab.
package struct LabStatus: Codable, Sendable {
    package var name: String
    /// File name of the manifest in force.
    package var manifest: String
    package var hosts: [Host]
    package var machines: [Machine]
    /// Number of the manifest's expectations.
    package var expectations: Int
    /// Descriptions of the packets that are lost between hosts; absent without cuts.
    package var cuts: [String]?

    /// A host.
    package struct Host: Codable, Sendable {
        package var name: String
        package var address: String
        /// `userspace` or `kernel`; absent when the node does not answer.
        package var datapath: String?
        package var revision: UInt64?
        /// Role of the node in the cluster: `leader`, `voter`, `learner`, ...; absent when it does not answer.
        package var role: String?
        /// The hosts on its side of a partition of all zones; absent without one.
        package var group: [String]?
        /// Process ID of the node, inside the lab; 0: it isn't running.
        package var processID: Int32
        /// Descriptions of all problems of the host.
        package var problems: [String]
    }
    /// A machine.
    package struct Machine: Codable, Sendable {
        package var port: String
        package var host: String
        package var addresses: [String]
        package var mac: String
    }
}

/// The result of an expectation.
package struct CheckResult: Codable, Sendable {
    package var from: String
    /// The target: a machine's port or an address.
    package var to: String
    package var probe: String
    /// The tested packet in the syntax of `selvage trace`.
    package var packet: String?
    /// Whether the manifest expects that the target is reached.
    package var expected: Bool
    package var reached: Bool
    /// Round trip, milliseconds.
    package var milliseconds: Double?
    /// The hosts on the way, or the reason of a failure.
    package var note: String

    /// Whether the result meets the expectation.
    package var isRight: Bool { expected == reached }
}
