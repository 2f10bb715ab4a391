// SPDX-License-Identifier: Apache-2.0
import Linux
import Wire

/// The name servers of this host. DHCP clients and VPNs rewrite their file at any time.
struct HostResolvers {
    private var known: (servers: [IPAddress], read: UInt64)?

    /// - Parameter now: monotonic seconds. The file is read once in each.
    mutating func servers(now: UInt64) -> [IPAddress] {
        if let known, known.read == now { return known.servers }
        let servers = Self.servers(in: shortText(of: "/etc/resolv.conf", atMost: 65_536) ?? "")
        known = (servers, now)
        return servers
    }

    /// The first three servers, or else the host itself (resolv.conf(5)). Addresses with a zone are left out.
    static func servers(in text: String) -> [IPAddress] {
        let listed = text.split(whereSeparator: \.isNewline).compactMap { line -> IPAddress? in
            let words = line.prefix { $0 != "#" && $0 != ";" }.split(whereSeparator: \.isWhitespace)
            return words.count > 1 && words[0] == "nameserver" ? IPAddress(String(words[1])) : nil
        }
        return listed.isEmpty ? [IPAddress(IPv4Address(bits: 0x7f00_0001))] : Array(listed.prefix(3))
    }
}
