// SPDX-License-Identifier: Apache-2.0
import HostStack
import Netlink
import Topology
import Wire

extension HostPlan {
    /// The host's part in a new connection from another computer.
    package func follow(inbound request: ConnectionTuple) -> InboundStep {
        let (destination, port) = (request.destination, request.destinationPort)
        let isOwn = state.addresses.values.joined().contains { $0.address == destination }
        let forward = network.forward(to: destination, isOwn: isOwn, ipProtocol: request.ipProtocol, port: port)
        guard isOwn || forward != nil else { return followRouted(request) ?? .otherAddress }
        let service = IPProtocol.name(of: request.ipProtocol) + (port == 0 ? "" : " port \(port)")
        guard !EgressPolicy.hostOnly.contains(where: { $0.contains(destination) }),
            let forward,
            let pair = network.pairs.first(where: { $0.name == forward.link })
        else {
            let cause = issues.first { $0.cause.hasPrefix("\(service) of") }?.cause
            return .closed(
                reason: cause ?? "\(service) isn't published at \(destination); only the host itself may answer")
        }
        var sent = request
        var text = "\(service) is published at \(destination)"
        if !environment.needsDNAT,
            network.vips[VIPFrontend(destination, ipProtocol: request.ipProtocol, port: port)]?.isAnnounced == true
        {
            return .published(interface: pair.bound, request, text: text + ": routed without NAT")
        }
        if let entry = forward.entry, forward.entryClients?.contains(where: { $0.contains(request.source) }) != false {
            sent.destination = entry
            return .published(interface: pair.bound, sent, text: text + ": DNAT to the host's entry address \(entry)")
        }
        (sent.destination, sent.destinationPort) = (forward.target, forward.targetPort(of: port))
        text += ": DNAT to \(sent.destination) port \(sent.destinationPort)"
        if Transit.isEntry(forward.target) { return .published(interface: pair.bound, sent, text: text) }
        let inside = desired.egresses.first { $0.bound == pair.bound }?.inside
        if inside?.contains(where: { $0.contains(request.source) }) != false
            || localTargets[forward.mark]?.contains(forward.target) != true
        {
            sent.source =
                (pair.addresses.map(\.address) + desired.transit).first { $0.family == request.family } ?? sent.source
            text += ", SNAT to \(sent.source)"
        }
        return .published(interface: pair.bound, sent, text: text)
    }

    /// The host's part in a new connection that a router sends it.
    ///
    /// - Parameters:
    ///   - links: indexes of the links by which the host routes its destination.
    ///   - source: the host's own source address toward that destination.
    package func follow(_ key: FlowKey, from router: DevicePath, by links: [Int32], source: IPAddress? = nil)
        -> OutboundStep
    {
        let (destination, port) = (key.ipDestination, key.destinationPort)
        let own = Set(state.addresses.values.joined().map(\.address))
        if own.contains(key.ipSource) { return .dropped("the source \(key.ipSource) is an address of the host") }
        let egress = desired.egresses.first { $0.router == router }
        let keepsSource = egress?.providerRanges.contains { $0.contains(key.ipSource) } == true
        if keepsSource, providerLink(of: key.ipSource) == nil {
            return .dropped("the source \(key.ipSource) is an address of another host, or of the gateway")
        }
        let verdict = policy.verdict(
            from: router, to: destination, ipProtocol: key.ipProtocol, port: port, isTranslated: !keepsSource)
        if case .refused(let reason) = verdict { return .dropped("refused by the host: \(reason)") }
        if let forward = network.forward(
            to: destination, isOwn: own.contains(destination), ipProtocol: key.ipProtocol, port: port)
        {
            let target = egresses.first { $0.number.mark == forward.mark }?.egress
            let client =
                target.flatMap { nodeAddress(of: $0, destination.family) }
                ?? desired.transit.first { $0.family == destination.family }
            return OutboundStep(
                "published port: forwarded to \(forward.target) port \(forward.targetPort(of: port))",
                source: keepsSource ? key.ipSource : client)
        }
        if providerLink(of: destination) != nil {
            let transit = desired.transit.first { $0.family == destination.family }
            return OutboundStep("a provider address of this host", source: keepsSource ? key.ipSource : transit)
        }
        if own.contains(destination) {
            let how = egress?.isDedicated == true ? "without NAT" : "allowed by the reach setting"
            return OutboundStep("delivered to the host itself, \(how)")
        }
        guard let nic = state.links.first(where: { links.contains($0.index) })?.name else {
            return .dropped("the host has no route to \(destination)")
        }
        guard verdict == .allowed || state.exits[destination.family]?.contains(nic) == true else {
            return .dropped("refused by the host: behind \(nic), which has no default route")
        }
        if verdict != .allowed,
            closedNetworks(behind: nic, destination.family).contains(where: { $0.contains(destination) })
        {
            return .dropped("refused by the host: a private network behind \(nic)")
        }
        if keepsSource || egress?.pods?.settings.routedNetworks.contains(where: { $0.contains(destination) }) == true {
            return OutboundStep("leaves via \(nic), without NAT", source: key.ipSource)
        }
        let link = egresses.first { $0.egress.router == router }?.number.interface
        let sourcePort = network.forwards.lazy.filter { forward in
            forward.link == link
                && forward.address.map { address in state.addresses[nic]?.contains { $0.address == address } == true }
                    ?? true
        }.compactMap { $0.sourcePort(of: key) }.first
        let text = "leaves via \(nic), with SNAT to that interface's address"
        return OutboundStep(text + (sourcePort.map { " and the published port \($0)" } ?? ""), source: source)
    }

    private func followRouted(_ request: ConnectionTuple) -> InboundStep? {
        if let egress = providerLink(of: request.destination)?.egress {
            return .published(interface: egress.bound, request, text: "a provider address: routed without NAT")
        }
        let egress = desired.egresses.first { egress in
            guard let pods = egress.pods else { return false }
            return pods.settings.routedNetworks.contains { $0.contains(request.source) }
                && (pods.podNetworks + pods.settings.serviceNetworks).contains { $0.contains(request.destination) }
        }
        return egress.map { .published(interface: $0.bound, request, text: "a routed network: no NAT") }
    }
}
