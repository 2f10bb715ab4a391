// SPDX-License-Identifier: Apache-2.0
import Glibc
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

    private typealias Encoding = ConntrackEncoding
    /// The timeout of a loaded entry. A packet replaces it by the host's, which shows the next sweep that the entry was used.
    private static let loadedSeconds: UInt32 = 1_000_000

    init() throws {
        let table = try ConntrackNetlink()
        hasZones = try table.hasZones()
        for family in [AddressFamily.ipv4, .ipv6] {
            for policy in TimeoutPolicy.allCases {
                try table.setTimeouts(
                    policy.name(family), family, ipProtocol: policy.ipProtocol, seconds: policy.seconds)
            }
        }
        self.table = Mutex(table)
    }

    /// Also removes all entries. The kernel keeps policies while it still frees flows. Unused policies do nothing, and end with the next boot.
    static func removePolicies() {
        try? TrackedConnection.forget { $0.mark & Encoding.ownMask == Encoding.ownMark }
        for family in [AddressFamily.ipv4, .ipv6] {
            let ofVersion4 = "selvage-tcp\(family.rawValue)"
            for name in TimeoutPolicy.allCases.map({ $0.name(family) }) + [ofVersion4] {
                try? ConntrackNetlink().removeTimeouts(name)
            }
        }
    }

    var occupancy: (count: Int, limit: Int) {
        func number(_ name: String) -> Int { sysctlValue("net/netfilter/nf_conntrack_\(name)").flatMap(Int.init) ?? 0 }
        let limit = number("max")
        return (number("count"), limit > 0 ? limit : .max)
    }

    func find(_ tuple: ConnectionTuple, in zone: UInt16, now: UInt64) -> DatapathConnection? {
        let entry = DroppedErrors.attempt("a new connection may lose a packet") {
            try table.withLock { try $0.find(tuple, zone: zone) }
        }
        return entry?.flatMap { Self.connection($0, now) }
    }

    func sweep(_ scope: TrackerSweep, now: UInt64, _ body: (DatapathConnection) -> Void) throws {
        guard occupancy.count > 0 else { return }
        let flags = scope == .active ? Encoding.client | Encoding.dns | Encoding.idle : 0
        try ConntrackNetlink().walk(mark: Encoding.ownMark | flags & Encoding.client, mask: Encoding.ownMask | flags) {
            entry in
            guard let connection = Self.connection(entry, now) else { return }
            guard connection.label.isClient else { return body(connection) }
            if now > connection.used + UInt64(connection.label.seconds(in: connection.phase) + 1) * 1_000_000_000 {
                return remove(connection)
            }
            if entry.mark & Encoding.loaded != 0, Self.idleSeconds(ofLoaded: entry) == nil {
                update(connection, seconds: Self.loadedSeconds)
            } else if entry.mark & Encoding.idle == 0, connection.isIdle(now: now) {
                update(connection, flags: Encoding.idle)
            }
            body(connection)
        }
    }

    func add(_ connection: DatapathConnection, now: UInt64) -> Bool {
        var entry = TrackedConnection()
        (entry.zone, entry.labels) = (connection.zone, Encoding.labels(connection.label))
        entry.mark = Encoding.mark(connection.label) | Encoding.loaded
        entry.secondsLeft = Self.loadedSeconds - UInt32((now - min(now, connection.used)) / 1_000_000_000)
        entry.tcpState = TimeoutPolicy.tcpPhases.firstIndex(of: connection.phase).map { UInt8($0 + 1) } ?? 0
        entry.isAnswered = connection.phase != .synSent && connection.phase != .unanswered
        let isAdded = DroppedErrors.attempt("a connection stays on the slow path") {
            do {
                try table.withLock { try $0.add(connection.tuple, translatedTo: connection.translated, entry) }
                return true
            } catch let error as SystemError where error.code == EEXIST { return false }
        }
        return isAdded == true
    }

    func remove(_ connection: DatapathConnection) {
        DroppedErrors.unlessGone("a terminated connection remains in conntrack") {
            try table.withLock { try $0.remove(connection.tuple, zone: connection.zone) }
        }
    }

    /// Does nothing: the next node finds the table.
    func retire() {}

    private func update(_ connection: DatapathConnection, flags: UInt32 = 0, seconds: UInt32? = nil) {
        DroppedErrors.unlessGone("an idle connection is treated as active") {
            try table.withLock {
                try $0.update(connection.tuple, zone: connection.zone, addingMark: flags, seconds: seconds)
            }
        }
    }

    /// `nil` if a packet has passed since the last sweep.
    private static func idleSeconds(ofLoaded entry: TrackedConnection) -> UInt32? {
        (loadedSeconds - 86_400...loadedSeconds).contains(entry.secondsLeft) ? loadedSeconds - entry.secondsLeft : nil
    }

    private static func connection(_ entry: TrackedConnection, _ now: UInt64) -> DatapathConnection? {
        guard let tuple = entry.original.whole, let reply = entry.reply.whole,
            let label = Encoding.label(mark: entry.mark, labels: entry.labels)
        else { return nil }
        var connection = DatapathConnection(zone: entry.zone, tuple, translated: reply.reversed, label, used: now)
        if tuple.ipProtocol == IPProtocol.tcp {
            guard TimeoutPolicy.tcpPhases.indices.contains(Int(entry.tcpState) - 1) else { return nil }
            connection.phase = TimeoutPolicy.tcpPhases[Int(entry.tcpState) - 1]
        }
        let timeout = label.seconds(in: connection.phase)
        if connection.phase == .answered, !entry.isAnswered { connection.phase = .unanswered }
        let idle =
            entry.mark & Encoding.loaded == 0
            ? timeout - min(timeout, entry.secondsLeft) : idleSeconds(ofLoaded: entry) ?? 0
        connection.used -= min(now, UInt64(idle) * 1_000_000_000)
        return connection
    }
}
