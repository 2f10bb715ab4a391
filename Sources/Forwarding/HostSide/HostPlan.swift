// SPDX-License-Identifier: Apache-2.0
import Fields
import HostStack
import Machines
import Netlink
import Topology
import Wire

/// The `HostNetwork` that fulfils a host's wishes, and the wishes that its surroundings rule out.
package struct HostPlan: Sendable {
    /// A wish that isn't fulfilled.
    package struct Shortfall: Sendable, Equatable {
        /// The bound end of a pair, or the port or router that publishes.
        package var subject: String
        package var cause: String
        package var remedy: String
        /// Whether a request that leads to it fails.
        package var isRefusal = false
    }

    package let wishes: HostWishes
    package let surroundings: HostSurroundings
    package internal(set) var network = HostNetwork()
    package private(set) var policy = ExitPolicy()
    package private(set) var exposure = Exposure.blank
    package internal(set) var shortfalls: [Shortfall] = []
    /// The purpose of each pair in words, by its bound end.
    package internal(set) var purposes: [String: String] = [:]

    private(set) var attachments: [HostWishes.Attachment] = []
    private(set) var ways: [(way: HostWishes.Way, number: WayNumber)] = []
    /// Machines that see their clients' own addresses, by mark.
    private(set) var localTargets: [UInt32: Set<IPAddress>] = [:]

    var state: HostState { surroundings.state }
    private var knownAddresses: [IPAddress] {
        state.addresses.values.joined().map(\.address) + (surroundings.otherHosts ?? []).flatMap(\.addresses)
    }
    private static let linkLocalGateway = IPAddress(high: 0xfe80 << 48, low: 1, family: .ipv6)

    package init(_ wishes: HostWishes, in surroundings: HostSurroundings) {
        self.wishes = wishes
        self.surroundings = surroundings
        for attachment in wishes.attachments { add(attachment) }
        addWays()
        for card in wishes.cards { add(card) }
        var taken: [(ports: PublishedPort, owner: String)] = []
        for entrance in wishes.entrances { add(entrance, &taken) }
        shortfalls += wishes.unreachable.map {
            Shortfall(
                subject: "\($0)", cause: "no network of \($0) can publish its ports",
                remedy: PublishedPort.remedy(in: $0.device))
        }
        let crowding = ways.filter { surroundings.crowdedZones.contains($0.number.zone) }.map(\.way.router)
        shortfalls += crowding.map {
            Shortfall(
                subject: HostInterface.name(outsideOf: $0),
                cause: "machines behind \($0) have too many connections, and get no new ones",
                remedy: "find the machine by conntrack -L, or raise net.netfilter.nf_conntrack_max")
        }
        exposure = Exposure(state, forwards: network.forwards)
        policy = ExitPolicy(wishes, hosts: surroundings.otherHosts.map { [exposure] + $0 }, crowding: crowding)
        if !attachments.isEmpty || !ways.isEmpty { addPacketRules() }
        keepCardsApart()
    }

    private mutating func add(_ attachment: HostWishes.Attachment) {
        let leg = attachment.leg
        let present = state.addresses[leg.interface] ?? []
        let new = attachment.settings.addresses.filter { own in !present.contains { $0.network == own.network } }
        var attachment = attachment
        // The leg's route would take the place of the host's own, perhaps the one to the other nodes.
        let others = state.addresses.merging(network.pairs.map { ($0.name, $0.addresses) }) { $1 }
        for (link, addresses) in others.sorted(by: { $0.key < $1.key }) where link != leg.interface {
            guard let other = addresses.first(where: { other in new.contains { $0.network.overlaps(other.network) } })
            else { continue }
            let cause =
                "the host can't be attached to \(attachment.bridge): it overlaps \(other.network) of the interface \(link)"
            shortfalls.append(
                Shortfall(
                    subject: leg.boundInterface, cause: cause, remedy: "attach a bridge with another subnet",
                    isRefusal: true))
            attachment.settings.addresses = present.filter { $0.address.v6?.isLinkLocal != true }
            if attachment.settings.addresses.isEmpty { return }
            break
        }
        var pair = HostNetwork.Pair(bound: leg.boundInterface, name: leg.interface, mtu: attachment.settings.mtu)
        pair.mac = attachment.settings.mac
        pair.addresses = attachment.settings.addresses
        pair.sysctls = ["ipv6/accept_ra": "0", "ipv4/route_localnet": "1", "ipv4/rp_filter": "1"]
        network.pairs.append(pair)
        purposes[pair.bound] = "the host's attachment to \(attachment.bridge)"
        attachments.append(attachment)
    }

    private mutating func addWays() {
        let kept = wishes.ways.map { state.peer(of: $0.bound).flatMap { WayNumber(interface: $0.name) } }
        var free = WayNumber.all.filter { !kept.contains($0) }[...]
        for (way, kept) in zip(wishes.ways, kept) {
            guard let number = kept ?? free.popFirst() else { continue }
            let families = way.families.filter { $0 == .ipv4 || state.hasIPv6 }
            var pair = HostNetwork.Pair(bound: way.bound, name: number.interface, mtu: wishes.outsideMTU)
            pair.mac = Transit.mac
            // No route leads back to a machine. The loose check of sources passes only on a link with an address.
            pair.addresses = wishes.transit.filter { $0.family == .ipv4 }.map { InterfaceAddress($0, length: 32) }
            pair.sysctls = [
                "ipv4/rp_filter": state.checksSources ? "2" : "0", "ipv4/route_localnet": "1", "ipv4/forwarding": "1",
                "ipv6/accept_ra": "0", "ipv6/addr_gen_mode": "1", "ipv6/disable_ipv6": "0",
            ]
            pair.gateways = [Transit.router(.ipv4)] + (families.contains(.ipv6) ? [Self.linkLocalGateway] : [])
            network.pairs.append(pair)
            network.forwarding.formUnion(families)
            network.rules.frames.chains["way\(number.value)"] = RuleSet.Chain(
                "filter hook ingress device \"\(pair.name)\" priority 0", ["meta pkttype set host"])
            purposes[pair.bound] = "the way out of \(way.router)"
            ways.append((way, number))
            guard !way.families.isEmpty, families.allSatisfy({ state.exits[$0] == nil }) else { continue }
            let cause = "machines behind \(way.router) have no way out, because the host has no default route for them"
            shortfalls.append(Shortfall(subject: way.bound, cause: cause, remedy: "give the host one"))
        }
    }

    private mutating func add(_ entrance: HostWishes.Entrance, _ taken: inout [(ports: PublishedPort, owner: String)]) {
        guard let pair = network.pairs.first(where: { $0.bound == entrance.pair }) else { return }
        let mark = WayNumber(interface: pair.name)?.mark ?? WayNumber.attachedMark
        let own = Set(state.addresses.values.joined().map(\.address))
        // A tenant chooses its machines' addresses. With one of the host's, the port would lead to the host's own services.
        let usable = (entrance.targets + (entrance.machine.flatMap { surroundings.leases[$0] } ?? [])).filter {
            target in
            !own.contains(target) && !target.isLoopback && (target.family == .ipv4 || state.hasIPv6)
        }
        let targets = Transit.families.compactMap { family in usable.first { $0.family == family } }
        if entrance.isLocal { localTargets[mark, default: []].formUnion(targets) }
        let inside = wishes.ways.first { $0.bound == entrance.pair }?.routed ?? []
        // Any other address would lead back out, to a server that then sees the host as its client.
        let routed = targets.filter { target in entrance.machine == nil || inside.contains { $0.contains(target) } }
        let others = taken.filter { $0.owner != entrance.owner }
        for item in entrance.ports {
            func fallShort(_ reason: String, _ remedy: String, isRefusal: Bool = true) {
                let cause = "\(item) of \(entrance.owner) isn't published: \(reason)"
                shortfalls.append(
                    Shortfall(subject: entrance.owner, cause: cause, remedy: remedy, isRefusal: isRefusal))
            }
            if let rival = others.first(where: { $0.ports.overlaps(item) }) {
                fallShort("\(rival.owner) has it", "publish another")
                continue
            }
            taken.append((item, entrance.owner))
            if targets.isEmpty {
                let machine = entrance.machine?.description ?? "the machine"
                fallShort(
                    "\(machine) doesn't exist or has no usable address", "start it, or give it one", isRefusal: false)
            } else if let machine = entrance.machine, routed.isEmpty {
                fallShort("the router has no route to \(machine)", "link it to that bridge", isRefusal: false)
            } else if let address = item.address, !address.isUnspecified {
                if !targets.contains(where: { $0.family == address.family }) {
                    fallShort("the machine has no address of the family of \(address)", "name another")
                } else if !address.isLoopback, !knownAddresses.contains(address) {
                    // It may come later, as a floating one does.
                    fallShort("no host has the address \(address)", "name another", isRefusal: false)
                }
            }
            let tunnels = wishes.tunnelPorts.map { Listener(ipProtocol: IPProtocol.udp, port: $0) }
            let servers = (tunnels + surroundings.listeners).filter { $0.contests(item) }
            if let port = servers.filter({ item.count == 1 || !$0.mayBeClient }).map(\.port).min() {
                fallShort("port \(port) is already in use on the host", "publish another")
            }
            for target in routed where item.address?.family ?? target.family == target.family {
                var forward = PortForward(
                    ipProtocol: item.transport.number,
                    address: item.address?.isUnspecified == true ? nil : item.address,
                    ports: item.port...item.ports.last, target: target, targetPort: item.target, mark: mark)
                forward.except = Set(servers.map(\.port)).sorted()
                network.forwards.append(forward)
                if item.address?.isLoopback != true { network.forwarding.insert(target.family) }
            }
        }
    }
}

extension IPAddress {
    fileprivate var isLoopback: Bool { family == .ipv4 ? byte(at: 0) == 127 : high == 0 && low == 1 }
}
