// SPDX-License-Identifier: Apache-2.0
import Agent
import Datapath
import Simulation
import Topology
import Wire

/// The actions of a flow as text for users.
func describe(_ actions: [Action], port: (PortNumber) -> String) -> String {
    if actions.isEmpty { return "drop" }
    return actions.map { action in
        switch action {
        case .output(let number): port(number)
        case .userspace(ActionCookies.tooLong): "reply: packet too big"
        case .userspace(ActionCookies.probe): "tunnel probe"
        case .userspace(ActionCookies.blockSample): "check SNAT ports"
        case .userspace(let cookie): "up(\(cookie))"
        case .setTunnel(let header):
            "tunnel(key=\(hexKey(header.id)), to=\(header.destination)"
                + (header.priority == 0 ? ")" : ", queue=\(header.priority & 0xffff))")
        case .setEthernet(let source, let sourceMask, let destination, let destinationMask):
            "eth("
                + [
                    sourceMask != 0 ? "src=\(source)" : nil, destinationMask != 0 ? "dst=\(destination)" : nil,
                ]
                .compactMap(\.self).joined(separator: ", ") + ")"
        case .setIPv4(let value, let mask): describe(value, mask, .ipv4)
        case .setIPv6(let value, let mask): describe(value, mask, .ipv6)
        case .setPorts(_, let source, let sourceMask, let destination, let destinationMask):
            "ports("
                + [sourceMask != 0 ? "src=\(source)" : nil, destinationMask != 0 ? "dst=\(destination)" : nil]
                .compactMap(\.self).joined(separator: ", ") + ")"
        case .pushVLAN(_, let tci): "push vlan \(tci & 0x0fff)"
        case .track(.commit(let commit)):
            switch commit.nat {
            case .destination(let address, let port): "commit connection, DNAT to \(address) port \(port)"
            case .source(let address, let ports):
                "commit connection, SNAT to \(address) port \(ports.lowerBound)-\(ports.upperBound)"
            case .none, .uniquePort: "commit connection"
            }
        case .track(.attempt): "try to commit connection"
        case .track(.lookUp): "look up connection"
        case .popVLAN: "pop vlan"
        case .truncate(let length): "truncate to \(length)"
        case .sampled(let count, let nested): "sample 1 in \(count): (" + describe(nested, port: port) + ")"
        case .metered(let meter, let nested): "meter \(meter.value): (" + describe(nested, port: port) + ")"
        case .checkLength(let limit, _, let fits): "if length <= \(limit): " + describe(fits, port: port)
        }
    }
    .joined(separator: ", ")
}

private func describe(_ value: IPFields, _ mask: IPFields, _ family: AddressFamily) -> String {
    var parts: [String] = []
    if mask.ttl != 0 { parts.append("ttl=\(value.ttl)") }
    if mask.tos != 0 { parts.append("tos=\(value.tos)") }
    for (name, address, bits) in [("src", value.source, mask.source), ("dst", value.destination, mask.destination)]
    where bits != (0, 0) {
        parts.append("\(name)=\(IPAddress(high: address.0, low: address.1, family: family))")
    }
    return "ip(" + parts.joined(separator: ", ") + ")"
}

/// A datapath port as text for users.
func describe(_ specification: PortSpecification) -> String {
    switch specification {
    case .interface(let name): name
    case .gre(let local): "gre on \(local)"
    case .vxlan(let local, let port): "vxlan on \(local):\(port)"
    case .esp(let port): "encrypted tunnels on port \(port)"
    case .collector(let collector):
        switch collector.encapsulation {
        case .gre(let key): "mirror over gre to \(collector.remote), key \(key)"
        case .erspan(let session): "mirror over erspan to \(collector.remote), session \(session)"
        }
    }
}

extension PortReport {
    /// The virtual port, or else the interface or tunnel.
    package var label: String { bound?.description ?? describe(status.specification) }
}
