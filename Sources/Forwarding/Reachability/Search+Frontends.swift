// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// The VIP objects that a search tries.
struct VIPFocus {
    /// These are tried from all clients, whatever the focus on ports.
    var changed: Set<DevicePath> = []
    var triesOthers = true
}

/// Connections to frontends. Classes for each VIP object and each of its servers would make the work grow with their square. So
/// each frontend is probed by itself from each class of clients, and the ways of VIP objects end at single servers.
extension Search {
    /// - Parameters:
    ///   - wanted: the addresses that lead to the servers; `nil` for all.
    ///   - focused: those that lead to the servers in focus.
    func addFrontendWays(
        to found: inout [Way: [OpenServices]], _ question: Question, wanted: Addresses?, focused: Addresses,
        _ vipFocus: VIPFocus, _ isFocused: (TerminalID) -> Bool
    ) {
        let clients = terminals.filter { includes(question.from, $0) }
        let senders = clients.map { Sender(terminal: $0, sources: sources(of: $0, in: question.from)) }
        let focusedSenders = senders.filter { isFocused($0.terminal.id) }
        let named = partition.namedVIPs[question.to]
        var seen: [IPAddress: Services] = [:]
        var localPools: Set<DevicePath> = []
        budget.take(partition.frontends.count / 8)
        let first = partition.frontends.filter { $0.vip.map(vipFocus.changed.contains) ?? true }
        let others = partition.frontends.filter {
            vipFocus.triesOthers && $0.vip.map(vipFocus.changed.contains) == false
        }
        for frontend in first + others where named.map({ frontend.vip.map($0.contains) == true }) ?? true {
            let services = frontend.services.intersection(Services(question.services))
            let isChanged = frontend.vip.map(vipFocus.changed.contains) == true
            let servers = services.isEmpty ? [] : region.servers(of: frontend)
            for family in frontend.address.map({ [$0.family] }) ?? Transit.families
            where question.family ?? family == family && !services.isEmpty && !budget.isSpent {
                let address = frontend.address ?? Prefix.all(family).address
                var isNamed = named != nil
                if case .network(let network) = question.to {
                    isNamed = region.publicAddresses(of: frontend, in: family).contains(where: network.contains)
                }
                func leads(to set: Addresses) -> Bool {
                    isNamed || (servers + [address]).contains { set.contains($0.number) }
                }
                guard wanted.map(leads) ?? true else { continue }
                localPools.formUnion(frontend.pools.filter { region.whole.pools[$0]?.locality == .require })
                let tried = isChanged || leads(to: focused) ? senders : focusedSenders
                func counts(_ arrival: ProbeResult.Arrival) -> Bool {
                    named.map { arrival.vip.map($0.contains) == true }
                        ?? (isNamed || ends(arrival, address, in: question.to, isTranslated: true))
                }
                func add(_ way: Way, _ passage: OpenServices) {
                    guard [way.from, way.to].contains(where: { isChanged ? !isForeign($0) : isFocused($0) }) else {
                        return
                    }
                    var (way, passage) = (way, passage)
                    if frontend.isInRouter || frontend.vip != nil { way.frontend = address }
                    if frontend.vip != nil { passage.services = services }
                    found[way, default: []].add(passage)
                }
                if frontend.isInRouter {
                    let unseen = services.subtracting(seen[address] ?? Services())
                    seen[address, default: Services()].formUnion(services)
                    for sender in tried where sender.terminal.sends(to: address) {
                        probe(address, unseen, from: sender, counts, add)
                    }
                }
                guard let (entry, entryServices) = entry(of: frontend, services, family),
                    let edge = byID[.edge(PortPath(outsideOf: frontend.device, on: Region.host))]
                else { continue }
                for sender in tried where sender.terminal.id == edge.id {
                    probe(entry, entryServices, from: sender, counts, add)
                }
                guard question.includesWaysThroughHosts, !isForeign(edge.id), !clients.isEmpty else { continue }
                var inbound = inbound(by: edge, to: entry, entryServices, where: counts)
                for place in inbound.indices where frontend.vip != nil { inbound[place].passage.services = services }
                let hosts = address.isUnspecified ? hostSamples(family) : [address]
                join(clients, in: question.from, by: hosts, to: inbound, add)
            }
        }
        noteLocality(of: localPools)
    }

    /// Where the model's host sends a frontend's clients. `nil` if this version of the region doesn't publish it.
    func entry(of frontend: Frontend, _ services: Services, _ family: AddressFamily) -> (IPAddress, Services)? {
        guard frontend.hosts != nil, published.contains(frontend) else { return nil }
        if let vip = frontend.vip { return prober.entry(of: vip, family).map { ($0.address, $0.services) } }
        return frontend.entries.first { $0.family == family }.map { ($0, services) }
    }

    private func noteLocality(of localPools: Set<DevicePath>) {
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
    }

    private func probe(
        _ target: IPAddress, _ services: Services, from sender: Sender, _ counts: (ProbeResult.Arrival) -> Bool,
        _ add: (Way, OpenServices) -> Void
    ) {
        let client = sender.terminal
        guard let destination = partition.addressClass(of: target) else { return }
        for (source, address) in sender.sources where address.family == target.family {
            let isDeclared = client.declared.contains(address)
            // An outside client's class may have the VIP's own address as its sample.
            guard
                let address = address != target
                    ? address : isDeclared ? nil : partition.addresses[source].samples.dropFirst().first
            else { continue }
            walk(FirstPacket(source: address, destination: target, service: 0), services, from: client) {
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
