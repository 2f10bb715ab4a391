// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// A forwarded port belongs to its workload in both directions, whichever side speaks first. No other workload needs that port,
/// so it takes no port block.
extension Simulator {
    /// The external address and port that a DNAT rule forwards to the source of a new connection, if SNAT may use them.
    mutating func forwardedSource(for request: SourceRequest, _ view: UnsafePointer<TranslationView>) -> (
        address: IPAddress, port: UInt16
    )? {
        let tuple = request.tuple
        guard hasPorts, readServer(isSource: true, view) else { return nil }
        for entry in view.pointee.forwarded.entries(of: tuple.source)
        where entry.ipProtocol ?? tuple.ipProtocol == tuple.ipProtocol {
            guard let external = entry.external, readPort(tuple.sourcePort, isSource: true, in: entry.ports),
                let address = (0..<request.count).lazy.map(request.first.advanced).first(where: external.contains)
            else { continue }
            if let peers = entry.peers {
                verdict.mask.includeDestination(prefix: peers.length)
                guard peers.contains(tuple.destination) else { continue }
            }
            let port = tuple.sourcePort &+ entry.offset
            // The default range leaves out well-known ports such as IKE's. A rule's own range is binding.
            if request.ports == .translation || request.ports.contains(port) { return (address, port) }
        }
        return nil
    }

    /// See ``SourceRequest/redirected``.
    mutating func redirectedPorts(for request: SourceRequest, _ view: UnsafePointer<TranslationView>) -> [PortRange] {
        let (addresses, ipProtocol) = (
            request.first...request.first.advanced(by: request.count - 1), request.tuple.ipProtocol
        )
        var ports: [PortRange] = []
        for rule in view.pointee.forwarded.redirections where rule.ipProtocol ?? ipProtocol == ipProtocol {
            if rule.addresses.map({ $0.contains(request.first) || addresses.contains($0.address) }) != false {
                ports.append(rule.ports)
            }
        }
        if view.pointee.frontends.isEmpty { return ports }
        for address in (0..<request.count).lazy.map(request.first.advanced)
        where view.pointee.frontends.holds(address).isMember {
            var next = Int(request.ports.first)
            while next <= request.ports.last {
                let (frontend, range) = view.pointee.frontends.find(address, UInt16(next), ipProtocol)
                if frontend != nil { ports.append(range) }
                next = max(next, Int(range.last)) + 1
            }
        }
        return ports
    }

    /// Whether the packet is a datagram that a host sends to a published port's own workload, and so the reply to that workload's
    /// egress. When the host has forgotten the session, the peer's next datagram arrives at the published port. State for this one
    /// would then collide with it.
    mutating func repliesToPublishedPort(_ view: UnsafePointer<TranslationView>, _ place: FilterContext) -> Bool {
        guard key.ipProtocol == IPProtocol.udp, portRecords[Int(place.inPort)].isOutside,
            !isProviderDestination(key.ipDestination, at: place.inPort)
        else { return false }
        return view.pointee.forwarded.entries(of: key.ipDestination).contains {
            $0.external == nil && $0.ipProtocol == IPProtocol.udp
                && readPort(key.destinationPort, isSource: false, in: $0.ports)
        }
    }
}
