// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Gossip
import Linux
import Synchronization
import Wire

/// Flow state that packets create: connections, translations, stations, neighbors and more. All hosts share it, except for
/// connections that are still unanswered.
///
/// Packet threads read it through ``FlowStateView`` and write it with ``learn(_:owner:now:newEntries:)``.
/// ``FlowReplication`` sends changes to the other hosts and merges theirs. Rows may arrive in any order and several
/// times: all hosts end with the same.
///
/// No message deletes a row. Rows expire, earlier after a FIN or RST. Expired rows aren't merged, so nothing that ended comes
/// back. Rows of machines that are gone end on each host by itself: see ``EndedRows``.
package final class StateTable: FlowStateView {
    let connections: ConnectionRows
    let translations: TranslationRows
    let stations: LearnedRows<StationKey>
    let neighbors: LearnedRows<NeighborKey>
    let affinities: LearnedRows<AffinityKey>
    let leases: LearnedRows<LeaseKey>
    package let displacedLeases = DisplacedLeases()
    let healths: LearnedRows<HealthKey>
    let groups: LearnedRows<GroupKey>
    let routes: LearnedRows<RouteKey>
    let entries: LearnedRows<EntryKey>
    let loans: LearnedRows<LoanKey>
    let blocks: LearnedRows<BlockKey>
    let names: LearnedRows<ResolvedName>
    let nameShares = NameShares()
    let entryCounts = EntryCounts()
    let lentPorts = LentPorts()
    package let clientMoves = ClientMoves()
    let entryQueries = Hook<@Sendable (EntryQuery) -> [EntryKey]>()
    let recordRequestNews = Hook<@Sendable () -> Void>()
    let gates = Mutex(TrackingGates())
    /// Whether any gate is closed, for a quick check.
    let hasGates = Atomic(false)
    package let shortages = Shortages()
    let routeNews = RouteNews()
    let ended = EndedRows()
    let replicationLog = ReplicationLog()
    let bounds = LearnedBounds(StationKey.limits)
    let stamps = Mutex(RowStamps())
    let journal = Mutex<JournalInbox?>(nil)
    /// Neighbors that didn't answer, with the time until which they aren't probed again. This isn't replicated: each host
    /// probes for itself.
    let unreachable = Mutex<[Tag: UInt64]>([:])
    private let unreachableHosts = AbsentHosts()
    private let stoppedHosts = AbsentHosts()

    /// Creates an empty table.
    ///
    /// - Parameters:
    ///   - seed: a secret of this process. Without it, nobody can choose addresses that collide in the table.
    ///   - onPortsWanted: called when this host needs more ports for translation. It must be quick.
    package init(
        seed: UInt64 = .random(in: .min ... .max), onPortsWanted: @escaping @Sendable () -> Void = {}
    ) {
        connections = ConnectionRows(replicationLog, shortages, ended, seed: seed)
        translations = TranslationRows(
            replicationLog, shortages, ended, lentPorts, seed: seed, onPortsWanted: onPortsWanted)
        loans = LearnedRows(replicationLog, shortages, changed: lentPorts.noteLoan)
        blocks = LearnedRows(replicationLog, shortages, changed: lentPorts.noteBlock)
        stations = LearnedRows(replicationLog, shortages, bounds, changed: clientMoves.noteStation)
        neighbors = LearnedRows(replicationLog, shortages, bounds)
        affinities = LearnedRows(replicationLog, shortages, ended: ended)
        leases = LearnedRows(replicationLog, shortages, changed: displacedLeases.note)
        healths = LearnedRows(replicationLog, shortages)
        groups = LearnedRows(replicationLog, shortages)
        names = LearnedRows(replicationLog, shortages, changed: nameShares.note)
        routes = LearnedRows(replicationLog, shortages) { [routeNews] key, _, _ in routeNews.add(key) }
        entries = LearnedRows(replicationLog, shortages, ended: ended) {
            [entryCounts, lentPorts, clientMoves] key, old, new in
            if let old, let new,
                (old.isOwnedByEntry, old.host, old.charged) == (new.isOwnedByEntry, new.host, new.charged),
                old.path == new.path, old.traits == new.traits, old.phase.hasEnded == new.phase.hasEnded,
                old.isOpenedAtEdge == new.isOpenedAtEdge
            {
                return
            }
            entryCounts.change(key, old, by: -1)
            entryCounts.change(key, new, by: 1)
            lentPorts.noteRecord(key, new, by: 1)
            lentPorts.noteRecord(key, old, by: -1)
            clientMoves.noteRecord(key, from: old, to: new)
        }
        ended.hasRecord.set { [unowned entries] row in
            [false, true].contains { isTranslated in
                let key = EntryKey.secondaryKey(of: row.tuple, in: row.zone, isTranslated: isTranslated)
                return entries.entry(secondaryKey: key).map(StoredRecord.init)?.reservedRows.contains(row) == true
            }
        }
    }

    /// The list of tables. Stamps, expiry, replication, comparison and the journal reach every table through it.
    func table(_ kind: RowKind) -> any RowTable {
        switch kind {
        case .connection: connections
        case .translation: translations
        case .station: stations
        case .neighbor: neighbors
        case .affinity: affinities
        case .lease: leases
        case .health: healths
        case .group: groups
        case .route: routes
        case .entry: entries
        case .loan: loans
        case .block: blocks
        case .name: names
        }
    }

    /// Sets this host's number and clock for the stamps of new rows.
    package func set(_ stamps: RowStamps) {
        self.stamps.withLock { $0 = stamps }
        ended.set(stamps)
        for kind in RowKind.allCases { table(kind).set(stamps) }
    }

    /// Clock of this host's stamps, milliseconds since 1970. Other hosts follow it.
    package func clock(now: UInt64) -> UInt64 { stamps.withLock { $0 }.milliseconds(now: now) }

    /// Follows another host's clock if that is ahead.
    func follow(clock milliseconds: UInt64, now: UInt64) { stamps.withLock { $0 }.follow(milliseconds, now: now) }

    // MARK: - Reading

    package func port(of mac: MACAddress, vlan: UInt16, bridge: Tag) -> Tag? {
        stations[StationKey(mac: mac, vlan: vlan, bridge: bridge)]
    }

    package func neighbor(_ address: IPAddress, port: Tag) -> NeighborState {
        let key = NeighborKey(address: address, port: port)
        // This host's own probe outweighs what others know.
        if unreachable.withLock({ !$0.isEmpty && $0[key.tag] != nil }) { return .unreachable }
        return neighbors[key].map { .at($0) } ?? .unknown
    }

    package func connection(_ tuple: ConnectionTuple, zone: Tag, flags: UInt16) -> ConnectionMatch? {
        connections.state.withLock { $0.table.find(tuple, zone: zone, flags: flags, now: $0.now) }
    }

    /// Phase and times of a connection.
    package func life(of use: ConnectionUse) -> ConnectionLife? {
        connections.state.withLock { $0.table.record(use.tuple, zone: use.zone)?.life }
    }

    /// Phase and times of a translated connection.
    package func life(of use: TranslationUse) -> ConnectionLife? {
        translations.state.withLock { $0.table.record(use.original, zone: use.zone)?.life }
    }

    package func hasConnections(_ pair: ConnectionTuple, zone: Tag) -> Bool {
        connections.state.withLock { $0.table.hasConnections(pair, zone: zone) }
    }

    package func translation(_ tuple: ConnectionTuple, zone: Tag) -> TranslationMatch? {
        translations.state.withLock { $0.table.find(tuple, zone: zone, now: $0.now) }
    }

    package func source(for request: SourceRequest) -> SourceChoice { translations.source(for: request) }

    /// Chooses a source port for a connection that keeps its machine's address.
    package func sourcePort(keeping tuple: ConnectionTuple, of original: ConnectionTuple, zone: Tag) -> UInt16? {
        translations.state.withLock { $0.table.port(keeping: tuple, of: original, zone: zone) }
    }

    package func fragment(_ name: FragmentName, zone: Tag) -> ConnectionTuple? {
        translations.fragment(name, zone: zone)
    }

    /// Counter for round robin. Each host starts at another number.
    package func turn(of pool: Tag) -> UInt64 { translations.state.withLock { $0.turn(of: pool) } }

    package func connections(to address: IPAddress, port: UInt16, ipProtocol: UInt8, zone: Tag) -> Int {
        translations.state.withLock {
            $0.table.connections(to: address, port: port, ipProtocol: ipProtocol, zone: zone)
        } + entryCounts.redirected(to: RedirectedCounts.key(address, port, ipProtocol, zone))
    }

    package func hasDirect(to address: IPAddress, zone: Tag) -> Bool {
        translations.state.withLock { $0.table.hasDirect(to: address, zone: zone) }
    }

    package func lease(of address: IPAddress, bridge: Tag) -> Lease? {
        leases[LeaseKey(address: address, bridge: bridge)]?.lease
    }

    package func address(of client: UInt64, bridge: Tag) -> IPAddress? {
        LeaseKey.holder(client, bridge: bridge).flatMap { leases.entry(secondaryKey: $0)?.key.address }
    }

    package func leasedAddress(at port: Tag, family: AddressFamily) -> IPAddress? {
        leases.entry(secondaryKey: LeaseKey.place(port, family))?.key.address
    }

    /// The port at which an address was leased; `nil` if it was released.
    package func port(leasing address: IPAddress, bridge: Tag) -> Tag? {
        leases[LeaseKey(address: address, bridge: bridge)].flatMap { $0.lease.client == 0 ? nil : $0.port }
    }

    package func members(of group: IPAddress, vlan: UInt16, bridge: Tag) -> [GroupMember] {
        groups.keys(of: Tag.group(group, vlan: vlan, bridge: bridge).bits).map(\.member)
            .filter { $0.group == group && $0.vlan == vlan && $0.bridge == bridge }
    }

    package func isMember(_ member: GroupMember) -> Bool { groups[GroupKey(member)] != nil }

    package func member(of client: IPAddress, pool: Tag) -> UInt64? {
        affinities[AffinityKey(client: client, pool: pool)]?.member
    }

    package func health(of member: UInt64, pool: Tag) -> MemberHealth? {
        healths[HealthKey(pool: pool, member: member)]
    }

    /// Whether another host checks a member too, and finds it up.
    package func isUpElsewhere(_ member: UInt64, pool: Tag, now: UInt64) -> Bool {
        healths.keptElsewhere(HealthKey(pool: pool, member: member), now: now)?.isUp == true
    }

    package func note(
        _ health: MemberHealth, of member: UInt64, pool: Tag, now: UInt64, newEntries: inout NewLogEntries
    ) -> LearnOutcome {
        healths.learn(HealthKey(pool: pool, member: member), health, now: now, &newEntries)
    }

    /// Whether tunnels to a host work, as far as known.
    package func canReach(_ host: Tag) -> Bool { !unreachableHosts.contains(host) }
    package func hasFailed(_ host: Tag) -> Bool { unreachableHosts.isConfirmed(host) }
    /// Whether a host is silent that may still come back with rows that no other host has.
    package var suspectsAnyHost: Bool { unreachableHosts.hasUnconfirmed }

    /// Sets the hosts that can't be reached. The caller must have flows with ``Tag/path(host:)`` of changed hosts decided
    /// again.
    ///
    /// - Parameter failed: those whose failure is confirmed.
    package func setUnreachable(_ hosts: Set<Tag>, failed: Set<Tag>) {
        _ = unreachableHosts.set(hosts, confirmed: failed)
    }

    package func isStopped(_ host: Tag) -> Bool { stoppedHosts.contains(host) }
    package func isStoppedForLong(_ host: Tag) -> Bool { stoppedHosts.isConfirmed(host) }

    /// Sets the hosts whose nodes are stopped. Returns those that changed, whose flows the caller must have decided again.
    package func setStopped(_ hosts: Set<Tag>, forLong: Set<Tag>) -> Set<Tag> {
        stoppedHosts.set(hosts, confirmed: forLong)
    }

    // MARK: - Learning

    /// Records a fact that packets on this host teach or confirm.
    ///
    /// - Parameters:
    ///   - owner: port and tenant to which a new connection counts.
    ///   - newEntries: receives the log entries to replicate.
    package func learn(
        _ learned: Learned, owner: ConnectionOwner? = nil, now: UInt64, newEntries: inout NewLogEntries
    ) -> LearnOutcome {
        switch learned {
        case .connection(let tuple, let zone, let flags):
            connections.learn(tuple, zone, flags, owner, now: now, &newEntries)
        case .translation(let use, let flags):
            learn(use, flags, owner, now, &newEntries)
        case .balance(let choice): learn(choice, now, &newEntries)
        case .loan(let loan): keepLoan(loan, used: now, newEntries: &newEntries) ? .known : .refused
        case .block(let block): keepBlock(block, used: now, newEntries: &newEntries) ? .known : .refused
        case .fragment(let name, let zone, let tuple): translations.learn(name, zone: zone, tuple, now: now)
        case .mac(let mac, let vlan, let bridge, let port):
            stations.learn(StationKey(mac: mac, vlan: vlan, bridge: bridge), port, now: now, &newEntries)
        case .lease(let address, let bridge, let port, let lease):
            leases.learn(
                LeaseKey(address: address, bridge: bridge), .init(lease: lease, port: port), now: now, &newEntries)
        case .member(let member, let seconds): groups.learn(GroupKey(member), seconds, now: now, &newEntries)
        case .neighbor(let address, let mac, let port):
            learn(NeighborKey(address: address, port: port), mac, now, &newEntries)
        }
    }

    private func learn(
        _ use: TranslationUse, _ flags: UInt16, _ owner: ConnectionOwner?, _ now: UInt64,
        _ newEntries: inout NewLogEntries
    ) -> LearnOutcome {
        let outcome = translations.learn(use, flags, owner, now: now, &newEntries)
        if outcome == .news, let balance = use.balance { _ = learn(balance, now, &newEntries) }
        return outcome
    }

    private func learn(_ choice: BalanceChoice, _ now: UInt64, _ newEntries: inout NewLogEntries) -> LearnOutcome {
        translations.state.withLock { $0.turns[choice.rotation, default: 0] &+= 1 }
        return keepAffinity(choice, now: now, newEntries: &newEntries)
    }

    /// If there is no room, the client's next connection is balanced afresh.
    package func keepAffinity(_ choice: BalanceChoice, now: UInt64, newEntries: inout NewLogEntries) -> LearnOutcome {
        guard choice.seconds > 0 else { return .known }
        return affinities.learn(
            AffinityKey(client: choice.client, pool: choice.pool),
            .init(member: choice.member, seconds: choice.seconds), now: now, &newEntries)
    }

    private func learn(
        _ key: NeighborKey, _ mac: MACAddress, _ now: UInt64, _ newEntries: inout NewLogEntries
    ) -> LearnOutcome {
        let outcome = neighbors.learn(key, mac, now: now, &newEntries)
        // The neighbor may be known already from another host. It is still news that it answers here again.
        let wasSilent = unreachable.withLock { !$0.isEmpty && $0.removeValue(forKey: key.tag) != nil }
        return wasSilent && outcome == .known ? .news : outcome
    }

    package func markUnreachable(_ address: IPAddress, port: Tag, now: UInt64) {
        let key = NeighborKey(address: address, port: port)
        _ = neighbors.forget(key, now: now)
        let isTaken = unreachable.withLock { unreachable in
            // Without room, the next packet probes the neighbor again. That costs time, but a scan of addresses can't grow the
            // table.
            guard unreachable.count < StateLimits.unreachableEntries || unreachable[key.tag] != nil else {
                return false
            }
            unreachable[key.tag] = now &+ StateLimits.unreachableNanoseconds
            return true
        }
        if !isTaken { bounds.refuse() }
    }

    /// Entries that expire soon. Each is returned once, so that its users can confirm it.
    package func expiring(now: UInt64) -> [Learned] { stations.expiring(now: now) + neighbors.expiring(now: now) }

    /// Removes expired entries. Returns the tags of flows to decide again.
    package func expire(now: UInt64) -> Set<Tag> {
        var tags: Set<Tag> = []
        for step in 0... {
            guard let more = expire(now: now, step: step) else { break }
            tags.formUnion(more)
        }
        return tags
    }

    /// The same in short steps, counted from 0. Returns `nil` after the last step.
    package func expire(now: UInt64, step: Int) -> Set<Tag>? {
        let parts = RowKind.allCases.compactMap { table($0).expire(now: now, step: step) }
        var tags = Set(parts.joined())
        if step > 0 { return parts.isEmpty ? nil : tags }
        ended.expire(now: now)
        unreachable.withLock { unreachable in
            for (neighbor, until) in unreachable where until <= now {
                unreachable[neighbor] = nil
                tags.insert(neighbor)
            }
        }
        return tags
    }
}
