// SPDX-License-Identifier: Apache-2.0
import Wire

private let ipv4Pattern = "(25[0-5]|2[0-4][0-9]|1?[0-9]{1,2})([.](25[0-5]|2[0-4][0-9]|1?[0-9]{1,2})){3}"
private let addressPattern = "(\(ipv4Pattern)|[0-9A-Fa-f]*:[0-9A-Fa-f:.]+)"
private let networkPattern = "\(ipv4Pattern) */ *(3[0-2]|[12]?[0-9])|[0-9A-Fa-f]*:[0-9A-Fa-f:.]+ */ *[0-9]{1,3}"

extension Form<IPAddress> {
    package static let address = described("an address") { text in
        if let address = IPAddress(text) { return address }
        throw Mistake(
            "is not an address",
            text.contains("/") ? "leave out the /length" : "write an address such as 10.0.0.1 or fd00::1")
    }.matching(addressPattern)
}

extension Form<IPv4Address> {
    package static let ipv4 = described("an IPv4 address") { IPv4Address($0) }.matching(ipv4Pattern)
}

extension Form<MACAddress> {
    package static let mac = described("a MAC such as 02:00:00:00:00:01") { MACAddress($0) }.matching(
        "([0-9A-Fa-f]{1,2}[:.-]?){6}")
}

extension Form<InterfaceAddress> {
    package static let interfaceAddress = described("an interface address") { text in
        do throws(PrefixError) { return try InterfaceAddress(parsing: text) } catch {
            throw Mistake(error, example: "10.0.0.1/24")
        }
    }.matching("\(addressPattern)|\(networkPattern)")
}

extension Form<Prefix> {
    package static let network = described("a network", parse: parseNetwork).matching(networkPattern)
    /// A network, or an address as a network of one.
    package static let addressOrNetwork = described("an address or network") { text in
        if let address = IPAddress(text) { return Prefix(address, length: address.family.width) }
        if let written = try? InterfaceAddress(parsing: text), written.address != written.network.address {
            throw Mistake(
                "has bits set past its length: the network is \(written.network)",
                "write \(written.address) for this one address, or write \(written.network) for all of them")
        }
        return try parseNetwork(text)
    }.matching("\(addressPattern)|\(networkPattern)")

    package static func parseNetwork(_ text: String) throws -> Prefix {
        do { return try Prefix(parsing: text) } catch { throw Mistake(error, example: "10.0.0.0/24") }
    }
}

extension Mistake {
    fileprivate init(_ error: PrefixError, example: String) {
        switch error {
        case .malformed: self.init("is not an address with a prefix length", "write it like \(example)")
        case .length(let max): self.init("has a prefix length over \(max)", "use a length from 0 to \(max)")
        case .hostBits(let network):
            self.init("has bits set past its length: the network is \(network)", "write \(network)")
        }
    }
}

extension IPAddress {
    /// Fills a required field of a ``Record/blank``.
    package static let blank = IPAddress(IPv4Address(bits: 0))
}
