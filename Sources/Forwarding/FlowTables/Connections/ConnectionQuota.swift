// SPDX-License-Identifier: Apache-2.0
import Wire

/// Port and tenant that a connection is counted to: the port where its first packet arrived, and that port's tenant.
public struct ConnectionOwner: Sendable, Hashable {
    package var port: Tag
    package var tenant: Tag

    package init(port: Tag, tenant: Tag) {
        self.port = port
        self.tenant = tenant
    }
}

/// Maximum number of connections for a port and for a tenant.
public struct ConnectionBounds: Sendable, Equatable {
    package var perPort: Int
    package var perTenant: Int

    package init(perPort: Int, perTenant: Int) {
        self.perPort = perPort
        self.perTenant = perTenant
    }
}

/// Counts connections by owner and enforces limits. One machine's flood can't use up its tenant's share, and one tenant can't use
/// up the table.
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
    /// Limits of tenants without limits of their own.
    var standard: ConnectionBounds
    var bounds: [Tag: ConnectionBounds] = [:]
    /// Number of refused connections by tenant.
    private(set) var refused: [Tag: UInt64] = [:]

    init(_ standard: ConnectionBounds) { self.standard = standard }

    /// Counts a new connection. Returns its place for ``give(back:)``; `nil` if a limit is reached.
    ///
    /// - Parameters:
    ///   - total: number of connections of all owners.
    ///   - limit: maximum of `total`.
    mutating func take(_ owner: ConnectionOwner?, total: Int, limit: Int) -> UInt32? {
        guard total < limit else { return refuse(owner) }
        guard let owner else { return ConnectionQuota.nobody }
        let place = place(of: owner)
        let tenant = Int(entries[Int(place)].tenant)
        let bounds = bounds.isEmpty ? standard : bounds[owner.tenant] ?? standard
        // The last eighth of the table is for tenants with less than an equal share. One more tenant is assumed, which may still
        // come.
        let isScarce = total >= limit - limit / 8
        guard tenants[tenant].count < bounds.perTenant, entries[Int(place)].count < bounds.perPort,
            !isScarce || tenants[tenant].count < limit / (activeTenants + 1)
        else {
            if entries[Int(place)].count == 0 { forget(place) }
            return refuse(owner)
        }
        entries[Int(place)].count += 1
        if tenants[tenant].count == 0 { activeTenants += 1 }
        tenants[tenant].count += 1
        return place
    }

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

    private mutating func refuse(_ owner: ConnectionOwner?) -> UInt32? {
        if let owner { refused[owner.tenant, default: 0] &+= 1 }
        return nil
    }

    mutating func give(back place: UInt32) {
        guard place != ConnectionQuota.nobody else { return }
        let tenant = Int(entries[Int(place)].tenant)
        tenants[tenant].count -= 1
        if tenants[tenant].count == 0 { activeTenants -= 1 }
        entries[Int(place)].count -= 1
        if entries[Int(place)].count == 0 { forget(place) }
    }

    /// Whether a port or its tenant has used half of its limit.
    func isCrowded(_ owner: ConnectionOwner) -> Bool {
        let bounds = bounds[owner.tenant] ?? standard
        let ofPort = index[owner].map { entries[Int($0)].count } ?? 0
        let ofTenant = placeOfTenant[owner.tenant].map { tenants[Int($0)].count } ?? 0
        return ofPort >= bounds.perPort / 2 || ofTenant >= bounds.perTenant / 2
    }

    var counts: [Tag: Int] {
        Dictionary(tenants.filter { $0.count > 0 }.map { ($0.tag, $0.count) }, uniquingKeysWith: +)
    }
}
