// SPDX-License-Identifier: Apache-2.0
import Wire

/// A TCP connection in a datapath.
public struct DatapathConnection: Sendable, Equatable {
    public var zone: TrackingZone
    /// Tuple of its SYN.
    public var tuple: ConnectionTuple
    public var phase: TrackingPhase
    /// Time of its last packet, monotonic nanoseconds. The kernel's is up to a second early.
    public var used: UInt64
}

/// A datapath's table of connections. Only packets add to it. Any thread may call these methods.
public protocol ConnectionTracker: AnyObject, Sendable {
    /// Without zones, all connections share ``TrackingZone/slot`` 0 with the host's own.
    var hasZones: Bool { get }
    /// Entries and their limit. The kernel's include those of the host.
    var occupancy: (count: Int, limit: Int) { get }

    /// The connection of a packet of either direction.
    func find(_ tuple: ConnectionTuple, in zone: TrackingZone, now: UInt64) -> DatapathConnection?
    /// Visits all connections, and frees the expired ones.
    func sweep(now: UInt64, _ body: (DatapathConnection) -> Void) throws
    func remove(_ connection: DatapathConnection)
    /// Announces the node's stop. A table that the next node won't see drops SYNs from now on.
    func retire()
}
