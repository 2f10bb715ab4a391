// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Router advertisements of a bridge (RFC 4861 section 4.2), compiled from its settings and the routers on it. They are the same on
/// all hosts.
package final class AdvertisementProgram: Sendable {
    /// Options that machines keep for a lifetime of their own, so that each has to be withdrawn explicitly.
    package struct Options: Sendable, Equatable {
        var prefixes: [Prefix] = []
        /// DNS servers.
        package var servers: [IPAddress] = []
        /// DNS search domains.
        var domains: [String] = []

        package var isEmpty: Bool { prefixes.isEmpty && servers.isEmpty && domains.isEmpty }

        /// The options that aren't in any of `others`.
        func without(_ others: [Options]) -> Options {
            Options(
                prefixes: prefixes.filter { one in !others.contains { $0.prefixes.contains(one) } },
                servers: servers.filter { one in !others.contains { $0.servers.contains(one) } },
                domains: domains.filter { one in !others.contains { $0.domains.contains(one) } })
        }
    }

    /// An advertising router, or the bridge itself for networks without a router.
    package struct Speaker: Sendable, Equatable {
        package var mac: MACAddress
        package var source: IPv6Address
        /// The router's port; -1: the bridge itself advertises.
        package var port: Int32
        package var options: Options
        /// Hop limit, flags and router lifetime, as in the message.
        var head: UInt32
        package var data: [UInt8]

        /// The same advertisement with a router lifetime of zero, which makes it no default router.
        var withoutDefaultRoute: Self {
            var other = self
            other.head &= ~0xffff
            return other
        }

        /// An advertisement that withdraws options, by lifetimes of zero.
        func withdrawing(_ options: Options) -> Self {
            var other = self
            other.options = options
            other.data = [UInt8](repeating: 0, count: 8)
            other.data += [1, 1]
            other.data.append(mac: mac)
            for one in options.prefixes {
                // Neither on link nor usable for addresses (sections 6.3.4 and RFC 4862 section 5.5.3).
                other.data.append(advertised: one, flags: one.length == 64 ? 0xc0 : 0x80, lifetime: 0)
            }
            // "MUST no longer be used" (RFC 8106 sections 5.1 and 5.2).
            other.data.append(servers: options.servers, lifetime: 0)
            other.data.append(domains: options.domains, lifetime: 0)
            return other
        }

        /// The advertisement as a frame.
        package func frame(to mac: MACAddress, _ destination: IPv6Address) -> [UInt8] {
            Frame.icmp(
                etherSource: self.mac, etherDestination: mac, source: IPAddress(source),
                destination: IPAddress(destination), type: ICMPv6.routerAdvertisement, code: 0, rest: head, data: data,
                ttl: 255)
        }
    }

    package let speakers: [Speaker]

    /// Lifetime of what a router advertises, seconds: three times the maximum interval (section 6.2.1).
    package static let lifetime: UInt32 = 1800
    /// Maximum time between unsolicited advertisements, seconds.
    package static let interval: UInt32 = 600

    init(_ bridge: Bridge, _ routers: [DHCPProgram.RouterPort], mtu: Int) {
        var speakers: [Speaker] = []
        let managed = bridge.dhcp.filter { $0.subnet.family == .ipv6 }
        // The flags "managed" and "other": servers behind a relay may have both addresses and settings.
        let relayed: UInt32 = managed.isEmpty && routers.contains(where: \.relaysDHCPv6) ? 0xc0 : 0
        let flags = managed.reduce(relayed) { $0 | $1.advertisedFlags } << 16
        // Machines configure no addresses of their own in networks where DHCPv6 gives them some.
        let given = Set(managed.filter { !$0.isStateless }.map(\.subnet))
        var left = bridge.advertised
        for port in routers {
            let own = bridge.advertised.filter { one in port.addresses.contains { one.prefix.contains($0.address) } }
            if own.isEmpty { continue }
            left.removeAll { one in own.contains { $0.prefix == one.prefix } }
            speakers.append(
                Speaker(
                    port.mac, port.index, own, mtu: mtu, given: given,
                    head: flags | (own.contains(where: \.isRouted) ? Self.lifetime : 0)))
        }
        if !left.isEmpty {
            let mac = Port.derivedMAC(of: "ra \(bridge.path)")
            speakers.append(Speaker(mac, -1, left, mtu: mtu, given: given, head: flags))
        }
        self.speakers = speakers
    }
}

