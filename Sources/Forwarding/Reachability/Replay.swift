// SPDX-License-Identifier: Apache-2.0
import Fabric
import Simulation
import Topology
import Wire

/// A connection as its client opens it.
package struct ConnectionAttempt: Hashable, Sendable {
    /// The client's port; `ROUTER/outside` for a client of a published port.
    package var client: PortPath
    package var source: IPAddress
    package var destination: IPAddress
    package var ipProtocol: UInt8
    /// `nil` for a protocol without ports. ICMP stands for an echo request.
    package var port: UInt16?
    /// The DNS names for which the client has resolved the destination.
    package var names: [String]

    package init(
        from client: PortPath, source: IPAddress, destination: IPAddress, ipProtocol: UInt8, port: UInt16?,
        names: [String] = []
    ) {
        self.client = client
        self.source = source
        self.destination = destination
        self.ipProtocol = ipProtocol
        self.port = [IPProtocol.tcp, IPProtocol.udp, IPProtocol.sctp].contains(ipProtocol) ? port : nil
        self.names = names
    }

    package var summary: String {
        let service = IPProtocol.name(of: ipProtocol) + (port.map { " \($0)" } ?? "")
        return "\(service) from \(source) to \(destination.isUnspecified ? "a host" : "\(destination)")"
    }

    fileprivate var service: Int { Service.number(ipProtocol, port: port ?? 0) }
}

