// SPDX-License-Identifier: Apache-2.0
import Agent
import Endpoints
import Reachability
import Store
import Topology
import Wire

/// Puts an address in place of the port, VIP, Service or DNS name that the packet of a trace is for.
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
            // VIP objects don't answer pings.
            guard let vip = try vips(named: words[0], sender).first else {
                return "icmp to \(try address(words[0], sender))"
            }
            words += ["\(vip.transport)", "\(vip.port)"]
        }
        if words.count == 2, case let all = try vips(named: words[0], sender), !all.isEmpty {
            let vip = all.first { ["\($0.transport)", "\($0.port)"].contains(words[1]) }
            words = [words[0], "\(vip?.transport ?? .tcp)", vip.map { "\($0.port)" } ?? words[1]]
        }
        let source = words.drop { $0 != "from" }.dropFirst().first.flatMap { IPAddress($0) }
        if words.count >= 3, ["tcp", "udp"].contains(words[1]) {
            let target = try endpoint(words[0], words[1], port: words[2], sender, source)
            return ([words[1], "to", target] + words.dropFirst(3)).joined(separator: " ")
        }
        guard let place = words.dropLast().firstIndex(where: ["to", ">", "who-has"].contains),
            case var parts = words[place + 1].split(separator: ":").map(String.init),
            (1...3).contains(parts.count), !words[place + 1].contains("::"), parts[0].contains(where: \.isLetter)
        else { return packet }
        let port = parts.count > 1 && parts[parts.count - 1].allSatisfy(\.isNumber) ? parts.removeLast() : nil
        words[place + 1] = try endpoint(parts.joined(separator: ":"), words[0], port: port, sender, source)
        return words.joined(separator: " ")
    }

    private func endpoint(_ name: String, _ transport: String, port: String?, _ sender: Port?, _ source: IPAddress?)
        throws -> String
    {
        let vips = try vips(named: name, sender)
        let fitting = vips.filter { "\($0.transport)" == transport && "\($0.port)" == port }
        if fitting.isEmpty, !vips.isEmpty {
            let ports = Set(vips.map { "\($0.transport) \($0.port)" }).sorted().prefix(8)
            throw APIError.invalid(name, "has no such port", "use \(ports.joined(separator: " or "))")
        }
        let address = try vips.isEmpty ? address(name, sender) : address(of: fitting, named: name, sender, source)
        return port.map { address.family == .ipv6 ? "[\(address)]:\($0)" : "\(address):\($0)" } ?? "\(address)"
    }

    /// Looks in the sender's tenant first.
    private func origin(named name: String, _ sender: Port?) throws -> OriginName? {
        let kinds = ["pod", "service"]
        return try (try? topology.origin(named: name, of: sender?.path.device.tenant ?? tenant, implying: kinds))
            ?? topology.origin(named: name, of: tenant, implying: kinds)
    }

    private func port(named name: String, _ sender: Port) throws -> Port {
        try (try? topology.port(named: name, of: sender.path.device.tenant)) ?? topology.port(named: name, of: tenant)
    }

    /// The VIP objects of a name or Service that the sender can use, the likeliest first. Empty for other names.
    private func vips(named name: String, _ sender: Port?) throws -> [VIP] {
        let isOther =
            sender.map { (try? port(named: name, $0)) != nil } ?? (tenant == nil && topology.hosts[name] != nil)
        if isOther || IPAddress(name) != nil { return [] }
        let home = sender?.path.device.tenant ?? tenant
        var all = topology.vips.values.filter {
            let path = $0.path
            return path.name == name && home ?? path.tenant == path.tenant
                || "\(path)" == name && tenant ?? path.tenant == path.tenant
        }
        if all.count > 1 { throw APIError.invalid(name, "is a VIP of several tenants", "write TENANT/\(name)") }
        if all.isEmpty, let origin = try origin(named: name, sender) { all = topology.vips(of: origin) }
        if sender == nil, !all.isEmpty, !all.contains(where: \.isPublished) {
            throw APIError.invalid(name, "isn't published on hosts", "trace from a workload or node")
        }
        func rank(_ vip: VIP) -> Int { !vip.isPublished ? 0 : vip.addresses.contains(where: \.isUnspecified) ? 2 : 1 }
        return all.filter { sender != nil || $0.isPublished }.sorted {
            (rank($0), $0.transport.number, $0.port) < (rank($1), $1.transport.number, $1.port)
        }
    }

    private func address(of vips: [VIP], named name: String, _ sender: Port?, _ source: IPAddress?) throws -> IPAddress
    {
        let families = (source.map { [$0] } ?? sender.map(agent.addresses) ?? []).map(\.family)
        for vip in vips {
            for address in vip.addresses where families.isEmpty || families.contains(address.family) {
                if !address.isUnspecified { return address }
                // Tenants aren't told the hosts' addresses.
                let host = tenant == nil ? topology.host(publishing: vip).flatMap { topology.hosts[$0] } : nil
                if let own = host?.tunnelAddresses.values.filter({ $0.family == address.family }).min() { return own }
            }
        }
        throw APIError.invalid(name, "has no address of its own for this sender and port", "write the address")
    }

    private func address(_ name: String, _ sender: Port?) throws -> IPAddress {
        if let address = IPAddress(name) { return address }
        guard let sender else {
            let host = (try? origin(named: name, nil).map { try topology.port(of: $0) })?.host ?? name
            if tenant == nil, let address = topology.hosts[host]?.tunnelAddresses.values.min() { return address }
            throw APIError.invalid(
                name, "isn't a known host", "write a host's address and a port that selvage get published lists")
        }
        let port: Port
        do { port = try self.port(named: name, sender) } catch {
            guard let origin = try origin(named: name, sender) else {
                guard name.contains("."), let domain = DomainPattern(exactly: name) else { throw error }
                return try address(of: domain, sender)
            }
            port = try topology.port(of: origin)
            if let address = try topology.address(ofNode: port, for: tenant) { return address }
        }
        let all = agent.addresses(of: port)
        guard
            let address = all.first(where: { agent.addresses(of: sender).map(\.family).contains($0.family) })
                ?? all.first
        else {
            throw APIError.invalid("\(port.path)", "has neither an address nor a lease", "write the workload's address")
        }
        return address
    }

    private func address(of domain: DomainPattern, _ sender: Port) throws -> IPAddress {
        let families = agent.addresses(of: sender).map(\.family)
        let all = agent.addresses(of: domain.description, resolvedAt: sender.path)
        guard let address = all.first(where: { families.contains($0.family) }) ?? all.first else {
            throw APIError(
                .notFound,
                [
                    Problem(
                        domain.description, "is neither a port nor a DNS name that \(sender.path) has resolved",
                        remedy: "write an address, or trace the lookup with 'dns \(domain) to SERVER'")
                ])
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
