// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// The DHCP (RFC 2131, 2132) or DHCPv6 (RFC 8415) settings of a network on a bridge.
///
/// A machine gets its address from ``hosts`` or its port. Other machines lease one from ``ranges``.
package struct DHCPSubnet: Sendable, Hashable {
    package var subnet: Prefix
    /// Addresses for machines that have none of their own.
    package var ranges: [DHCPRange] = []
    /// Machines with addresses of their own, besides those that ports name.
    package var hosts: [DHCPHost] = []
    /// The source of replies. Default: the router's address, or else the network's first.
    package var server: IPAddress?
    /// The gateway. Default: the bridge's router in this network, if any.
    package var router: IPAddress?
    /// DNS servers in order of preference.
    package var nameServers: [IPAddress] = []
    /// The domain of the machines' names.
    package var domain: String?
    /// DNS search list (RFC 3397).
    package var search: [String] = []
    package var timeServers: [IPAddress] = []
    /// In bytes. Default: the overlay MTU.
    package var mtu: Int?
    /// In seconds.
    package var lease: UInt32 = 3600
    /// Networks behind other routers than ``router`` (RFC 3442).
    package var routes: [DHCPRoute] = []
    /// The file for network boot; a URL for IPv6 (RFC 5970).
    package var bootFile: String?
    /// See ``bootFile``.
    package var bootServer: IPAddress?
    /// Whether DHCPv6 provides only options, while machines autoconfigure their addresses.
    package var isStateless = false
    /// Options by number, as they go over the wire.
    package var options: [UInt8: [UInt8]] = [:]

    package static let perBridge = 16
    /// Maximum number of addresses of ``ranges``.
    package static let addressesPerSubnet = 65_536
    package static let hostsPerSubnet = 1024
    /// Maximum number of servers of a kind, ``search`` domains and ``routes``.
    package static let entries = 16
    /// Bounds of ``lease``: a minute to a year.
    package static let leases: ClosedRange<UInt32> = 60...31_536_000

    package init(_ subnet: Prefix) { self.subnet = subnet }
}

/// An inclusive range of addresses.
package struct DHCPRange: Sendable, Hashable, CustomStringConvertible {
    package var first: IPAddress
    /// The last, not before the first.
    package var last: IPAddress

    package init(_ first: IPAddress, _ last: IPAddress) {
        self.first = first
        self.last = last
    }

    /// As in `10.0.1.100-10.0.1.199`.
    package var description: String { first == last ? "\(first)" : "\(first)-\(last)" }

    /// 0 if the range is reversed or ends in another /64.
    package var count: Int {
        if first.family == .ipv4 { return last.high < first.high ? 0 : Int((last.high - first.high) >> 32) + 1 }
        guard first.high == last.high, first.low <= last.low else { return 0 }
        return Int(min(last.low - first.low, 1 << 40)) + 1
    }

    package init?(_ text: String) {
        let ends = text.split(separator: "-", omittingEmptySubsequences: false).map { IPAddress(String($0)) }
        guard ends.count <= 2, let first = ends[0], let last = ends[ends.count - 1] else { return nil }
        self.init(first, last)
    }
}

/// A machine with an address of its own.
package struct DHCPHost: Sendable, Hashable, CustomStringConvertible {
    package var mac: MACAddress
    package var address: IPAddress
    /// The host name to assign.
    package var name: String?

    package init(_ mac: MACAddress, _ address: IPAddress, name: String? = nil) {
        self.mac = mac
        self.address = address
        self.name = name
    }

    /// As in `02:00:00:00:00:01 10.0.1.5 printer`.
    package var description: String { "\(mac) \(address)" + (name.map { " \($0)" } ?? "") }

    init?(_ text: String) {
        let words = text.split(separator: " ").map(String.init)
        guard words.count == 2 || words.count == 3, let mac = MACAddress(words[0]), let address = IPAddress(words[1]),
            words.count == 2 || isValidName(words[2])
        else { return nil }
        self.init(mac, address, name: words.count == 3 ? words[2] : nil)
    }
}

/// A network behind another router.
package struct DHCPRoute: Sendable, Hashable, CustomStringConvertible {
    package var destination: Prefix
    package var gateway: IPAddress

    package init(_ destination: Prefix, via gateway: IPAddress) {
        self.destination = destination
        self.gateway = gateway
    }

    /// As in `10.9.0.0/16 via 10.0.1.9`.
    package var description: String { "\(destination) via \(gateway)" }

    package init?(_ text: String) {
        let words = text.split(separator: " ").map(String.init)
        guard words.count == 3, words[1] == "via", let destination = try? Prefix(parsing: words[0]),
            let gateway = IPAddress(words[2])
        else { return nil }
        self.init(destination, via: gateway)
    }
}
