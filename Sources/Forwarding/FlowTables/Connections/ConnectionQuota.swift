// SPDX-License-Identifier: Apache-2.0
import Wire

/// The port and tenant that a connection counts against: see ``Fabric/owner(of:serving:)``.
public struct ConnectionOwner: Sendable, Hashable {
    package var port: Tag
    package var tenant: Tag

    package init(port: Tag, tenant: Tag) {
        self.port = port
        self.tenant = tenant
    }

    /// The owner of connections that arrive by another tenant's uplink. No quota for ports applies to them.
    package init(tenant: Tag) { self.init(port: tenant, tenant: tenant) }
}

/// Maximum number of connections for a port and for a tenant; `.max`: not set.
public struct ConnectionBounds: Sendable, Equatable {
    package var perPort: Int
    package var perTenant: Int

    package init(perPort: Int, perTenant: Int) {
        self.perPort = perPort
        self.perTenant = perTenant
    }

    package static let none = ConnectionBounds(perPort: .max, perTenant: .max)
}

/// The connections of a port and of its tenant.
package struct ConnectionUsage: Sendable, Equatable {
    package var ofPort = 0
    package var ofTenant = 0

    package init(ofPort: Int = 0, ofTenant: Int = 0) { (self.ofPort, self.ofTenant) = (ofPort, ofTenant) }
}

/// The limit that a new connection would exceed.
package enum QuotaExcess: Sendable {
    case port, tenant, table
}

/// Counts connections by owner and enforces limits.
///
/// Quotas that an operator has set always apply. The last eighth of the table is reserved for tenants with less than an equal
/// share, and the default quotas apply only there.
struct ConnectionQuota: Sendable {
    /// Place of connections without an owner: those that other hosts reported, or that devices made.
    static let nobody: UInt32 = .max

    private struct Entry {
        var owner: ConnectionOwner
        var count: Int
        var tenant: Int32
    }
    private struct Tenant {
        var tag: Tag
        var count = 0
    }
    private var entries: [Entry] = []
    private var free: [UInt32] = []
    private var index: [ConnectionOwner: UInt32] = [:]
    /// Tenants that have or had connections.
    private var tenants: [Tenant] = []
    private var placeOfTenant: [Tag: Int32] = [:]
    private var activeTenants = 0
    /// Owner of the last connection. Connections come in bursts, so the next one probably has the same.
    private var last: UInt32 = ConnectionQuota.nobody
    let standard: ConnectionBounds
    var bounds: [Tag: ConnectionBounds] = [:]
    /// The rows of each tenant at the last census, including those of other hosts. Empty while the table has room.
    var census: [Tag: Int] = [:]
    /// Number of refused connections by tenant.
    private(set) var refused: [Tag: UInt64] = [:]

    init(_ standard: ConnectionBounds) { self.standard = standard }

    /// Counts a new connection. Returns its place for ``give(back:)``; `nil` if a limit is reached.
    ///
    /// - Parameters:
    ///   - total: number of connections of all owners.
    ///   - limit: maximum of `total`.
    mutating func take(_ owner: ConnectionOwner?, total: Int, limit: Int) -> UInt32? {
        guard let owner else { return total < limit ? ConnectionQuota.nobody : nil }
        if !bounds.isEmpty || total >= limit - limit / 8, excess(of: owner, total: total, limit: limit) != nil {
            refuse(owner)
            return nil
        }
        let place = place(of: owner)
        let tenant = Int(entries[Int(place)].tenant)
        entries[Int(place)].count += 1
        if tenants[tenant].count == 0 { activeTenants += 1 }
        tenants[tenant].count += 1
        return place
    }

    /// - Parameter entries: the owner's connections in the datapath, which count against the same quotas.
    func excess(of owner: ConnectionOwner, total: Int, limit: Int, entries: ConnectionUsage = ConnectionUsage())
        -> QuotaExcess?
    {
        let (bounds, rows) = (bounds[owner.tenant] ?? .none, usage(of: owner))
        if rows.ofTenant + entries.ofTenant >= bounds.perTenant { return .tenant }
        if owner.port != owner.tenant, rows.ofPort + entries.ofPort >= bounds.perPort { return .port }
        guard total >= limit - limit / 8 else { return nil }
        // One more tenant is assumed, which may still come.
        let share = limit / (max(activeTenants, census.count) + 1)
        let isOver =
            total >= limit || max(rows.ofTenant, census[owner.tenant] ?? 0) >= share
            || bounds.perTenant == .max && rows.ofTenant >= standard.perTenant
            || bounds.perPort == .max && owner.port != owner.tenant && rows.ofPort >= standard.perPort
        return isOver ? .table : nil
    }

    func usage(of owner: ConnectionOwner) -> ConnectionUsage {
        ConnectionUsage(
            ofPort: index[owner].map { entries[Int($0)].count } ?? 0,
            ofTenant: placeOfTenant[owner.tenant].map { tenants[Int($0)].count } ?? 0)
    }

    func owner(at place: UInt32) -> ConnectionOwner? { place == Self.nobody ? nil : entries[Int(place)].owner }

    /// Place of an owner, which is created if it doesn't exist.
    private mutating func place(of owner: ConnectionOwner) -> UInt32 {
        if last != ConnectionQuota.nobody, entries[Int(last)].owner == owner, entries[Int(last)].count > 0 {
            return last
        }
        if let known = index[owner] {
            last = known
            return known
        }
        let tenant: Int32
        if let known = placeOfTenant[owner.tenant] {
            tenant = known
        } else {
            tenant = Int32(tenants.count)
            placeOfTenant[owner.tenant] = tenant
            tenants.append(Tenant(tag: owner.tenant))
        }
        let entry = Entry(owner: owner, count: 0, tenant: tenant)
        if let empty = free.popLast() {
            last = empty
            entries[Int(empty)] = entry
        } else {
            last = UInt32(entries.count)
            entries.append(entry)
        }
        index[owner] = last
        return last
    }

    private mutating func forget(_ place: UInt32) {
        index[entries[Int(place)].owner] = nil
        free.append(place)
        if last == place { last = ConnectionQuota.nobody }
    }

    mutating func refuse(_ owner: ConnectionOwner) { refused[owner.tenant, default: 0] &+= 1 }

    mutating func give(back place: UInt32) {
        guard place != ConnectionQuota.nobody else { return }
        let tenant = Int(entries[Int(place)].tenant)
        tenants[tenant].count -= 1
        if tenants[tenant].count == 0 { activeTenants -= 1 }
        entries[Int(place)].count -= 1
        if entries[Int(place)].count == 0 { forget(place) }
    }

    var counts: [Tag: Int] {
        Dictionary(tenants.filter { $0.count > 0 }.map { ($0.tag, $0.count) }, uniquingKeysWith: +)
    }
}
