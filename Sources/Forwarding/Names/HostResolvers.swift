// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Netlink
import Wire

/// The name servers of this host. DHCP clients and VPNs rewrite their file at any time.
struct HostResolvers {
    struct Server: Equatable {
        var address: IPAddress
        /// The name or index of a link-local server's interface.
        var zone: String?
    }

    private var known: (servers: [Server], read: UInt64)?
    private var hasProxy = false

    /// The stub of systemd-resolved also serves the host's /etc/hosts and names such as `_gateway`. Its proxy doesn't.
    private static let (stub, proxy) = (
        IPAddress(IPv4Address(bits: 0x7f00_0035)), IPAddress(IPv4Address(bits: 0x7f00_0036))
    )

    /// - Parameter now: monotonic seconds. The file is read once in each.
    mutating func servers(now: UInt64) -> [IPAddress] {
        if known?.read != now {
            let servers = Self.read("/etc/resolv.conf").flatMap { $0.address == Self.stub ? serversBehindStub() : [$0] }
            known = (servers, now)
        }
        return known?.servers.map(\.address) ?? []
    }

    /// The interface index for a link-local server; 0 for others.
    func scope(of address: IPAddress) -> UInt32 {
        known?.servers.first { $0.address == address }?.zone.map { UInt32($0) ?? if_nametoindex($0) } ?? 0
    }

    /// The proxy exists from systemd 251 on.
    private mutating func serversBehindStub() -> [Server] {
        hasProxy =
            hasProxy
            || (try? Listener.all(ipProtocol: IPProtocol.udp))?.contains {
                $0.address == Self.proxy && $0.port == DNSQuery.port
            } == true
        let upstream = "/run/systemd/resolve/resolv.conf"
        return hasProxy
            ? [Server(address: Self.proxy)]
            : access(upstream, R_OK) == 0 ? Self.read(upstream) : [Server(address: Self.stub)]
    }

    private static func read(_ file: String) -> [Server] { servers(in: Files.text(of: file, limit: 65_536) ?? "") }

    /// The first three servers, or else the host itself (resolv.conf(5)).
    static func servers(in text: String) -> [Server] {
        let listed = text.split(whereSeparator: \.isNewline).compactMap { line -> Server? in
            let words = line.prefix { $0 != "#" && $0 != ";" }.split(whereSeparator: \.isWhitespace)
            guard words.count > 1, words[0] == "nameserver" else { return nil }
            let parts = words[1].split(separator: "%", maxSplits: 1, omittingEmptySubsequences: false).map(String.init)
            return IPAddress(parts[0]).map { Server(address: $0, zone: parts.dropFirst().first) }
        }
        return listed.isEmpty ? [Server(address: IPAddress(IPv4Address(bits: 0x7f00_0001)))] : Array(listed.prefix(3))
    }
}
