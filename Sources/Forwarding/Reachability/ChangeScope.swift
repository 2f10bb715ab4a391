// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// The connections of a region that a change may open or close.
struct ChangeScope {
    /// Apart from connections to ``vips``, one end is among these; `nil` if the change may concern any.
    private(set) var ends: Set<TerminalID>?
    /// The VIP objects that changed, or whose pools did.
    private(set) var vips: Set<DevicePath> = []
    /// An estimate of the work for all other VIP objects.
    private(set) var vipProbes = 0

    /// The end of a connection that must be among ``ends``.
    private(set) var side = Side.either
    /// The only services that may fare differently.
    private(set) var services = Service.all

    enum Side { case either, server }

    /// - Parameter searches: before and after the change.
    init(_ keys: [ObjectKey], _ searches: [Search]) {
        let paths = Dictionary(grouping: keys, by: \.kind).mapValues { Set($0.map(\.path)) }
        let (pools, groups) = (paths[Pool.kind] ?? [], paths[SecurityGroup.kind] ?? [])
        vips = paths[VIP.kind] ?? []
        ends = Set(searches[0].partition.changed.map(TerminalID.machines))
        for search in searches {
            let region = search.region
            vips.formUnion(pools.flatMap(region.whole.vips.using).map(\.path))
            let chains = region.chains(leadingTo: paths[Chain.kind] ?? [])
            func isChanged(_ filters: Filters, _ tenant: String) -> Bool {
                [filters.inbound, filters.outbound, filters.egress].contains {
                    $0.map { chains.contains(DevicePath(tenant: tenant, name: $0)) } == true
                }
            }
            for end in search.terminals
            where isChanged(end.port.filters, end.tenant)
                || groups.contains(where: { search.includes(.group($0), end) })
            {
                ends?.insert(end.id)
            }
            let isShared =
                region.fixtures.contains { isChanged($0.filters, $0.path.device.tenant) }
                || region.bridges.contains { isChanged($0.filters, $0.path.tenant) }
                || region.routers.contains { isChanged($0.filters, $0.path.tenant) }
            if isShared || !keys.allSatisfy(search.isLocal) { ends = nil }
        }
        for search in searches {
            let servers = search.region.vips.reduce(0) {
                $0 + max($1.addresses.count, search.region.whole.servers(of: $1).count)
            }
            vipProbes += servers * (ends?.count ?? search.terminals.count)
        }
        narrow(toRulesOf: keys, searches.map(\.region))
    }

    /// A change of only the inbound rules of groups concerns connections to their members, at those rules' ports.
    private mutating func narrow(toRulesOf keys: [ObjectKey], _ regions: [Region]) {
        var rules: Set<SecurityRule> = []
        for key in keys {
            guard key.kind == SecurityGroup.kind, let old = regions[0].whole.securityGroups[key.path],
                let new = regions[1].whole.securityGroups[key.path], old.outward == new.outward
            else { return }
            rules.formUnion(Set(old.inward).symmetricDifference(new.inward))
        }
        side = .server
        // With NAT, a client may ask for another port than the server sees.
        guard regions.allSatisfy({ $0.frontends.isEmpty && $0.routers.allSatisfy(\.translation.rules.isEmpty) }) else {
            return
        }
        var numbers: [Int] = []
        for rule in rules {
            guard let ipProtocol = rule.ipProtocol, !rule.ports.isEmpty else { return }
            numbers += rule.ports.flatMap { [$0.first, $0.last] }.map { Service.number(ipProtocol, port: $0) }
        }
        if let first = numbers.min(), let last = numbers.max() { services = first..<last + 1 }
    }
}

extension Search {
    /// Whether an object concerns only certain ports or VIPs.
    fileprivate func isLocal(_ key: ObjectKey) -> Bool {
        switch key.kind {
        case SecurityGroup.kind, Chain.kind: true
        case Port.kind:
            region.whole[key]?.as(Port.self).map { $0.kind == .bridge && $0.peer == nil && $0.hostRoutes.isEmpty }
                ?? true
        // Other translations may lead to a VIP, or treat its servers differently.
        case VIP.kind, Pool.kind:
            redirections.count == region.listedFrontends.count
                && region.routers.allSatisfy { $0.translation.isEmpty && $0.publications.allSatisfy { $0.pool == nil } }
        default: false
        }
    }
}

extension Region {
    /// Some chains, and all that jump to them.
    fileprivate func chains(leadingTo targets: Set<DevicePath>) -> Set<DevicePath> {
        var (found, count) = (targets, 0)
        while exchange(&count, with: found.count) != found.count {
            for chain in all(\.chains) {
                for case .jump(let name) in chain.rules.map(\.action)
                where found.contains(DevicePath(tenant: chain.path.tenant, name: name)) {
                    found.insert(chain.path)
                }
            }
        }
        return found
    }
}
