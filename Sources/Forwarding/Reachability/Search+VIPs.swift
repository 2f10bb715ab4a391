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

extension Region {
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

    /// The known addresses that clients use for an address of a published VIP.
    func publicAddresses(of vip: VIP, at address: IPAddress) -> [IPAddress] {
        guard address.isUnspecified else { return [address] }
        return whole.hosts.values.filter { vip.isPublished(on: $0.name) }
            .flatMap { whole.assumptions.hostAddresses[$0.name, default: []].union($0.tunnelAddresses.values) }
            .filter { $0.family == address.family }
    }
}

/// The VIP objects that a search tries.
struct VIPFocus {
    /// These are tried from all clients, whatever the focus on ports.
    var changed: Set<DevicePath> = []
    var triesOthers = true
}

/// Connections to VIP objects. Classes for each VIP and each of its servers would make the work grow with their square. So each
/// frontend is probed by itself from each class of clients, and its ways end at single servers.
extension Search {
    /// - Parameters:
    ///   - wanted: the addresses that lead to the servers; `nil` for all.
    ///   - focused: those that lead to the servers in focus.
    func addVIPWays(
        to found: inout [Way: [OpenServices]], _ question: Question, wanted: Addresses?, focused: Addresses,
        _ vipFocus: VIPFocus, _ isFocused: (TerminalID) -> Bool
    ) {
        let clients = terminals.filter { includes(question.from, $0) }
        let senders = clients.map { Sender(terminal: $0, sources: sources(of: $0, in: question.from)) }
        let focusedSenders = senders.filter { isFocused($0.terminal.id) }
        let named = partition.namedVIPs[question.to]
        var seen: Set<VIPEndpoint> = []
        var localPools: Set<DevicePath> = []
        budget.take(partition.vips.count / 8)
        let ordered =
            partition.vips.filter { vipFocus.changed.contains($0.path) }
            + partition.vips.filter { vipFocus.triesOthers && !vipFocus.changed.contains($0.path) }
        for vip in ordered where question.services.contains(vip.service) && named?.contains(vip.path) != false {
            let isChanged = vipFocus.changed.contains(vip.path)
            let servers = region.whole.servers(of: vip).map(\.address)
            for address in vip.addresses where question.family ?? address.family == address.family && !budget.isSpent {
                var isNamed = named != nil
                if case .network(let network) = question.to {
                    isNamed = region.publicAddresses(of: vip, at: address).contains(where: network.contains)
                }
                func leads(to set: Addresses) -> Bool {
                    isNamed || (servers + [address]).contains { set.contains($0.number) }
                }
                guard wanted.map(leads) ?? true else { continue }
                localPools.formUnion(vip.poolPaths.filter { region.whole.pools[$0]?.locality == .require })
                let tried = isChanged || leads(to: focused) ? senders : focusedSenders
                let frontend = VIPEndpoint(address: address, service: vip.service)
                func counts(_ arrival: ProbeResult.Arrival) -> Bool {
                    named.map { arrival.vip.map($0.contains) == true }
                        ?? (isNamed || ends(arrival, address, in: question.to))
                }
                func add(_ way: Way, _ passage: OpenServices) {
                    guard [way.from, way.to].contains(where: { isChanged ? !isForeign($0) : isFocused($0) }) else {
                        return
                    }
                    var (way, passage) = (way, passage)
                    (way.frontend, passage.services) = (address, frontend.services)
                    found[way, default: []].add(passage)
                }
                if !address.isUnspecified, seen.insert(frontend).inserted {
                    for sender in tried where !sender.isHost { probe(frontend, from: sender, counts, add) }
                }
                guard vip.isPublished, region.whole.vips[vip.path] == vip,
                    let entry = prober.entry(of: vip.path, address.family),
                    let edge = byID[.edge(PortPath(outsideOf: vip.routerPath, on: Region.host))]
                else { continue }
                for sender in tried where sender.terminal.id == edge.id { probe(entry, from: sender, counts, add) }
                guard question.includesWaysThroughHosts, !isForeign(edge.id) else { continue }
                let inbound = inbound(by: edge, to: entry.address, entry.services, where: counts).map {
                    var passage = $0.passage
                    passage.services = frontend.services
                    return (arrival: $0.arrival, passage: passage)
                }
                join(
                    clients, in: question.from, by: address.isUnspecified ? hostSamples(address.family) : [address],
                    to: inbound, add)
            }
        }
        for (tenant, pools) in Dictionary(grouping: localPools.sorted(), by: \.tenant) {
            let name = region.whole.pools[pools[0]]?.ownership.origin ?? "pool \(pools[0])"
            let more = pools.count > 1 ? ", like \(pools.count - 1) other pools" : ""
            prober.notes.insert(
                Gap(tenant: tenant, text: "\(name) serves some clients only on its members' hosts\(more)"))
        }
    }

    private struct Sender {
        var terminal: Terminal
        var sources: [(class: Int, address: IPAddress)]

        var isHost: Bool { terminal.port.kind == .router && terminal.port.path.isOutside }
    }

    private func probe(
        _ frontend: VIPEndpoint, from sender: Sender, _ counts: (ProbeResult.Arrival) -> Bool,
        _ add: (Way, OpenServices) -> Void
    ) {
        let (client, target) = (sender.terminal, frontend.address)
        guard let destination = partition.addressClass(of: target) else { return }
        for (source, address) in sender.sources where address.family == target.family {
            let isDeclared = client.declared.contains(address)
            // An outside client's class may have the VIP's own address as its sample.
            guard
                let address = address != target
                    ? address : isDeclared ? nil : partition.addresses[source].samples.dropFirst().first
            else { continue }
            walk(FirstPacket(source: address, destination: target, service: 0), frontend.services, from: client) {
                arrival, passage in
                guard counts(arrival), !isLost(arrival, target) else { return }
                add(
                    Way(
                        from: client.id, to: arrival.at, source: source, destination: destination,
                        isFromDeclared: isDeclared, isToDeclared: arrival.isDeclared, placement: arrival.placement),
                    passage())
            }
        }
    }

    /// The fate of one client's packet to a Service that it doesn't reach.
    func explain(_ vips: Set<DevicePath>, from client: Terminal) -> String? {
        for frontend in region.vips.filter({ vips.contains($0.path) }).flatMap(\.endpoints) {
            guard let source = client.declared.first(where: { $0.family == frontend.address.family }) else { continue }
            let probe = FirstPacket(source: source, destination: frontend.address, service: frontend.service)
            return "\(probe.tuple) from \(client.port.displayName)" + describe(prober.send(probe, from: client).stop)
        }
        return nil
    }
}
