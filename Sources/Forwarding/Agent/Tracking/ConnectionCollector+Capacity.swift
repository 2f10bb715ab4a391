// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Simulation
import Synchronization
import Topology
import Wire

/// Enforces connection quotas, and makes room in a full conntrack table.
///
/// | the table is fuller than | what happens |
/// |---|---|
/// | 3/4 | closed connections go, and the tenant that holds most loses entries by ``Eviction``, down to 11/16 |
/// | 3/4 after that | tenants with an equal share or more open no connections |
/// | 7/8 | no tenant does; the rest is for the host's own connections |
extension ConnectionCollector {
    /// The number of connections that flows may commit between two sweeps. If a tenant has less room than this in its quota, the
    /// node counts each of its new connections.
    private static let burst = 32_768
    /// Delay until the next eviction, per entry in the table. Eviction costs 2.5 microseconds an entry, so it takes at most half
    /// of the time.
    private static let nanosecondsPerEntry: UInt64 = 5000

    func followLimits(_ progress: inout Progress, now: UInt64) {
        let (counted, crowded) = tenantsNearQuotas()
        var refused: (tenants: Set<Tag>, all: Bool)?
        if now >= progress.nextEviction {
            let (count, limit) = tracker.occupancy
            refused = ([], false)
            if count > limit / 4 * 3 {
                refused = makeRoom(count: count, limit: limit, now: now)
                progress.nextEviction = now + UInt64(count) * Self.nanosecondsPerEntry
            }
        }
        if !crowded.isEmpty, now >= progress.nextQuotaEviction {
            progress.nextQuotaEviction = now + 30_000_000_000
            evictStale(of: crowded, now: now)
        }
        var isChanged = false
        state.changeGates { gates in
            let old = gates
            gates.counted = counted
            if let refused { (gates.refused, gates.refusesAll) = refused }
            isChanged = gates != old
        }
        if isChanged { post(.invalidate([TrackingScope.tag])) }
    }

    /// Returns the tenants that are near a connection quota. `counted` tenants have room for fewer than `burst` connections,
    /// so the node must count each new one. `crowded` tenants have at most an eighth of a quota left, so their stale
    /// connections are evicted.
    ///
    /// - Parameter assumingAllEntries: whether each tenant is also charged with all entries of the table.
    func tenantsNearQuotas(assumingAllEntries: Bool = false) -> (counted: Set<Tag>, crowded: Set<Tag>) {
        let tenants = state.tenantsWithQuotas
        if tenants.isEmpty { return ([], []) }
        let unrecorded = assumingAllEntries ? tracker.occupancy.count : 0
        let view = view.withLock { $0 }
        let owners = view.keys.keys.compactMap(view.port).map { view.fabric.owner(of: $0) }
        var (counted, crowded): (Set<Tag>, Set<Tag>) = ([], [])
        for owner in owners.filter({ tenants.contains($0.tenant) }) + tenants.map(ConnectionOwner.init(tenant:)) {
            let (rows, quota) = state.headroom(of: owner, unrecorded: unrecorded)
            if rows < Self.burst { counted.insert(owner.tenant) }
            if rows <= quota / 8 { crowded.insert(owner.tenant) }
        }
        return (counted, crowded)
    }

    private func evictStale(of tenants: Set<Tag>, now: UInt64) {
        withBatch(now) { batch in
            batch.news.formUnion(state.evictStaleRows(of: tenants, now: now))
            visit(.all, &batch) { entry, batch in
                guard entry.label.isClient, !entry.label.isReservation, let port = batch.view.port(entry.zone),
                    tenants.contains(batch.view.owner(of: entry, at: port).tenant),
                    Eviction.isStale(entry.phase, idleNanoseconds: now - min(now, entry.used))
                else { return }
                remove(entry, &batch)
            }
        }
    }

    private struct EvictionClass: Hashable {
        var tenant: Tag
        var rank: Int
        var usedSecond: UInt64
    }

    /// Evicts entries from a crowded conntrack table. Returns the tenants that may open no new connections.
    private func makeRoom(count: Int, limit: Int, now: UInt64) -> (tenants: Set<Tag>, all: Bool) {
        withBatch(now) { batch in
            var census: [Tag: Int] = [:]
            // Group the entries into classes and sort only those, because sorting all entries would take longer than the sweep.
            var candidates: [EvictionClass: [DatapathConnection]] = [:]
            var left = count
            visit(.all, &batch) { entry, batch in
                if entry.isDispensable(now: now) {
                    left -= 1
                    return remove(entry, &batch)
                }
                guard let port = batch.view.port(entry.zone) else { return }
                let tenant = batch.view.owner(of: entry, at: port).tenant
                census[tenant, default: 0] += 1
                if let rank = evictionRank(of: entry, at: port, &batch) {
                    let key = EvictionClass(tenant: tenant, rank: rank, usedSecond: entry.used / 1_000_000_000)
                    candidates[key, default: []].append(entry)
                }
            }
            if let largest = census.max(by: { ($0.value, $0.key.bits) < ($1.value, $1.key.bits) })?.key {
                let classes = candidates.keys.filter { $0.tenant == largest }
                    .sorted { ($0.rank, $0.usedSecond) < ($1.rank, $1.usedSecond) }
                for entry in classes.compactMap({ candidates[$0] }).joined().prefix(max(0, left - limit / 16 * 11)) {
                    remove(entry, &batch)
                    left -= 1
                    census[largest, default: 0] -= 1
                }
                // Report a shortage if the table is nearly full: eviction has fallen behind, so the datapath itself drops new
                // connections.
                if count > limit / 16 * 15 { state.shortages.note(Shortage(.conntrack, of: largest)) }
            }
            guard left > limit / 4 * 3 else { return ([], false) }
            // Divide by one more than the number of tenants, to leave a share for a tenant that has no entries yet.
            let share = limit / 4 * 3 / (census.count + 1)
            return (Set(census.filter { $0.value >= share }.keys), left > limit / 8 * 7)
        }
    }

    private func evictionRank(of found: DatapathConnection, at port: PortIndex, _ batch: inout Batch) -> Int? {
        let entry = found.label.isClient && found.label.isReservation ? followingRows(found, at: port, &batch) : found
        let sent = entry.label.isClient ? entry.tuple : entry.tuple.reversed
        let isStream =
            entry.tuple.ipProtocol == IPProtocol.udp
            && state.liveRecord(of: sent, sentBy: batch.view.fabric.trackingID(of: port))?.value.isStream == true
        return Eviction.rank(entry.phase, isStream: isStream, idleNanoseconds: batch.now - min(batch.now, entry.used))
    }
}
