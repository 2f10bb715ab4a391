// SPDX-License-Identifier: Apache-2.0
import Wire

/// The connections that may break, by the limitations in docs/concepts/connection-tracking.md.
struct TrackingLimits {
    private struct SourcePort {
        /// Interruptions before the port's first connection.
        let interruptions: Int
        var connections = 0
        var metFullTable = false
        var migratedWhileOpening = false
    }

    /// Clients don't share source ports.
    private var ports: [UInt16: SourcePort] = [:]
    private var interruptions = 0

    /// Notes a migration, a restart, or a table that becomes full or has room again.
    mutating func noteInterruption() { interruptions += 1 }

    mutating func noteOpening(_ tuple: ConnectionTuple, isTableFull: Bool) {
        ports[tuple.sourcePort, default: SourcePort(interruptions: interruptions)].connections += 1
        if isTableFull { ports[tuple.sourcePort]?.metFullTable = true }
    }

    mutating func noteMigration(whileOpening tuple: ConnectionTuple) {
        ports[tuple.sourcePort]?.migratedWhileOpening = true
    }

    func covers(_ tuple: ConnectionTuple) -> Bool {
        guard let port = ports[tuple.sourcePort] else { return false }
        return port.migratedWhileOpening
            || port.connections > 1 && (port.metFullTable || port.interruptions < interruptions)
    }
}
