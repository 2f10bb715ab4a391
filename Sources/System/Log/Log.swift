// SPDX-License-Identifier: Apache-2.0
@_exported import Logging

/// The loggers of a node, one for each component. docs/how-to/logging.md lists the components and the common fields.
package enum Log {
    /// The log of this process. It discards everything until it is configured, so commands and tests stay silent.
    package static let output = LogOutput()

    package static let alarm = output.logger("alarm")
    package static let api = output.logger("api")
    /// Ignores the node's level, so that nobody can act without a record by raising it first.
    package static let audit = {
        var logger = output.logger("audit")
        logger.logLevel = .info
        return logger
    }()
    package static let certificates = output.logger("certificates")
    package static let cluster = output.logger("cluster")
    package static let controller = output.logger("controller")
    package static let datapath = output.logger("datapath")
    package static let flowState = output.logger("flow-state")
    package static let gateway = output.logger("gateway")
    package static let health = output.logger("health")
    package static let node = output.logger("node")
    package static let ports = output.logger("ports")
    package static let raft = output.logger("raft")
    package static let tunnels = output.logger("tunnels")
}

/// The levels that an operator can select. Selvage logs at no others.
package enum LogLevel: String, CaseIterable, Codable, Sendable {
    case debug, info, warning, error

    var threshold: Logger.Level {
        switch self {
        case .debug: .debug
        case .info: .info
        case .warning: .warning
        case .error: .error
        }
    }
}
