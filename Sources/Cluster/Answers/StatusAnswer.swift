// SPDX-License-Identifier: Apache-2.0
import Topology

/// Status of a node.
package struct StatusAnswer: Codable, Sendable {
    package var host: String
    /// Topology revision that the node forwards by.
    package var revision: UInt64
    /// Seconds without a leader: the topology may be stale. `nil` if there is a leader.
    package var staleSeconds: Double?
    /// `kernel` or `userspace`.
    package var datapath: String
    /// Process id in the node's own PID namespace.
    package var processID: Int32
    package var uptimeSeconds: Double
    /// How often the node has crashed on this host.
    package var crashes = 0
    /// All drained hosts, also those that are off; `nil` if there is none.
    package var drainedHosts: [String]?
    package var ports: [Binding]
    /// Ports whose machines are about to move here, and whose interfaces work.
    package var awaited: [String] = []
    /// Interfaces that were bound to a port, and stay closed to the host.
    package var closed: [ClosedInterface]
    /// Current problems, for display.
    package var problems: [String]
    /// Those of the problems that are alarms, for programs.
    package var alarms: [RaisedAlarm]
    /// Risks that an operator may have chosen. They are no problems.
    package var warnings: [String]?
    /// Changes that wait for `selvage confirm`, if there are any.
    package var unconfirmed: [UnconfirmedChange]?

    /// A change that was made with `--confirm`.
    package struct UnconfirmedChange: Codable, Sendable {
        package var revision: UInt64
        /// The time from the change to its rollback.
        package var confirmSeconds: UInt32

        package init(revision: UInt64, confirmSeconds: UInt32) {
            self.revision = revision
            self.confirmSeconds = confirmSeconds
        }
    }

    /// An ``Alarm``. Its kind is text, because newer nodes may have more kinds.
    package struct RaisedAlarm: Codable, Sendable {
        package var kind: String
        package var subject: String
        package var cause: String
        package var remedy: String
        /// Hosts whose failure explains the alarm, if the node knows of any.
        package var downHosts: [String]?

        package init(kind: String, subject: String, cause: String, remedy: String, downHosts: [String] = []) {
            self.kind = kind
            self.subject = subject
            self.cause = cause
            self.remedy = remedy
            self.downHosts = downHosts.isEmpty ? nil : downHosts
        }
    }

    /// An interface that is closed to its host.
    package struct ClosedInterface: Codable, Sendable {
        package var interface: String
        /// The port that had it last, if that is known.
        package var port: String?

        package init(interface: String, port: String? = nil) {
            self.interface = interface
            self.port = port
        }
    }

    /// A virtual port that belongs on this host.
    package struct Binding: Codable, Sendable {
        package var port: String
        package var interface: String
        package var isBound: Bool
        package var problem: String?
        /// The reason why frames of the port's machine are dropped, if they are.
        package var warning: String?
        /// `disabled` or `link down`; `nil` if the port can carry packets.
        package var state: String?

        package init(
            port: String, interface: String, isBound: Bool, problem: String? = nil, warning: String? = nil,
            state: String? = nil
        ) {
            self.port = port
            self.interface = interface
            self.isBound = isBound
            self.problem = problem
            self.warning = warning
            self.state = state
        }
    }

    package init(
        host: String, revision: UInt64, staleSeconds: Double? = nil, datapath: String, processID: Int32,
        uptimeSeconds: Double, ports: [Binding], closed: [ClosedInterface] = [], problems: [String],
        alarms: [RaisedAlarm] = [], warnings: [String]? = nil
    ) {
        self.host = host
        self.revision = revision
        self.staleSeconds = staleSeconds
        self.datapath = datapath
        self.processID = processID
        self.uptimeSeconds = uptimeSeconds
        self.ports = ports
        self.closed = closed
        self.problems = problems
        self.alarms = alarms
        self.warnings = warnings
    }
}

extension StatusAnswer {
    /// ``problems`` without the entries that repeat an alarm.
    package var problemsWithoutAlarm: [String] {
        let repeated = Set(alarms.map { ReleasedText.alarm(cause: $0.cause, remedy: $0.remedy) })
        return problems.filter { !repeated.contains($0) }
    }
}
