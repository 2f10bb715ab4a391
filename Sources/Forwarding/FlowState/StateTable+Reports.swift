// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Synchronization
import Wire

/// Settings of tenants, and reports for tools and metrics.
extension StateTable {
    /// Sets the limits of tenants, and the lifetimes of connections by zone and by tenant.
    package func set(
        connections bounds: [Tag: ConnectionBounds], translations: [Tag: ConnectionBounds],
        lifetimes: [Tag: ConnectionLifetimes]
    ) {
        connections.set(bounds, lifetimes)
        self.translations.set(translations, lifetimes)
    }

    /// Connections that match, at most `limit`, in no order.
    package func connections(
        limit: Int, where isMeant: @Sendable (ConnectionTable.Record) -> Bool
    ) -> [ConnectionTable.Record] {
        let rows = connections.list(limit: limit, where: isMeant)
        return rows
            + listRecords(limit: limit - rows.count, where: isMeant) { row, life in
                guard case .connection(let tuple, let zone) = row else { return nil }
                return ConnectionTable.Record(listing: tuple, zone: zone, life: life)
            }
    }

    /// Translated connections that match, at most `limit`, in no order.
    package func translations(
        limit: Int, where isMeant: @Sendable (TranslationTable.Record) -> Bool
    ) -> [TranslationTable.Record] {
        let rows = translations.list(limit: limit, where: isMeant)
        return rows
            + listRecords(limit: limit - rows.count, where: isMeant) { row, life in
                guard case .translation(let use) = row else { return nil }
                return TranslationTable.Record(listing: use, life: life)
            }
    }

    /// The connections that datapaths track, as if each device on their paths had a row.
    private func listRecords<Row>(
        limit: Int, where isMeant: (Row) -> Bool, _ make: (PathRow, ConnectionLife) -> Row?
    ) -> [Row] {
        let origin = stamps.withLock { $0 }.milliseconds(now: 0)
        var rows: [Row] = []
        entries.visit { record in
            guard !record.value.label.isReservation else { return true }
            // The stamp dates the record's last change of phase.
            let created = (record.stamp.milliseconds - min(origin, record.stamp.milliseconds)) &* 1_000_000
            let life = ConnectionLife(
                record.key.tuple, phase: record.value.phase, used: record.used, created: min(created, record.used))
            rows += record.value.path.rows(after: record.key.tuple).compactMap { make($0, life) }.filter(isMeant)
            return rows.count < limit
        }
        return Array(rows.prefix(limit))
    }

    /// Numbers of connections and of refused ones by tenant. Translated connections are counted apart.
    package var countsByTenant:
        (
            connections: (counts: [Tag: Int], refused: [Tag: UInt64]),
            translations: (counts: [Tag: Int], refused: [Tag: UInt64])
        )
    {
        var (plain, translated) = (
            connections.withRecords { $0.countsByTenant }, translations.withRecords { $0.countsByTenant }
        )
        plain.counts.merge(entryCounts.byTenant(isTranslation: false), uniquingKeysWith: +)
        translated.counts.merge(entryCounts.byTenant(isTranslation: true), uniquingKeysWith: +)
        return (plain, translated)
    }

    /// Learned stations of a bridge, in no order.
    package func stations(of bridge: Tag) -> [(vlan: UInt16, mac: MACAddress, port: Tag)] {
        var list: [(vlan: UInt16, mac: MACAddress, port: Tag)] = []
        stations.forEach { key, port, _ in if key.bridge == bridge { list.append((key.vlan, key.mac, port)) } }
        return list
    }

    package func lifetimes(in zone: Tag) -> ConnectionLifetimes { connections.withRecords { $0.lifetimes(in: zone) } }

    /// Known connections, and those refused because a limit was reached.
    package var connectionCount: (count: Int, refused: UInt64) {
        let entries = entryCounts.totals.connections
        return connections.state.withLock { ($0.table.count + entries, $0.table.records.refused) }
    }

    /// Known translated connections, and those refused because a limit was reached.
    package var translationCount: (count: Int, refused: UInt64) {
        let entries = entryCounts.totals.translations
        return translations.state.withLock { ($0.table.count + entries, $0.table.records.refused) }
    }

    /// Gives a lease to a renamed or parked port, without renewing it.
    package func move(_ row: LeaseRow, now: UInt64, newEntries: inout NewLogEntries) {
        let (key, value) = (
            LeaseKey(address: row.address, bridge: row.bridge), LeaseKey.Value(lease: row.lease, port: row.port)
        )
        if !leases.amend(key, value, now: now, &newEntries) { _ = leases.learn(key, value, now: now, &newEntries) }
    }

    /// When a client last got or renewed its latest lease.
    package func lastRenewal(by client: UInt64, bridge: Tag) -> UInt64? {
        LeaseKey.holder(client, bridge: bridge).flatMap { leases.entry(secondaryKey: $0)?.used }
    }

    /// Whether this host has changed a lease last.
    package func hasWrittenLease(of address: IPAddress, bridge: Tag) -> Bool {
        leases.row(LeaseKey(address: address, bridge: bridge))?.stamp.origin == stamps.withLock { $0.origin }
    }

    /// Leased addresses, in no order. `ends` is on the monotonic clock, nanoseconds.
    package var givenAddresses: [LeaseRow] {
        var list: [LeaseRow] = []
        leases.forEach { key, value, ends in
            if !key.address.isUnspecified { list.append((key.address, key.bridge, value.lease, value.port, ends)) }
        }
        return list
    }

    /// Members of multicast groups. `ends` is on the monotonic clock, nanoseconds.
    package var groupMembers: [(member: GroupMember, ends: UInt64)] {
        var list: [(member: GroupMember, ends: UInt64)] = []
        groups.forEach { key, _, ends in list.append((key.member, ends)) }
        return list
    }

    /// Stations and neighbors refused because a limit was reached.
    package var refused: UInt64 { bounds.refused }
    /// Learned stations and neighbors, unreachable neighbors included.
    package var count: Int { stations.count + neighbors.count + unreachable.withLock { $0.count } }

    /// Reads or changes the ports that this host may translate to.
    package func withPorts<Result: Sendable>(_ body: (inout sending TranslationPorts) -> sending Result) -> Result {
        translations.state.withLock { state in
            var ports = state.table.ports
            state.table.ports = TranslationPorts()
            let result = body(&ports)
            state.table.ports = ports
            return result
        }
    }
}

extension StateTable {
    /// Checksums of shared rows by kind and bucket. They are equal on hosts that know the same.
    package var sums: [RowKind: [UInt64]] {
        Dictionary(uniqueKeysWithValues: RowKind.allCases.map { ($0, table($0).digest.sums) })
    }

    /// Number and checksum of shared rows by the host where they began. The key is that host's number in ``RowStamp``.
    package func origins(_ kind: RowKind) -> [UInt16: (count: Int, sum: UInt64)] { table(kind).digest.origins }
}
