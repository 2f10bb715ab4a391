// SPDX-License-Identifier: Apache-2.0
import Linux
import NIOCore

/// Limits of the store.
package enum StoreLimits {
    /// Bytes of one command.
    package static let commandBytes = 4 << 20
    /// Bytes of the name of a command's caller. Part of the command format.
    package static let callerBytes = 200
    /// Bytes of one frame between nodes that know each other.
    static let frameBytes = 16 << 20
    /// Bytes of the first frame of a connection.
    static let helloBytes = 4096
    /// Connections from other nodes.
    static let inboundConnections = 1024
    /// Connections whose node hasn't identified itself yet.
    static let unidentifiedConnections = 64
    /// Such connections from one address.
    static let unidentifiedConnectionsPerAddress = 16
    /// Bytes queued for one node in one lane. Further frames are dropped, which the consensus tolerates.
    static let queuedBytes = 32 << 20
    /// Requests to other nodes that wait for a response.
    static let requests = 4096
    /// Changes that wait for consensus.
    package static let submissions = 8192
    /// Time for the handshake and the first frame.
    static let helloTimeout = TimeAmount.seconds(5)
    /// Changes of the topology that are kept for watchers.
    package static let history = 10_000
    /// Log entries between two checkpoints of the state.
    static let checkpointEntries: UInt64 = 2000
    /// Bytes of log entries after which a checkpoint comes earlier.
    static let checkpointBytes = 4 << 20
    /// Bytes of a snapshot that is received.
    package static let snapshotBytes = 4 << 30
    /// Time for which a node waits for its disk, seconds: for a small file, and when it stops.
    static let syncSeconds = Files.syncSeconds
    /// Bytes of a response to another node.
    static let responseBytes = 8 << 20
    /// Memory of the changes that are kept for watchers: 50,000 small objects.
    static let historyBytes = 20_000_000
}
