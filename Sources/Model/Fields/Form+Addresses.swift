// SPDX-License-Identifier: Apache-2.0
import Wire

extension Form<IPAddress> {
    package static let address = described("an address") { text in
        if let address = IPAddress(text) { return address }
        throw Mistake(
            "is not an address",
            text.contains("/") ? "leave out the /length" : "write an address such as 10.0.0.1 or fd00::1")
    }
}

extension Form<IPv4Address> {
    package static let ipv4 = described("an IPv4 address") { IPv4Address($0) }
}

extension Form<MACAddress> {
    package static let mac = described("a MAC such as 02:00:00:00:00:01") { MACAddress($0) }
}

extension Form<InterfaceAddress> {
    package static let interfaceAddress = described("an interface address") { text in
        do throws(PrefixError) { return try InterfaceAddress(parsing: text) } catch {
            throw Mistake(error, example: "10.0.0.1/24")
        }
    }
}

extension Form<Prefix> {
    package static let network = described("a network", parse: parseNetwork)
    /// A network, or an address as a network of one.
    package static let addressOrNetwork = described("an address or network") { text in
        try IPAddress(text).map { Prefix($0, length: $0.family.width) } ?? parseNetwork(text)
    }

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
