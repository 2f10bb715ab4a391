// SPDX-License-Identifier: Apache-2.0
import Linux
import Netlink
import Synchronization
import Wire

/// The kernel engine's table of connections: those entries of the host's conntrack that have Selvage's mark.
///
/// The table is read in sweeps. Events would cost two messages for each connection, and are lost while no node runs.
final class KernelTracker: ConnectionTracker {
    let hasZones: Bool
    /// For single entries. A sweep has a socket of its own, so that packet threads don't wait for it.
    private let table: Mutex<ConntrackNetlink>

    private static let ownMark: UInt32 = 0x5300_0000
    private static let ownMask: UInt32 = 0xff00_0000
    /// By `enum tcp_conntrack`, from 1. The last two are no states, but the timeouts for repeated and unacknowledged data.
    private static let phases: [TrackingPhase] = [
        .synSent, .synReceived, .open, .closing, .closing, .closing, .closed, .reset, .synSent, .open, .open,
    ]

    static func mark(of zone: UInt32) -> UInt32 { zone == 0 ? 0 : ownMark | zone }
    static func zone(of mark: UInt32) -> UInt32 { mark & ownMask == ownMark ? mark & ~ownMask : 0 }
    /// The name of the timeouts that replace the host's.
    static func policy(_ family: AddressFamily) -> String { "selvage-tcp\(family.rawValue)" }

    init() throws {
        let table = try ConntrackNetlink()
        hasZones = try table.hasZones()
        for family in [AddressFamily.ipv4, .ipv6] {
            try table.setTCPTimeouts(Self.policy(family), family, seconds: Self.phases.map(\.seconds))
        }
        self.table = Mutex(table)
    }

    /// The kernel refuses this while it still frees flows. Unused policies do nothing, and end with the next boot.
    static func removePolicies() {
        for family in [AddressFamily.ipv4, .ipv6] { try? ConntrackNetlink().removeTimeouts(policy(family)) }
    }

    var occupancy: (count: Int, limit: Int) {
        func number(_ name: String) -> Int { sysctlValue("net/netfilter/nf_conntrack_\(name)").flatMap(Int.init) ?? 0 }
        let limit = number("max")
        return (number("count"), limit > 0 ? limit : .max)
    }

    func find(_ tuple: ConnectionTuple, in zone: TrackingZone, now: UInt64) -> DatapathConnection? {
        let entry = DroppedErrors.attempt("a new connection may lose a packet") {
            try table.withLock { try $0.find(tuple, zone: zone.slot) }
        }
        guard case let entry?? = entry, Self.zone(of: entry.mark) == zone.id else { return nil }
        return Self.connection(entry, now)
    }

    func sweep(now: UInt64, _ body: (DatapathConnection) -> Void) throws {
        guard occupancy.count > 0 else { return }
        try ConntrackNetlink().walk(mark: Self.ownMark, mask: Self.ownMask) { entry in
            if let connection = Self.connection(entry, now) { body(connection) }
        }
    }

    func remove(_ connection: DatapathConnection) {
        DroppedErrors.unlessGone("a connection that has ended goes on") {
            try table.withLock { try $0.remove(connection.tuple, zone: connection.zone.slot) }
        }
    }

    /// Does nothing: the next node finds the table.
    func retire() {}

    private static func connection(_ entry: TrackedConnection, _ now: UInt64) -> DatapathConnection? {
        guard let tuple = entry.original.whole, phases.indices.contains(Int(entry.tcpState) - 1) else { return nil }
        let phase = phases[Int(entry.tcpState) - 1]
        let idle = UInt64(phase.seconds - min(phase.seconds, entry.secondsLeft)) * 1_000_000_000
        return DatapathConnection(
            zone: TrackingZone(id: zone(of: entry.mark), slot: entry.zone), tuple: tuple, phase: phase,
            used: now - min(now, idle))
    }
}