extension AdvertisementProgram.Speaker {
    fileprivate init(
        _ mac: MACAddress, _ port: Int32, _ prefixes: [AdvertisedPrefix], mtu: Int, given: Set<Prefix>,
        head: UInt32
    ) {
        self.mac = mac
        self.port = port
        options = AdvertisementProgram.Options(prefixes: prefixes.map(\.prefix))
        source = .linkLocal(for: mac)
        // Hop limit 64.
        self.head = 64 << 24 | head
        // Reachable time and retransmission timer are zero: machines keep their own values.
        data = [UInt8](repeating: 0, count: 8)
        data += [1, 1]
        data.append(mac: mac)
        let size = prefixes.compactMap(\.mtu).min() ?? mtu
        data += [5, 1, 0, 0]
        data.append(network: UInt32(min(max(size, 1280), 65_535)))
        for one in prefixes {
            // On link, and used for autoconfiguration where that is possible (section 4.6.2).
            data.append(
                advertised: one.prefix,
                flags: one.prefix.length == 64 && !given.contains(one.prefix) ? 0xc0 : 0x80, lifetime: one.lifetime)
        }
        var servers: [IPAddress] = []
        var search: [String] = []
        for one in prefixes {
            for server in one.nameServers where !servers.contains(server) { servers.append(server) }
            for domain in one.search where !search.contains(domain) { search.append(domain) }
        }
        options.servers = Array(servers.prefix(AdvertisedPrefix.entries))
        data.append(servers: options.servers, lifetime: AdvertisementProgram.lifetime)
        // The advertisement has to fit the minimum IPv6 MTU, because it can't be fragmented.
        var room = 1280 - 40 - 8 - data.count - 16
        for domain in search.prefix(AdvertisedPrefix.entries) {
            room -= DNSQuery.encoded(name: domain).count
            if room < 0 { break }
            options.domains.append(domain)
        }
        data.append(domains: options.domains, lifetime: AdvertisementProgram.lifetime)
    }
}

extension Fabric {
    /// Advertisements for the current state of a bridge's routers. A disabled router is no default router.
    package func speakers(_ program: AdvertisementProgram) -> [AdvertisementProgram.Speaker] {
        program.speakers.map { speaker in
            guard speaker.port >= 0 else { return speaker }
            let port = ports[Int(speaker.port)]
            return port.isEnabled && routers[Int(port.device)].isEnabled ? speaker : speaker.withoutDefaultRoute
        }
    }
}

extension [UInt8] {
    /// A prefix information option (section 4.6.2). The preferred lifetime is half of the valid one.
    fileprivate mutating func append(advertised prefix: Prefix, flags: UInt8, lifetime: UInt32) {
        self += [3, 4, UInt8(prefix.length), flags]
        append(network: lifetime)
        append(network: lifetime / 2)
        append(network: UInt32(0))
        append(network: prefix.address.high)
        append(network: prefix.address.low)
    }

    /// A recursive DNS server option (RFC 8106 section 5.1), if there are servers.
    fileprivate mutating func append(servers: [IPAddress], lifetime: UInt32) {
        if servers.isEmpty { return }
        self += [25, UInt8(1 + 2 * servers.count), 0, 0]
        append(network: lifetime)
        for server in servers {
            append(network: server.high)
            append(network: server.low)
        }
    }

    /// A DNS search list option (RFC 8106 section 5.2), if there are domains.
    fileprivate mutating func append(domains: [String], lifetime: UInt32) {
        var names = domains.flatMap { DNSQuery.encoded(name: $0) }
        if names.isEmpty { return }
        while names.count % 8 != 0 { names.append(0) }
        self += [31, UInt8(1 + names.count / 8), 0, 0]
        append(network: lifetime)
        self += names
    }
}
