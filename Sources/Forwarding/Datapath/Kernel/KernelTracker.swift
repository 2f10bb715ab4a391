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
    private let hostTimeouts = Mutex(ConntrackTimeouts.ofHost())
    private let areTimeoutsShortened = Atomic(false)
    private let pacers = Mutex(DumpPacers())
    private let additionCount = Atomic<UInt64>(0)

    private typealias Encoding = ConntrackEncoding
    /// The timeout of a parked entry, counted from its last packet. Linux's limit is 24 days, and no ordinary timeout comes
    /// near half of that.
    private static let parkedSeconds: UInt32 = 2_000_000

    init() throws {
        let table = try ConntrackNetlink()
        hasZones = try table.hasZones()
        do {
            try Self.setPolicies(shortened: false, in: table)
        } catch let error as SystemError where error.code == EINVAL {
            // nfnetlink's answer for an unknown subsystem. Parking then keeps entries beyond the host's timeouts.
            TimeoutPolicy.areSupported.store(false, ordering: .relaxed)
        }
        self.table = Mutex(table)
        Self.enlargeDefaultTable()
    }

    /// Existing entries follow a changed policy from their next packet on.
    private static func setPolicies(shortened: Bool, in table: ConntrackNetlink) throws {
        for family in [AddressFamily.ipv4, .ipv6] {
            for policy in TimeoutPolicy.allCases {
                let timeouts = shortened ? policy.timeouts.shortened : policy.timeouts
                try table.setTimeouts(
                    policy.name(family), family, ipProtocol: policy.ipProtocol, seconds: timeouts.seconds)
            }
        }
    }

    private func adaptTimeouts() {
        let isCrowded = isCrowded
        guard TimeoutPolicy.areSupported.load(ordering: .relaxed),
            isCrowded != areTimeoutsShortened.load(ordering: .relaxed)
        else { return }
        DroppedErrors.attempt("the timeout of closed connections doesn't follow the table's load") {
            try table.withLock { try Self.setPolicies(shortened: isCrowded, in: $0) }
            areTimeoutsShortened.store(isCrowded, ordering: .relaxed)
        }
    }

    /// A connection between two local ports takes two entries, so Linux's default would hold fewer connections than on a plain
    /// router. A size that somebody has set stays. Only the host's own network namespace can change it.
    ///
    /// The number of buckets stays too, because every sweep has to walk them all.
    private static func enlargeDefaultTable() {
        // A full table then takes about a twentieth of the memory.
        let wanted = min(1 << 20, sysconf(Int32(_SC_PHYS_PAGES)) * sysconf(Int32(_SC_PAGESIZE)) / 8192)
        guard case let limit = number("max"), limit == number("buckets"), limit > 0, limit <= 1 << 18, limit < wanted
        else { return }
        setSysctl("net/netfilter/nf_conntrack_max", String(wanted))
    }

    private static func number(_ name: String) -> Int {
        sysctlValue("net/netfilter/nf_conntrack_\(name)").flatMap(Int.init) ?? 0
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
        let limit = Self.number("max")
        return (Self.number("count"), limit > 0 ? limit : .max)
    }

    func find(_ tuple: ConnectionTuple, in zone: UInt16, now: UInt64) -> DatapathConnection? {
        let entry = DroppedErrors.attempt("a new connection may lose a packet") {
            try table.withLock { try $0.find(tuple, zone: zone) }
        }
        return entry?.flatMap { connection($0, now) }
    }

    func sweep(_ scope: TrackerSweep, now: UInt64, _ body: (DatapathConnection) -> Void) throws {
        hostTimeouts.withLock { $0 = ConntrackTimeouts.ofHost() }
        adaptTimeouts()
        let flags = scope == .active ? Encoding.client | Encoding.dns | Encoding.idle : 0
        DroppedErrors.attempt("reading conntrack may delay packets") {
            let (entries, limit) = occupancy
            try pacers.withLock {
                try $0.complete(
                    buckets: Self.number("buckets"), entries: entries, limit: limit, seconds: Self.parkedSeconds)
            }
        }
        var pacerCount = 0
        defer { pacers.withLock { [pacerCount] in $0.present = pacerCount } }
        try ConntrackNetlink.walk(mark: Encoding.ownMark | flags & Encoding.client, mask: Encoding.ownMask | flags) {
            entry in
            if DumpPacers.isPacer(entry) { return pacerCount += 1 }
            guard let connection = connection(entry, now) else { return }
            if connection.label.isClient, !connection.label.isDNS, entry.mark & Encoding.idle == 0,
                connection.isIdle(now: now)
            {
                // A reconnect must keep its SNAT port, or another connection could get that while the server has it in TIME-WAIT.
                let hasSNAT = connection.translated.source != connection.tuple.source && !connection.label.isReservation
                update(connection, flags: Encoding.idle, outlastsSYN: hasSNAT && connection.phase == .closed)
            }
            body(connection)
        }
    }

    var additions: UInt64 { additionCount.load(ordering: .acquiring) }

    func add(_ connection: DatapathConnection, now: UInt64) -> Bool {
        defer { additionCount.add(1, ordering: .releasing) }
        var entry = TrackedConnection()
        (entry.zone, entry.labels) = (connection.zone, Encoding.labels(connection.label))
        entry.mark = Encoding.mark(connection.label) | Encoding.loaded
        entry.secondsLeft = Self.secondsLeft(ofParked: connection, now)
        entry.tcpState = Self.tcpState(of: connection) ?? 0
        entry.isAnswered = connection.phase.isAnswered
        let isAdded = DroppedErrors.attempt("a connection is missing from conntrack") {
            do {
                try table.withLock { try $0.add(connection.tuple, translatedTo: connection.translated, entry) }
                return true
            } catch let error as SystemError where error.code == EEXIST { return false }
        }
        return isAdded == true
    }

    func park(_ connection: DatapathConnection, now: UInt64) {
        update(connection, seconds: Self.secondsLeft(ofParked: connection, now))
    }

    func update(_ connection: DatapathConnection) {
        let flags = connection.label.isReservation ? TrackingLabel.reservationPeer : 0
        update(connection, flags: flags, tcpState: Self.tcpState(of: connection))
    }

    func remove(_ connection: DatapathConnection) {
        DroppedErrors.unlessGone("a terminated connection remains in conntrack") {
            try table.withLock { try $0.remove(connection.tuple, zone: connection.zone) }
        }
    }

    /// Does nothing: the next node finds the table.
    func retire() -> Bool { false }

    private func update(
        _ connection: DatapathConnection, flags: UInt32 = 0, seconds: UInt32? = nil, tcpState: UInt8? = nil,
        outlastsSYN: Bool = false
    ) {
        DroppedErrors.unlessGone("a conntrack entry isn't updated") {
            try table.withLock {
                try $0.update(
                    connection.tuple, zone: connection.zone, addingMark: flags, seconds: seconds, tcpState: tcpState,
                    outlastsSYN: outlastsSYN)
            }
        }
    }

    private static func tcpState(of connection: DatapathConnection) -> UInt8? {
        ConntrackTimeouts.tcpPhases.firstIndex(of: connection.phase).map { UInt8($0 + 1) }
    }

    private static func secondsLeft(ofParked connection: DatapathConnection, _ now: UInt64) -> UInt32 {
        parkedSeconds - UInt32(min((now - min(now, connection.used)) / 1_000_000_000, UInt64(parkedSeconds / 2 - 1)))
    }

    private func connection(_ entry: TrackedConnection, _ now: UInt64) -> DatapathConnection? {
        guard let tuple = entry.original.whole, let reply = entry.reply.whole,
            let label = Encoding.label(mark: entry.mark, labels: entry.labels)
        else { return nil }
        var connection = DatapathConnection(zone: entry.zone, tuple, translated: reply.reversed, label, used: now)
        let isTCP = tuple.ipProtocol == IPProtocol.tcp
        if isTCP {
            guard ConntrackTimeouts.tcpPhases.indices.contains(Int(entry.tcpState) - 1) else { return nil }
            connection.phase = ConntrackTimeouts.tcpPhases[Int(entry.tcpState) - 1]
        } else if !entry.isAnswered {
            connection.phase = .unanswered
        }
        var timeout = Self.parkedSeconds
        if entry.secondsLeft <= Self.parkedSeconds / 2 {
            let hasPolicy = entry.mark & Encoding.loaded == 0 && TimeoutPolicy.areSupported.load(ordering: .relaxed)
            let timeouts =
                hasPolicy
                ? TimeoutPolicy(label, isTCP: isTCP).timeouts : hostTimeouts.withLock { isTCP ? $0.tcp : $0.udp }
            timeout = timeouts.current(tcpState: entry.tcpState, secondsLeft: entry.secondsLeft)
            connection.timeoutSeconds = timeout
        }
        connection.used -= min(now, UInt64(timeout - min(timeout, entry.secondsLeft)) * 1_000_000_000)
        return connection
    }
}
