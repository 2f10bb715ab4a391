// SPDX-License-Identifier: Apache-2.0
import Wire

/// An entry of a datapath's connection table.
public struct DatapathConnection: Sendable, Equatable {
    public var zone: UInt16
    /// The tuple of requests, before and after NAT.
    public var tuple: ConnectionTuple
    public var translated: ConnectionTuple
    public var label: TrackingLabel
    public var phase: TrackingPhase
    /// Time of the last packet, monotonic nanoseconds. The kernel's is up to a second early.
    public var used: UInt64
    /// The idle time after which the table drops the entry by itself.
    public var timeoutSeconds = UInt32.max

    /// An established connection.
    public init(
        zone: UInt16, _ tuple: ConnectionTuple, translated: ConnectionTuple, _ label: TrackingLabel, used: UInt64
    ) {
        (self.zone, self.tuple, self.translated, self.label, self.used) = (zone, tuple, translated, label, used)
        phase = tuple.ipProtocol == IPProtocol.tcp ? .open : .answered
    }

    /// Whether the connection has been silent for so long that frequent sweeps may skip it.
    public func isIdle(now: UInt64) -> Bool {
        let seconds: UInt64 = phase == .open || phase == .closing ? 10 : phase == .closed ? 1 : 2
        return phase != .reset && now > used &+ seconds * 1_000_000_000
    }

    /// Whether the connection has closed, and a crowded table need not keep it any longer.
    public func isDispensable(now: UInt64) -> Bool {
        phase == .closed && !label.isReservation && now > used &+ UInt64(TrackingPhase.reset.seconds) * 1_000_000_000
    }
}

/// The entries that a sweep visits.
public enum TrackerSweep: Sendable {
    /// Clients' entries, without DNS. Idle entries may be skipped until their client sends again.
    case active
    case all
}

/// A datapath's connection table. Any thread may call these methods.
public protocol ConnectionTracker: AnyObject, Sendable {
    /// Without zones, there is only zone 0, which also has the host's own connections.
    var hasZones: Bool { get }
    /// Entries and their limit. The kernel's include those of the host.
    var occupancy: (count: Int, limit: Int) { get }
    /// - Parameter tuple: of a request or a reply, before the entry's NAT is applied to it.
    func find(_ tuple: ConnectionTuple, in zone: UInt16, now: UInt64) -> DatapathConnection?
    /// Also frees expired entries.
    func sweep(_ scope: TrackerSweep, now: UInt64, _ body: (DatapathConnection) -> Void) throws
    /// Adds a parked entry that accepts any sequence numbers. Returns false if one of its tuples is taken.
    @discardableResult
    func add(_ connection: DatapathConnection, now: UInt64) -> Bool
    /// Keeps an entry from expiring until its next packet. The caller removes it when its lifetime is over.
    func park(_ connection: DatapathConnection, now: UInt64)
    /// Sets an entry's phase, and lets it accept any sequence numbers. A reservation's label makes it a reservation.
    func update(_ connection: DatapathConnection)
    func remove(_ connection: DatapathConnection)
    /// Announces the node's stop. A table that the next node won't see drops new connections of clients from now on.
    ///
    /// - Returns: whether the table and the flows' counters end with this node.
    func retire() -> Bool
}

extension ConnectionTracker {
    /// A table that is more than half full keeps closed connections only as long as those that were reset. Otherwise a high
    /// connection rate would keep the node evicting them.
    var isCrowded: Bool {
        let (count, limit) = occupancy
        return count > limit / 2
    }
}
