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
        guard isOwn || forward != nil else { return .otherAddress }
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

    /// The host's part in a new connection that a router sends it, in words.
    ///
    /// - Parameter links: indexes of the links by which the host routes its destination.
    package func follow(_ key: FlowKey, from router: DevicePath, by links: [Int32]) -> (text: String, isDropped: Bool) {
        let destination = key.ipDestination
        let port = key.destinationPort
        let own = Set(state.addresses.values.joined().map(\.address))
        if own.contains(key.ipSource) { return ("the source \(key.ipSource) is an address of the host", true) }
        let verdict = policy.verdict(from: router, to: destination, ipProtocol: key.ipProtocol, port: port)
        if case .refused(let reason) = verdict { return ("refused by the host: \(reason)", true) }
        let forward = network.forward(
            to: destination, isOwn: own.contains(destination), ipProtocol: key.ipProtocol, port: port)
        if own.contains(destination) || forward != nil {
            return (
                forward.map { "published port: forwarded to \($0.target) port \($0.targetPort(of: port))" }
                    ?? "delivered to the host itself, allowed by the reach setting", false
            )
        }
        guard let nic = state.links.first(where: { links.contains($0.index) })?.name else {
            return ("the host has no route to \(destination)", true)
        }
        guard verdict == .allowed || state.exits[destination.family]?.contains(nic) == true else {
            return ("refused by the host: behind \(nic), which has no default route", true)
        }
        if verdict != .allowed,
            closedNetworks(behind: nic, destination.family).contains(where: { $0.contains(destination) })
        {
            return ("refused by the host: a private network behind \(nic)", true)
        }
        return ("leaves via \(nic), with SNAT to that interface's address", false)
    }
}
