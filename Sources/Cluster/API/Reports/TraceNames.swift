// SPDX-License-Identifier: Apache-2.0
import Agent
import Endpoints
import Topology
import Wire

/// Puts an address in place of the port that the packet of a trace is for.
struct TraceNames {
    let topology: Topology
    let agent: Agent
    /// The only one whose names count.
    let tenant: String?

    /// Also reads `DESTINATION` as a ping, and `DESTINATION tcp 80` as expectations have it.
    ///
    /// - Parameter sender: `nil` for `outside`, which names hosts instead of ports.
    func resolve(_ packet: String, from sender: Port?) throws -> String {
        if packet.hasPrefix("frame ") || (try? PacketDescription(parsing: packet)) != nil { return packet }
        var words = packet.split(separator: " ").map(String.init)
        if words.count == 1, !["icmp", "tcp", "udp", "arp", "dns"].contains(words[0]) {
            return "icmp to \(try address(words[0], sender))"
        }
        if words.count >= 3, ["tcp", "udp"].contains(words[1]) {
            return ([words[1], "to", try endpoint(words[0], port: words[2], sender)] + words.dropFirst(3)).joined(
                separator: " ")
        }
        guard let place = words.dropLast().firstIndex(where: ["to", ">", "who-has"].contains),
            case let parts = words[place + 1].split(separator: ":").map(String.init),
            (1...2).contains(parts.count), !words[place + 1].contains("::"), parts[0].contains(where: \.isLetter)
        else { return packet }
        words[place + 1] = try endpoint(parts[0], port: parts.dropFirst().first, sender)
        return words.joined(separator: " ")
    }

    private func endpoint(_ name: String, port: String?, _ sender: Port?) throws -> String {
        let address = try address(name, sender)
        return port.map { address.family == .ipv6 ? "[\(address)]:\($0)" : "\(address):\($0)" } ?? "\(address)"
    }

    private func address(_ name: String, _ sender: Port?) throws -> IPAddress {
        if let address = IPAddress(name) { return address }
        guard let sender else {
            if tenant == nil, let address = topology.hosts[name]?.tunnelAddresses.values.min() { return address }
            throw APIError.invalid(
                name, "is no host", "write a host's address and a port that selvage get published lists")
        }
        let port =
            try (try? topology.port(named: name, of: sender.path.device.tenant))
            ?? topology.port(named: name, of: tenant)
        let all = agent.addresses(of: port)
        guard
            let address = all.first(where: { agent.addresses(of: sender).map(\.family).contains($0.family) })
                ?? all.first
        else {
            throw APIError.invalid("\(port.path)", "has neither an address nor a lease", "write the machine's address")
        }
        return address
    }
}

extension Agent {
    /// The configured addresses of a port, then the leased ones.
    func addresses(of port: Port) -> [IPAddress] {
        port.addresses.map(\.address)
            + leases(at: port.path)
    }
}
