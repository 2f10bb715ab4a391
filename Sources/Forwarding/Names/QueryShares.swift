// SPDX-License-Identifier: Apache-2.0
import Wire

/// Shares a limited number of places for queries among tenants, and a tenant's places among its ports.
///
/// A tenant or a port gets another place only while it has fewer than are free. So one of them takes at most half, and several
/// busy ones still leave room for a quiet one.
struct QueryShares {
    private let total: Int
    private let perTenant: Int
    private var used = 0
    private var ofTenant: [Tag: Int] = [:]
    private var ofPort: [Tag: Int] = [:]

    init(total: Int, perTenant: Int) { (self.total, self.perTenant) = (total, perTenant) }

    /// Returns false if there is no place for this port.
    mutating func take(tenant: Tag, port: Tag) -> Bool {
        let tenantCount = ofTenant[tenant, default: 0]
        let portCount = ofPort[port, default: 0]
        let free = total - used
        let freeForTenant = min(perTenant - tenantCount, free - tenantCount)
        guard portCount < freeForTenant else { return false }
        used += 1
        ofTenant[tenant] = tenantCount + 1
        ofPort[port] = portCount + 1
        return true
    }

    mutating func release(tenant: Tag, port: Tag) {
        used -= 1
        ofTenant.countDown(tenant)
        ofPort.countDown(port)
    }
}
