// SPDX-License-Identifier: Apache-2.0
import HashTreeCollections
import Wire

/// All ``VIP`` objects, with the indexes that let one be validated and compiled without reading the others.
package struct VIPTable: IndexedTable {
    package private(set) var all = NamedTable<VIP>()
    package private(set) var published = NamedTable<VIP>()
    /// The VIPs with ``VIP/isAnnounced`` or a health port.
    package private(set) var announced = NamedTable<VIP>()
    private var namesByPool = NamedTable<TreeSet<String>>()
    private var counts = TreeDictionary<Claim, Int32>()
    /// By a hash of scope, address, protocol and port; in order.
    private var byFrontend = TreeDictionary<Int, [DevicePath]>()

    /// Something that VIPs share or compete for.
    private enum Claim: Hashable {
        case router(DevicePath)
        /// `nil` counts those of all routers.
        case publishing(DevicePath?)
        case entryPort(UInt16)
    }

    package subscript(_ path: DevicePath) -> VIP? {
        get { all[path] }
        set {
            if let old = all[path] { index(old, -1) }
            if let newValue { index(newValue, 1) }
            all[path] = newValue
            published[path] = newValue?.isPublished == true ? newValue : nil
            announced[path] = newValue.flatMap { $0.isPublished && ($0.isAnnounced || $0.healthPort != nil) ? $0 : nil }
        }
    }

    private mutating func index(_ vip: VIP, _ step: Int32) {
        let publishing: [Claim] = [.publishing(nil), .publishing(vip.routerPath), .entryPort(vip.entryPort)]
        for claim in [.router(vip.routerPath)] + (vip.isPublished ? publishing : []) {
            let count = counts[claim, default: 0] + step
            counts[claim] = count == 0 ? nil : count
        }
        for frontend in Self.frontends(of: vip) {
            var paths = byFrontend.removeValue(forKey: frontend) ?? []
            let place = paths.indices.partitionPoint { paths[$0] < vip.path }
            if step > 0 { paths.insert(vip.path, at: place) } else { paths.remove(at: place) }
            if !paths.isEmpty { byFrontend[frontend] = paths }
        }
        for pool in vip.poolPaths {
            var names = namesByPool[pool] ?? []
            if step > 0 { names.insert(vip.path.name) } else { names.remove(vip.path.name) }
            namesByPool[pool] = names.isEmpty ? nil : names
        }
    }

    private static func frontends(of vip: VIP) -> [Int] {
        func hash(_ address: IPAddress, in scope: DevicePath?) -> Int {
            var hasher = Hasher()
            hasher.combine(scope)
            hasher.combine(address)
            hasher.combine(UInt32(vip.transport.number) << 16 | UInt32(vip.port))
            return hasher.finalize()
        }
        return vip.addresses.flatMap { [hash($0, in: vip.routerPath)] + (vip.isPublished ? [hash($0, in: nil)] : []) }
    }

    package func count(of router: DevicePath) -> Int { isEmpty ? 0 : Int(counts[.router(router)] ?? 0) }

    /// - Parameter router: `nil` for all routers.
    package func publishedCount(of router: DevicePath?) -> Int { isEmpty ? 0 : Int(counts[.publishing(router)] ?? 0) }

    package func count(using pool: DevicePath) -> Int { namesByPool[pool]?.count ?? 0 }

    /// Unordered.
    package func using(_ pool: DevicePath) -> [VIP] {
        (namesByPool[pool] ?? []).compactMap { all[DevicePath(tenant: pool.tenant, name: $0)] }
    }

    /// In order. Reads all VIPs of the tenant.
    package func of(_ router: DevicePath) -> [VIP] {
        count(of: router) == 0
            ? [] : values(of: router.tenant).filter { $0.router == router.name }.sorted { $0.path < $1.path }
    }

    /// The first other VIP that has an address and the port of one in the table, in the same router or on the same host.
    func rival(of vip: VIP) -> VIP? {
        func competes(_ other: VIP) -> Bool {
            other.path != vip.path && vip.conflicts(with: other.frontends)
        }
        let first = Self.frontends(of: vip).compactMap { byFrontend[$0]?.first { all[$0].map(competes) == true } }.min()
        return first.flatMap { all[$0] }
    }

    /// Follows from the name, so that a port is rarely reused while a host still has rules for its former VIP. `nil` at the limit.
    package func freeEntryPort(for path: DevicePath) -> UInt16? {
        guard publishedCount(of: nil) < VIP.maxPublished else { return nil }
        var port = UInt16(truncatingIfNeeded: mix(stableHash("\(path)"), 0x9e37_79b9_7f4a_7c15))
        // Datapaths treat DNS and tunnel ports specially.
        while port < 8192 || counts[.entryPort(port)] != nil { port &+= 8191 }
        return port
    }
}

extension Topology {
    /// Whether a router forwards connections to a pool.
    package func balances(_ router: Router, _ pool: DevicePath) -> Bool {
        router.balances(pool) || vips.using(pool).contains { $0.routerPath == router.path }
    }

    /// Whether a router has NAT or VIPs of any kind.
    package func translates(_ router: Router) -> Bool { !router.translation.isEmpty || vips.count(of: router.path) > 0 }
}
