// SPDX-License-Identifier: Apache-2.0
import Wire

extension Topology {
    /// Servers of one port, at most. Each gets a copy of every request.
    static let dhcpServersPerPort = 8

    /// Checks ``Port/dhcpRelay``. Routes to the servers aren't checked, because they may be learned.
    func checkDHCPRelay(of port: Port, _ found: inout [Problem]) {
        func problem(_ reason: String, _ remedy: String) { found.append(Problem(port.path, reason, remedy: remedy)) }
        guard port.kind == .router, port.uplink == nil else {
            return problem(
                "dhcpRelay isn't supported on \(port.kind == .router ? "uplinks" : "ports of bridges")",
                "set it on the router's port in the clients' network")
        }
        let servers = port.dhcpRelay
        guard servers.count <= Self.dhcpServersPerPort else {
            return problem("dhcpRelay has \(servers.count) servers", "list \(Self.dhcpServersPerPort) at most")
        }
        for (place, server) in servers.enumerated() {
            if servers[..<place].contains(server) {
                problem("dhcpRelay lists \(server) twice", "list each server once")
            } else if !server.isRoutableUnicast {
                problem(
                    "dhcpRelay \(server) can't be routed",
                    "use the server's unicast address, not a multicast or link-local address"
                )
            } else if port.addresses.contains(where: { $0.network.contains(server) }) {
                problem(
                    "dhcpRelay \(server) is in the port's own network",
                    "remove it: a server in that network needs no relay")
            } else if !port.addresses.contains(where: { $0.address.family == server.family }) {
                problem(
                    "dhcpRelay \(server) needs an \(server.family == .ipv4 ? "IPv4" : "IPv6") address of the port",
                    "give the port one in the clients' network")
            }
        }
    }
}

extension IPAddress {
    /// Whether routers forward packets from and to it (RFC 1812 section 5.3.7, RFC 3927, RFC 4291 section 2.5).
    fileprivate var isRoutableUnicast: Bool {
        guard family == .ipv4 else { return high >> 48 != 0 && !isMulticast && v6?.isLinkLocal != true }
        return (1..<224).contains(high >> 56) && high >> 56 != 127 && high >> 48 != 0xa9fe
    }
}
