// SPDX-License-Identifier: Apache-2.0
import Netlink
import Wire

/// Ports of the host's addresses of one family that are translated to those of a workload.
package struct PortForward: Sendable, Equatable {
    package var ipProtocol: UInt8
    /// `nil`: all addresses of the target's family.
    package var address: IPAddress?
    package var ports: ClosedRange<UInt16>
    /// Ports among these that servers of the host keep, in order.
    package var except: [UInt16] = []
    package var target: IPAddress
    /// The workload's port for the first of ``ports``.
    package var targetPort: UInt16
    /// See ``EgressID``.
    package var mark: UInt32
    /// The interface that leads to the target.
    package var link = ""
    /// The router's address that the host translates to in place of the target, with unchanged ports.
    package var entry: IPAddress?
    /// The clients that go by ``entry``; `nil`: all. Others go straight to the target.
    package var entryClients: [Prefix]?

    package init(
        ipProtocol: UInt8, address: IPAddress?, ports: ClosedRange<UInt16>, target: IPAddress, targetPort: UInt16,
        mark: UInt32
    ) {
        self.ipProtocol = ipProtocol
        self.address = address
        self.ports = ports
        self.target = target
        self.targetPort = targetPort
        self.mark = mark
    }

    package func targetPort(of port: UInt16) -> UInt16 { port &- ports.lowerBound &+ targetPort }

    package func takes(_ destination: IPAddress?, ipProtocol: UInt8, port: UInt16) -> Bool {
        self.ipProtocol == ipProtocol && ports.contains(port) && !except.contains(port)
            && destination?.family == target.family && address ?? destination == destination
    }
}

/// An address and port that a host accepts for a VIP.
package struct VIPFrontend: Sendable, Hashable {
    /// Unspecified: all of the host's own in that family.
    package var address: IPAddress
    package var ipProtocol: UInt8
    package var port: UInt16

    package init(_ address: IPAddress, ipProtocol: UInt8, port: UInt16) {
        (self.address, self.ipProtocol, self.port) = (address, ipProtocol, port)
    }
}

/// Where a host sends the connections of a ``VIPFrontend``.
package struct VIPTarget: Sendable, Equatable {
    package var entry: IPAddress
    package var port: UInt16
    package var link: EgressID
    /// Whether only the host's own clients need the translation.
    package var isAnnounced = false

    package init(_ entry: IPAddress, port: UInt16, link: EgressID) {
        (self.entry, self.port, self.link) = (entry, port, link)
    }
}

extension HostNetwork {
    /// The translation of a new connection, in the order of the rules.
    ///
    /// - Parameter isOwn: whether the host has the address.
    package func forward(to address: IPAddress, isOwn: Bool, ipProtocol: UInt8, port: UInt16) -> PortForward? {
        func vip(at frontend: IPAddress) -> PortForward? {
            guard let target = vips[VIPFrontend(frontend, ipProtocol: ipProtocol, port: port)] else { return nil }
            var forward = PortForward(
                ipProtocol: ipProtocol, address: address, ports: port...port, target: target.entry,
                targetPort: target.port, mark: target.link.mark)
            forward.link = target.link.interface
            return forward
        }
        if let exact = vip(at: address) { return exact }
        guard isOwn else { return nil }
        return forwards.first { $0.takes(address, ipProtocol: ipProtocol, port: port) }
            ?? vip(at: Prefix.all(address.family).address)
    }
}

extension TrackedConnection {
    /// Whether a new connection with the same headers would go elsewhere. A steady sender would keep the old entry for ever.
    package func contradicts(_ network: HostNetwork, hostAddresses: Set<IPAddress>) -> Bool {
        let isOurs = HostMark.isPublished(mark)
        if hasLostSourcePort(network, hostAddresses: hostAddresses) { return true }
        // A TCP connection with the host itself ends by itself.
        guard isOurs || original.ipProtocol != IPProtocol.tcp else { return false }
        let forward = original.destination.flatMap {
            network.forward(
                to: $0, isOwn: isOurs || hostAddresses.contains($0), ipProtocol: original.ipProtocol,
                port: original.destinationPort)
        }
        guard let forward else {
            let isRouted = network.routed.contains { range, link in
                link.mark == mark & HostMark.mask && reply.source == original.destination
                    && original.destination.map(range.contains) == true
            }
            return isOurs && !isRouted
        }
        if let address = original.destination, reply.source == address, mark & HostMark.mask == forward.mark,
            network.vips[VIPFrontend(address, ipProtocol: original.ipProtocol, port: original.destinationPort)]?
                .isAnnounced == true
        {
            return false
        }
        // Connections from before an upgrade go straight to the target, too.
        let (actual, asked) = ((reply.source, reply.sourcePort), original.destinationPort)
        return mark & HostMark.mask != forward.mark
            || actual != (forward.entry, asked) && actual != (forward.target, forward.targetPort(of: asked))
    }

    /// Whether a workload's UDP session leaves from a port that is now published for another workload.
    private func hasLostSourcePort(_ network: HostNetwork, hostAddresses: Set<IPAddress>) -> Bool {
        guard original.ipProtocol == IPProtocol.udp, EgressID.zones.contains(original.zone),
            let address = reply.destination, hostAddresses.contains(address),
            let forward = network.forwards.first(where: {
                $0.takes(address, ipProtocol: IPProtocol.udp, port: reply.destinationPort)
            })
        else { return false }
        return EgressID(interface: forward.link)?.zone != original.zone
            || original.source != forward.target && original.source != forward.entry
    }

    /// Whether a workload has opened the connection from one of some provider addresses.
    func isOutbound(from ranges: [Prefix: EgressID]) -> Bool {
        ranges.contains { range, link in link.zone == original.zone && original.source.map(range.contains) == true }
    }
}