/// Sends single connections through one version of a tenant's network, with every choice of route and pool member.
package final class Replay {
    /// A request that arrived, and whose reply returned.
    package struct Delivery: Hashable {
        /// `nil`: a router replied itself.
        package var server: PortPath?
        /// The client's address and the destination port, as the server sees them.
        package var source: IPAddress?
        package var port: UInt16?
    }

    /// What happens to one connection, over all choices.
    package struct Outcome {
        package var deliveries: Set<Delivery> = []
        /// Whether a rule drops the request or the reply, for any choice.
        package var isDenied = false
        /// These drops, if they were asked for.
        package var denials: [(denial: Denial, isReply: Bool)] = []
        /// The end of a sentence that says where the connection stops.
        package var obstacle = " has no path to the destination"
    }

    private let search: Search
    /// The clients' addresses and ports that lead to each server by a translation.
    private lazy var frontendsByServer: [IPAddress: [Frontend]] = {
        var found: [IPAddress: [Frontend]] = [:]
        for frontend in search.partition.frontends {
            for server in search.region.servers(of: frontend) { found[server, default: []].append(frontend) }
        }
        return found
    }()
    private lazy var owners: [IPAddress: [Terminal]] = Dictionary(
        grouping: search.terminals.flatMap { terminal in terminal.declared.map { ($0, terminal) } }, by: \.0
    ).mapValues { $0.map(\.1) }
    private lazy var gateways = search.terminals.filter { $0.leadsOutside || !$0.spare.isEmpty }

    /// - Parameters:
    ///   - earlier: the version that this one is compared with. Servers that await a lease get the same address in both.
    ///   - addresses: ports of other tenants count as ends only if they have one of these.
    ///   - viewer: the tenant that mustn't learn of others.
    package init(
        _ topology: Topology, earlier: Topology? = nil, tenant: String, addresses: Set<IPAddress>, viewer: String?
    ) {
        let topology = topology.prepared(servers: (earlier ?? topology).serversAwaitingLeases)
        let region = Region(Region.devices(around: topology.devices(of: tenant), in: [topology]), of: topology)
        // A named port is a class of its own, so the model has the real one and not a sample.
        let ends = region.machines.filter { port in
            port.path.device.tenant == tenant || port.addresses.contains { addresses.contains($0.address) }
        }
        search = Search(
            region, Partition([region], parties: ends.map { .port($0.path) }), tenant: viewer,
            budget: Budget(probes: 1_000_000))
    }

    /// Whether it has used up its work, so that later outcomes are empty.
    package var isExhausted: Bool { search.budget.isSpent }

    /// A workload's own address of a family.
    package func address(of port: PortPath, in family: AddressFamily) -> IPAddress? {
        search.prober.terminal(at: port)?.declared.first { $0.family == family }
    }

    package func send(_ attempt: ConnectionAttempt, findsDenials: Bool = false) -> Outcome {
        var outcome = Outcome()
        guard let client = terminal(of: attempt.client), attempt.source.family == attempt.destination.family else {
            return outcome
        }
        for probe in probes(of: attempt, from: client) {
            let result = search.prober.replay(probe, from: client, names: attempt.names, findsDenials: findsDenials)
            for arrival in result.arrivals {
                outcome.deliveries.insert(
                    Delivery(
                        server: search.partition.ports(of: arrival.at).first, source: arrival.request?.source,
                        port: attempt.port == nil ? nil : arrival.request?.destinationPort))
            }
            outcome.isDenied = outcome.isDenied || !result.denied.isEmpty
            outcome.denials += result.denied.compactMap { stop in stop.denial.map { ($0, stop.isOfAnswer) } }
            if let stop = result.denied.first ?? result.stop { outcome.obstacle = search.describe(stop) }
        }
        return outcome
    }

    /// The connections that a server would see like this. The direct ones come first.
    package func attempts(reaching server: PortPath, from source: IPAddress, ipProtocol: UInt8, port: UInt16?)
        -> [ConnectionAttempt]
    {
        let own = search.prober.terminal(at: server)?.declared.filter { $0.family == source.family } ?? []
        var targets = own.map { (address: $0, port: port) }
        for redirection in search.redirections where redirection.to.contains(where: own.contains) {
            targets += redirection.from.ranges.prefix(1).map { (IPAddress(number: $0.lowerBound), port) }
        }
        for frontend in own.flatMap({ frontendsByServer[$0] ?? [] }) where frontend.ipProtocol == ipProtocol {
            let shifted = port.map { $0 &- frontend.portOffset }.flatMap { number in
                frontend.ports.contains { $0.contains(number) } ? number : nil
            }
            targets.append(
                (frontend.address ?? Prefix.all(source.family).address, shifted ?? frontend.ports.first?.first))
        }
        let clients =
            owners[source] ?? gateways.filter { $0.port.path.isOutside || $0.addresses.contains(source.number) }
        var seen: Set<ConnectionAttempt> = []
        return targets.flatMap { target in
            clients.map { client in
                let path = client.port.path
                return ConnectionAttempt(
                    from: path.isOutside ? PortPath(device: path.device, name: "outside") : path, source: source,
                    destination: target.address, ipProtocol: ipProtocol, port: target.port)
            }
        }.filter { attempt in
            seen.insert(attempt).inserted
                && send(attempt).deliveries.contains(
                    Delivery(server: server, source: source, port: attempt.port == nil ? nil : port))
        }
    }

    /// Whether a client's port leads to other networks.
    package func isOutside(_ client: PortPath) -> Bool { terminal(of: client)?.port.leadsOutside == true }

    /// The networks that hold a pool's members now and later, if a connection is balanced to that member; else its address.
    package func networks(ofPoolWith member: IPAddress, behind attempt: ConnectionAttempt) -> Set<Prefix> {
        let whole = search.region.whole
        let pools = frontends(of: attempt).flatMap(\.pools).compactMap { whole.pools[$0] }
        let members = pools.filter { $0.members.contains { $0.address == member } }.flatMap(\.members)
        let networks = members.filter { $0.address.family == member.family }.map { other in
            // A selector finds other workloads tomorrow, and a container's address changes.
            other.selected.flatMap { whole.ports[$0] }?.addresses.first { $0.address == other.address }?.network
                ?? Prefix(other.address)
        }
        return networks.isEmpty ? [Prefix(member)] : Set(networks)
    }

    private func terminal(of client: PortPath) -> Terminal? {
        search.prober.terminal(at: client)
            ?? (client.name == "outside"
                ? search.byID[.edge(PortPath(outsideOf: client.device, on: Region.host))] : nil)
    }

    private func frontends(of attempt: ConnectionAttempt) -> [Frontend] {
        let listening = search.partition.frontends.filter { $0.services.contains(attempt.service) }
        let exact = listening.filter { $0.address == attempt.destination }
        guard exact.isEmpty, terminal(of: attempt.client)?.port.path.isOutside == true else { return exact }
        return listening.filter { $0.isAtAllAddresses && $0.device == attempt.client.device }
    }

    /// A host sends the clients of a published port to an entry address of the router.
    private func probes(of attempt: ConnectionAttempt, from client: Terminal) -> [FirstPacket] {
        let direct = FirstPacket(source: attempt.source, destination: attempt.destination, service: attempt.service)
        if client.sends(to: attempt.destination) { return [direct] }
        return frontends(of: attempt).compactMap { frontend in
            search.entry(of: frontend, Services(attempt.service..<attempt.service + 1), attempt.source.family)
        }.map { address, services in
            FirstPacket(source: attempt.source, destination: address, service: services.ranges[0].lowerBound)
        }
    }
}
