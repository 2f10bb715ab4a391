// SPDX-License-Identifier: Apache-2.0
import Wire

/// Addresses on the links between routers with ``Outside/hosts`` and the hosts. The IPv4 ones are from the range for
/// benchmarks (RFC 2544), which the Internet doesn't route. Only single addresses get routes.
package enum Transit {
    package static let families = [AddressFamily.ipv4, .ipv6]
    /// The MAC that routers send from.
    package static let mac = MACAddress(bits: 0x0e5e_1f00_0001)
    /// The MAC that routers send to.
    package static var hostMAC: MACAddress { MACAddress(bits: 0x0e5e_1f00_0002) }

    /// The MAC that routers send the replies of announced VIPs from. Hosts forward these without a conntrack entry of their own.
    package static var replyMAC: MACAddress { MACAddress(bits: 0x0e5e_1f00_0003) }
    private static let entryNumbers = 0x2000..<0x4000
    private static let poolNumbers = 0x4000..<0x8000
    private static let hostNumbers = 0x8000..<0xffff

    package static func network(_ family: AddressFamily) -> Prefix {
        Prefix(address(0, family), length: family.width - 16)
    }

    /// The address of every router.
    package static func router(_ family: AddressFamily) -> IPAddress { address(1, family) }

    /// The addresses of each host, one of each family.
    package static func hosts(_ names: some Sequence<String>) -> [String: [IPAddress]] {
        addresses(of: Set(names).sorted(), in: hostNumbers)
    }

    /// The virtual addresses of a router's published pools, one of each family.
    package static func pools(of router: Router) -> [String: [IPAddress]] {
        addresses(of: Set(router.publications.compactMap(\.pool)).sorted(), in: poolNumbers)
    }

    /// Entry addresses: a host sends connections for its published ports to an address of its own in the router. That keeps the
    /// client's address, and the router's NAT entry remembers which host must get the replies.
    ///
    /// - Parameter others: names for further entry addresses. They don't change the addresses of earlier names.
    package static func entries(hosts: some Sequence<String>, others: [String] = []) -> [String: [IPAddress]] {
        addresses(of: hosts.sorted() + others, in: entryNumbers)
    }

    /// Published ``VIP``s have an entry address of their own on each host, because their ports there are arbitrary.
    static func vipEntryName(of host: String) -> String { "\(host) vips" }

    package static func vipEntries(of host: String, among hosts: some Collection<String>) -> [IPAddress] {
        entries(hosts: hosts, others: hosts.sorted().map(vipEntryName))[vipEntryName(of: host)] ?? []
    }

    package static func entryNetwork(_ family: AddressFamily) -> Prefix {
        Prefix(address(entryNumbers.lowerBound, family), length: family.width - 13)
    }

    package static func isEntry(_ address: IPAddress) -> Bool { entryNetwork(address.family).contains(address) }

    /// Whether a network lies within the transit network.
    package static func contains(_ prefix: Prefix) -> Bool {
        prefix.length >= prefix.family.width - 16 && network(prefix.family).contains(prefix.address)
    }

    package static func number(of address: IPAddress) -> UInt16 {
        UInt16(truncatingIfNeeded: address.family == .ipv4 ? address.high >> 32 : address.low)
    }

    package static func address(_ number: Int, _ family: AddressFamily) -> IPAddress {
        family == .ipv4
            ? IPAddress(IPv4Address(bits: 0xc613_0000 | UInt32(number)))
            : IPAddress(high: 0xfdc0_5e1f_a9e0_0001, low: UInt64(number), family: .ipv6)
    }

    /// Numbers follow from names, so that they stay when other names come and go.
    private static func addresses(of names: some Sequence<String>, in numbers: Range<Int>) -> [String: [IPAddress]] {
        var taken: Set<Int> = []
        var found: [String: [IPAddress]] = [:]
        for name in names.prefix(numbers.count) where found[name] == nil {
            var offset = Int(stableHash(name) % UInt64(numbers.count))
            while !taken.insert(offset).inserted { offset = (offset + 1) % numbers.count }
            found[name] = families.map { address(numbers.lowerBound + offset, $0) }
        }
        return found
    }
}

extension PortPath {
    private static let outsideSuffix = "%outside"

    /// The implicit port by which a router reaches a host.
    package init(outsideOf router: DevicePath, on host: String) {
        self.init(device: router, name: host + Self.outsideSuffix)
    }

    package var isOutside: Bool { name.hasSuffix(Self.outsideSuffix) }
    package var outsideHost: String? { isOutside ? String(name.dropLast(Self.outsideSuffix.count)) : nil }
}

extension HostInterface {
    /// Beginnings of the names of bound interfaces that the node makes: for a way out, and for a shared card.
    package static let outsidePrefix = "sel-out"
    package static let sharingPrefix = "sel-lan"

    package static func name(outsideOf router: DevicePath) -> String { outsidePrefix + shortHash("\(router)", 8) }
    package static func name(sharing card: String) -> String { sharingPrefix + shortHash(card, 8) }
}
