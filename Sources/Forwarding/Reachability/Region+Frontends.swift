// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// One address and port of a VIP object.
struct VIPEndpoint: Hashable {
    var address: IPAddress
    var service: Int

    var services: Services { Services(service..<service + 1) }
}

extension VIP {
    var service: Int { Service.number(transport.number, port: port) }
    var entryService: Int { Service.number(transport.number, port: entryPort) }
    /// Without the hosts' own addresses.
    var endpoints: [VIPEndpoint] {
        addresses.filter { !$0.isUnspecified }.map { VIPEndpoint(address: $0, service: service) }
    }
}

extension Frontend {
    var services: Services {
        let first = Service.number(ipProtocol)
        return Services(portSet.ranges.map { first + $0.lowerBound..<first + $0.upperBound })
    }
}

extension Router {
    /// The router with all its ports published on every host, and its provider addresses at the model's only host.
    var publishingEverywhere: Router {
        var router = self
        for place in publications.indices { router.publications[place].hosts = [] }
        for place in providerRanges.indices { router.providerRanges[place].host = Region.host }
        return router
    }
}

extension Region {
    /// The frontends of the routers' own lists and of containers, without ports that only the host itself can reach. Published
    /// ones have the entry addresses of the model's only host.
    func findListedFrontends() -> [Frontend] {
        var found = routers.flatMap(\.vipFrontends)
        let outside = routers.filter { $0.outside == .hosts }
        if outside.isEmpty { return found }
        var single = whole
        single.hosts = [Self.host: Host(name: Self.host)]
        let containers = machines.filter { !$0.published.isEmpty }.sorted { $0.path < $1.path }
        for router in outside {
            for var frontend in single.publishedFrontends(
                of: router.publishingEverywhere, on: Self.host, containers: containers)
            where frontend.isAtAllAddresses || frontend.address.map({ Addresses.routed.contains($0.number) }) == true {
                if case .publication(let number) = frontend.source {
                    frontend.hosts = router.publications[number - 1].hosts
                }
                found.append(frontend)
            }
        }
        return found
    }

    func servers(of frontend: Frontend) -> [IPAddress] {
        frontend.workload.flatMap { whole.ports[$0] }?.serverAddresses { _ in [] }
            ?? frontend.pools.flatMap { whole.pools[$0]?.members.map(\.address) ?? [] }
    }

    /// The known addresses that clients use for a frontend.
    func publicAddresses(of frontend: Frontend, in family: AddressFamily) -> [IPAddress] {
        if let address = frontend.address, !address.isUnspecified { return [address] }
        return hostAddresses(in: family, where: frontend.isPublished)
    }

    func hostAddresses(in family: AddressFamily, where isMeant: (String) -> Bool) -> [IPAddress] {
        whole.hosts.values.filter { isMeant($0.name) }
            .flatMap { whole.assumptions.hostAddresses[$0.name, default: []].union($0.tunnelAddresses.values) }
            .filter { $0.family == family }
    }

    /// The servers of VIP objects whose direct connections may fare differently from their neighbors', by port: the router tracks
    /// these connections, which exempts the replies from its SNAT.
    func trackedServers(of router: Router) -> [Int: [IPAddress]] {
        if router.translation.rules.isEmpty, router.translation.floating.isEmpty { return [:] }
        var found: [Int: [IPAddress]] = [:]
        for vip in vips where vip.routerPath == router.path {
            for member in whole.servers(of: vip) {
                found[Service.number(vip.transport.number, port: member.port ?? vip.port), default: []].append(
                    member.address)
            }
        }
        return found
    }

    /// The part of ``statedAddresses`` that VIP objects add. Addresses with the same ports share a class.
    var vipAddresses: [Addresses] {
        let (frontends, inside) = (vips.flatMap(\.endpoints), Addresses(networks: networks))
        var lists: [[IPAddress]] = Dictionary(grouping: frontends, by: \.service).values.map { $0.map(\.address) }
        lists += frontends.filter { inside.contains($0.address.number) }.map { [$0.address] }
        lists += routers.flatMap { trackedServers(of: $0).values }
        return lists.map { Addresses(addresses: $0.sorted()) } + Set(vips.map(\.clients)).map(Addresses.init(networks:))
    }
}
