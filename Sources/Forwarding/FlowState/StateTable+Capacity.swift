// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Synchronization
import Wire

/// Quotas, and room in full tables.
extension StateTable {
    package func shortage(for learned: Learned, owner: ConnectionOwner) -> Shortage? {
        switch learned {
        case .connection:
            let entries = entryCounts.usage(of: owner, isTranslation: false)
            let excess = connections.state.withLock {
                $0.table.records.excess(of: owner, total: $0.table.count, entries: entries)
            }
            return excess?.shortage(of: owner, (.portConnections, .tenantConnections, .connections))
        case .translation:
            let entries = entryCounts.usage(of: owner, isTranslation: true)
            let excess = translations.state.withLock {
                $0.table.records.excess(of: owner, total: $0.table.count + $0.table.reserved, entries: entries)
            }
            return excess?.shortage(of: owner, (.portTranslations, .tenantTranslations, .translations))
        case .mac(let mac, let vlan, let bridge, let port):
            return stations.shortage(for: StationKey(mac: mac, vlan: vlan, bridge: bridge), port)
        case .neighbor(let address, let mac, let port):
            return neighbors.shortage(for: NeighborKey(address: address, port: port), mac)
        case .lease(let address, let bridge, let port, let lease):
            return leases.shortage(for: LeaseKey(address: address, bridge: bridge), .init(lease: lease, port: port))
        case .member(let member, let seconds): return groups.shortage(for: GroupKey(member), seconds)
        case .balance(let choice) where choice.seconds > 0:
            return affinities.shortage(
                for: AffinityKey(client: choice.client, pool: choice.pool),
                .init(member: choice.member, seconds: choice.seconds))
        case .balance, .block, .loan, .fragment: return nil
        }
    }

    /// Counts a connection that was refused before it reached a table.
    package func countRefusal(_ shortage: Shortage, of owner: ConnectionOwner) {
        switch shortage.resource {
        case .portTranslations, .tenantTranslations, .translations:
            translations.withRecords { $0.countRefusal(of: owner) }
        default: connections.withRecords { $0.countRefusal(of: owner) }
        }
    }

    /// The tenants for which an operator has set a connection or NAT quota.
    package var tenantsWithQuotas: Set<Tag> {
        connections.withRecords { Set($0.bounds.keys) }.union(translations.withRecords { Array($0.bounds.keys) })
    }

    /// How many more rows the quotas allow a port, and the smallest of these quotas.
    ///
    /// - Parameter unrecorded: entries without a record to allow for. Each stands for at most one translation.
    package func headroom(of owner: ConnectionOwner, unrecorded: Int = 0) -> (rows: Int, quota: Int) {
        func headroom(_ table: some TrackedRows, isTranslation: Bool) -> (Int, Int) {
            let entries = entryCounts.usage(of: owner, isTranslation: isTranslation)
            let (bounds, rows) = table.withRecords { ($0.bounds[owner.tenant] ?? .none, $0.usage(of: owner)) }
            let ofPort = owner.port == owner.tenant ? .max : bounds.perPort
            let assumed = unrecorded * (isTranslation ? 1 : StateLimits.assumedRowsPerEntry)
            return min(
                (ofPort - rows.ofPort - entries.ofPort - assumed, ofPort),
                (bounds.perTenant - rows.ofTenant - entries.ofTenant - assumed, bounds.perTenant))
        }
        func min(_ a: (Int, Int), _ b: (Int, Int)) -> (Int, Int) { a < b ? a : b }
        return min(headroom(connections, isTranslation: false), headroom(translations, isTranslation: true))
    }

    /// Evicts rows from the tables that are nearly full. Returns the tags of flows to decide again.
    ///
    /// - Parameter tenants: the tenant of each device. Rows of other hosts have no owner here.
    package func makeRoom(tenants: () -> [Tag: Tag], now: UInt64) -> Set<Tag> {
        Set(connections.makeRoom(tenants: tenants, now: now) + translations.makeRoom(tenants: tenants, now: now))
    }

    /// Evicts the stale rows of some tenants, because these are at a quota. Returns the tags of flows to decide again.
    package func evictStaleRows(of tenants: Set<Tag>, now: UInt64) -> Set<Tag> {
        Set(connections.evictStale(of: tenants, now: now) + translations.evictStale(of: tenants, now: now))
    }
}

extension QuotaExcess {
    fileprivate func shortage(
        of owner: ConnectionOwner,
        _ resources: (port: Shortage.Resource, tenant: Shortage.Resource, table: Shortage.Resource)
    ) -> Shortage {
        switch self {
        case .port: Shortage(resources.port, of: owner.port)
        case .tenant: Shortage(resources.tenant, of: owner.tenant)
        case .table: Shortage(resources.table, of: owner.tenant)
        }
    }
}

/// A row that may be evicted, unless its place has another stamp by then.
struct EvictionCandidate {
    var place: Int32
    var stamp: RowStamp
    var rank: Int
}

extension TrackedRows {
    /// Eviction begins before the last eighth, where large tenants are refused.
    fileprivate func makeRoom(tenants: () -> [Tag: Tag], now: UInt64) -> [Tag] {
        let limit = withRecords { $0.limit }
        guard occupancy >= limit / 16 * 13 else {
            withRecords { $0.setCensus([:]) }
            return []
        }
        var (census, candidates) = survey(tenants: tenants(), now: now)
        var gone: [Tag] = []
        if let largest = census.max(by: { $0.value < $1.value })?.key {
            let evicted = (candidates[largest] ?? []).sorted { $0.rank < $1.rank }.prefix(
                max(0, occupancy - limit / 4 * 3))
            for candidate in evicted { gone += evict(candidate, now: now) }
            census[largest, default: 0] -= evicted.count
        }
        withRecords { [census] in $0.setCensus(census) }
        return gone
    }

    fileprivate func evictStale(of tenants: Set<Tag>, now: UInt64) -> [Tag] {
        let candidates = survey(tenants: [:], now: now).candidates
        return tenants.flatMap { candidates[$0] ?? [] }.filter { $0.rank == 0 }.flatMap { evict($0, now: now) }
    }

    private func survey(tenants: [Tag: Tag], now: UInt64) -> (
        census: [Tag: Int], candidates: [Tag: [EvictionCandidate]]
    ) {
        var (census, candidates): ([Tag: Int], [Tag: [EvictionCandidate]]) = ([:], [:])
        var next: Int32? = 0
        while let place = next {
            let rows: [(tenant: Tag, candidate: EvictionCandidate?)]
            (rows, next) = withRecords { records in
                var rows: [(tenant: Tag, candidate: EvictionCandidate?)] = []
                let next = records.visitOwned(from: place, looking: StateLimits.endedLookedAt) { place, record, owner in
                    let life = record.life
                    let rank =
                        record.isReserved
                        ? 0
                        : Eviction.rank(
                            life.trackingPhase, isStream: life.used > life.created + 1_000_000_000,
                            idleNanoseconds: now - min(now, life.used))
                    rows.append(
                        (
                            owner?.tenant ?? tenants[record.zone] ?? record.zone,
                            rank.map { EvictionCandidate(place: place, stamp: record.stamp, rank: $0) }
                        ))
                }
                return (rows, next)
            }
            for (tenant, candidate) in rows {
                census[tenant, default: 0] += 1
                if let candidate { candidates[tenant, default: []].append(candidate) }
            }
        }
        return (census, candidates)
    }
}
