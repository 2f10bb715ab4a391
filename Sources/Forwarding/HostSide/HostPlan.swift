// SPDX-License-Identifier: Apache-2.0
import Fields
import HostStack
import Machines
import Netlink
import Topology
import Wire

/// The `HostNetwork` for a host's desired state, and the parts of that state that the host can't provide.
package struct HostPlan: Sendable {
    /// A part of the desired state that can't be provided.
    package struct Issue: Sendable, Equatable {
        /// The bound end of a pair, or the port or router that publishes.
        package var subject: String
        package var cause: String
        package var remedy: String
        /// Whether a request that leads to it fails.
        package var isRefusal = false
    }

    package let desired: DesiredHostState
    package let environment: HostEnvironment
    package internal(set) var network = HostNetwork()
    package internal(set) var probes: [HostProbe] = []
    package private(set) var policy = EgressPolicy()
    package private(set) var exposure = Exposure.blank
    package internal(set) var issues: [Issue] = []
    /// The addresses of VIPs with `announce` that the rules accept, and that no host has.
    package internal(set) var announceable: Set<IPAddress> = []
    /// The provider addresses that the host answers ARP and NDP for.
    package internal(set) var proxies: [ProviderProxy] = []
    /// The purpose of each pair in words, by its bound end.
    package internal(set) var descriptions: [String: String] = [:]

    private(set) var attachments: [DesiredHostState.Attachment] = []
    private(set) var egresses: [(egress: DesiredHostState.Egress, number: EgressID)] = []
    /// Workloads that see their clients' own addresses, by mark.
    private(set) var localTargets: [UInt32: Set<IPAddress>] = [:]
    /// The host's servers that keep a published port at their own address.
    private(set) var sparedListeners: Set<Listener> = []
    var vips = PublishedVIPs()

    var state: HostState { environment.state }
    var knownAddresses: [IPAddress] {
        state.addresses.values.joined().map(\.address) + (environment.otherHosts ?? []).flatMap(\.addresses)
    }
    private static let linkLocalGateway = IPAddress(high: 0xfe80 << 48, low: 1, family: .ipv6)

    /// - Parameter previous: saves work, and doesn't affect the result.
    package init(_ desired: DesiredHostState, in environment: HostEnvironment, after previous: HostPlan? = nil) {
        self.desired = desired
        self.environment = environment
        for attachment in desired.attachments { add(attachment) }
        addEgresses()
        addProviderRanges()
        for nic in desired.nics { add(nic) }
        var taken: [(ports: PublishedPort, owner: String)] = []
        for published in desired.publishedTargets { add(published, &taken) }
        if !desired.vips.isEmpty { addVIPs(after: previous) }
        issues += desired.unreachable.map {
            Issue(
                subject: "\($0)", cause: "no network of \($0) can publish its ports",
                remedy: PublishedPort.remedy(in: $0.device))
        }
        let crowding = egresses.filter { environment.crowdedZones.contains($0.number.zone) }.map(\.egress.router)
        issues += crowding.map {
            Issue(
                subject: HostInterface.name(outsideOf: $0),
                cause: "workloads behind \($0) have too many connections, so new ones are refused",
                remedy: "find the workload with conntrack -L, or raise net.netfilter.nf_conntrack_max")
        }
        exposure = Exposure(state, forwards: network.forwards)
        var own = exposure
        if let address = environment.peerAddress { own.addresses.insert(address) }
        policy = EgressPolicy(
            desired, hosts: environment.otherHosts.map { [own] + $0 }, crowding: crowding,
            own: state.addresses.values.joined().map(\.address), gateways: state.gateways)
        if egresses.contains(where: \.egress.isDedicated) {
            network.minimums = Self.nodeMinimums(cpus: environment.cpus)
        }
        if !attachments.isEmpty || !egresses.isEmpty { addPacketRules() }
        addIsolation()
        addRoutingRules()
        addProbes()
    }

    /// Whether the host has an address in a bridge.
    package func isAttached(to bridge: DevicePath) -> Bool { attachments.contains { $0.bridge == bridge } }

    private mutating func add(_ attachment: DesiredHostState.Attachment) {
        let leg = attachment.leg
        let present = state.addresses[leg.interface] ?? []
        let new = attachment.settings.addresses.filter { own in !present.contains { $0.network == own.network } }
        var attachment = attachment
        if let (conflict, link) = conflict(with: new.map(\.network), on: leg.interface) {
            let cause = "the host can't be attached to \(attachment.bridge): it overlaps \(conflict)"
            var remedy = "attach a bridge with another subnet"
            if podNetwork(of: attachment) != nil {
                let leftover = link.map {
                    "if a previous CNI plugin has left \($0), remove that plugin and reboot the node; otherwise "
                }
                remedy = (leftover ?? "") + "use another pod network"
            }
            issues.append(Issue(subject: leg.boundInterface, cause: cause, remedy: remedy, isRefusal: true))
            attachment.settings.addresses = present.filter { $0.address.v6?.isLinkLocal != true }
            if attachment.settings.addresses.isEmpty { return }
        }
        var pair = HostNetwork.Pair(bound: leg.boundInterface, name: leg.interface, mtu: attachment.settings.mtu)
        pair.mac = attachment.settings.mac
        pair.addresses = attachment.settings.addresses
        pair.routes = routes(of: attachment)
        pair.sysctls = ["ipv6/accept_ra": "0", "ipv4/route_localnet": "1", "ipv4/rp_filter": "1"]
        network.pairs.append(pair)
        descriptions[pair.bound] = "the host's attachment to \(attachment.bridge)"
        attachments.append(attachment)
    }

    /// What an attachment's new subnets would cut the host off from: a network of another interface, or another node.
    private func conflict(with subnets: [Prefix], on interface: String) -> (description: String, link: String?)? {
        let others = state.addresses.merging(network.pairs.map { ($0.name, $0.addresses) }) { $1 }
        for (link, addresses) in others.sorted(by: { $0.key < $1.key }) where link != interface {
            if let other = addresses.first(where: { subnets.contains(where: $0.network.overlaps) }) {
                return ("\(other.network) of the interface \(link)", link)
            }
        }
        return subnets.lazy.compactMap(node(in:)).first.map { ($0, nil) }
    }

    private mutating func addEgresses() {
        let kept = desired.egresses.map { state.peer(of: $0.bound).flatMap { EgressID(interface: $0.name) } }
        var free = EgressID.all.filter { !kept.contains($0) }[...]
        var withoutExit: [DesiredHostState.Egress] = []
        for (egress, kept) in zip(desired.egresses, kept) {
            guard let number = kept ?? free.popFirst() else { continue }
            let families = egress.families.filter { $0 == .ipv4 || state.hasIPv6 }
            var pair = HostNetwork.Pair(bound: egress.bound, name: number.interface, mtu: desired.outsideMTU)
            (pair.mac, pair.gatewayMAC) = (state.hasOwnedTables ? Transit.hostMAC : Transit.mac, Transit.mac)
            // No route leads back to a workload. The loose check of sources passes only on a link with an address.
            pair.addresses = desired.transit.filter { $0.family == .ipv4 }.map { InterfaceAddress($0, length: 32) }
            pair.sysctls = [
                "ipv4/rp_filter": state.checksSources ? "2" : "0", "ipv4/route_localnet": "1", "ipv4/forwarding": "1",
                "ipv6/accept_ra": "0", "ipv6/addr_gen_mode": "1", "ipv6/disable_ipv6": "0",
            ]
            pair.gateways = [Transit.router(.ipv4)] + (families.contains(.ipv6) ? [Self.linkLocalGateway] : [])
            network.pairs.append(pair)
            network.forwarding.formUnion(families)
            if !state.hasOwnedTables {
                // Without the `FlushGuard`, the link has another MAC than routers send to, so a flush closes it.
                network.rules.frames.chains["way\(number.value)"] = RuleSet.Chain(
                    "filter hook ingress device \"\(pair.name)\" priority 0", ["meta pkttype set host"])
            }
            descriptions[pair.bound] = "the egress link of \(egress.router)"
            egresses.append((egress, number))
            guard !egress.families.isEmpty, families.allSatisfy({ state.exits[$0] == nil }) else { continue }
            withoutExit.append(egress)
        }
        guard let first = withoutExit.first else { return }
        let routers = "\(first.router)" + (withoutExit.count > 1 ? " and \(withoutExit.count - 1) more routers" : "")
        let cause = "workloads behind \(routers) have no egress, because the host has no default route for them"
        issues.append(Issue(subject: first.bound, cause: cause, remedy: "add a default route"))
    }

    private mutating func add(
        _ published: DesiredHostState.PublishedTarget, _ taken: inout [(ports: PublishedPort, owner: String)]
    ) {
        guard let pair = network.pairs.first(where: { $0.bound == published.pair }) else { return }
        let mark = EgressID(interface: pair.name)?.mark ?? HostMark.base
        let own = Set(state.addresses.values.joined().map(\.address))
        // A tenant chooses its workloads' addresses. With one of the host's, the port would lead to the host's own services.
        let usable = (published.targets + (published.workload.flatMap { environment.leases[$0] } ?? [])).filter {
            target in
            !own.contains(target) && !target.isLoopback && (target.family == .ipv4 || state.hasIPv6)
        }
        let targets = Transit.families.compactMap { family in usable.first { $0.family == family } }
        if published.isLocal { localTargets[mark, default: []].formUnion(targets) }
        let egress = desired.egresses.first { $0.bound == published.pair }
        let inside = egress?.routed ?? []
        // Any other address would lead back out, to a server that then sees the host as its client.
        let routed = targets.filter { target in published.workload == nil || inside.contains { $0.contains(target) } }
        let others = taken.filter { $0.owner != published.owner }
        for item in published.ports {
            func report(_ reason: String, _ remedy: String, isRefusal: Bool = true) {
                let cause = "\(item) of \(published.owner) isn't published: \(reason)"
                issues.append(
                    Issue(subject: published.owner, cause: cause, remedy: remedy, isRefusal: isRefusal))
            }
            if let rival = others.first(where: { $0.ports.overlaps(item) }) {
                report("\(rival.owner) already publishes it", "publish another port")
                continue
            }
            taken.append((item, published.owner))
            if targets.isEmpty {
                let workload = published.workload?.description ?? "the workload"
                report(
                    "\(workload) doesn't exist or has no usable address", "start it, or give it an address",
                    isRefusal: false)
            } else if let workload = published.workload, routed.isEmpty {
                report("the router has no route to \(workload)", "link it to that bridge", isRefusal: false)
            } else if let address = item.address, !address.isUnspecified {
                if !targets.contains(where: { $0.family == address.family }) {
                    report("the workload has no address in the same family as \(address)", "use another address")
                } else if !address.isLoopback, !knownAddresses.contains(address) {
                    // It may come later, as a floating one does.
                    report("no host has the address \(address)", "use another address", isRefusal: false)
                }
            }
            let tunnels = desired.tunnelPorts.map { Listener(ipProtocol: IPProtocol.udp, port: $0) }
            let rivals = (tunnels + environment.listeners).filter { $0.contests(item) }
            // Such as systemd-resolved at 127.0.0.53. Only that address is left out.
            let spared = rivals.filter { $0.isAtPrivateLoopback && item.address?.isUnspecified != false }
            sparedListeners.formUnion(spared)
            let servers = rivals.filter { !spared.contains($0) }
            if let port = servers.filter({ item.count == 1 || !$0.mayBeClient }).map(\.port).min() {
                report("port \(port) is already in use on the host", "publish another port")
            }
            for target in routed where item.address?.family ?? target.family == target.family {
                var forward = PortForward(
                    ipProtocol: item.transport.number,
                    address: item.address?.isUnspecified == true ? nil : item.address,
                    ports: item.port...item.ports.last, target: target, targetPort: item.target, mark: mark)
                forward.link = pair.name
                if let frontend = egress?.frontends.first(where: { $0.has(item) && $0.owner == published.owner }) {
                    forward.entry = frontend.entries.first { $0.family == target.family }
                    // A container's replies come to this host without any state, unless the router has another route to the client.
                    if frontend.isMasqueraded {
                        forward.entryClients = egress?.inside.filter { $0.family == target.family }
                    }
                }
                forward.except = Set(servers.map(\.port)).sorted()
                network.forwards.append(forward)
                if item.address?.isLoopback != true { network.forwarding.insert(target.family) }
            }
        }
    }
}

extension Listener {
    fileprivate var isAtPrivateLoopback: Bool {
        address.map { $0.family == .ipv4 && $0.isLoopback && $0.v4?.bits != 0x7f00_0001 } ?? false
    }
}

extension IPAddress {
    fileprivate var isLoopback: Bool { family == .ipv4 ? byte(at: 0) == 127 : high == 0 && low == 1 }
}
