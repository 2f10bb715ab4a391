// SPDX-License-Identifier: Apache-2.0

/// A message of the Dynamic Host Configuration Protocol for IPv6 between client and server (RFC 8415 section 8). Parsing never
/// traps, whatever the bytes.
package struct DHCPv6Message: Sendable, Equatable {
    /// Message types (section 7.3).
    package enum Kind: UInt8, Sendable {
        case solicit = 1
        case advertise = 2
        case request = 3
        case confirm = 4
        case renew = 5
        case rebind = 6
        case reply = 7
        case release = 8
        case decline = 9
        case reconfigure = 10
        case informationRequest = 11
    }

    /// Options by number (RFC 8415 section 21, 3646, 4075, 5970).
    package enum Option {
        package static let client: UInt16 = 1
        package static let server: UInt16 = 2
        /// An identity association for non-temporary addresses (IA_NA).
        package static let association: UInt16 = 3
        /// An identity association for temporary addresses (IA_TA).
        package static let temporary: UInt16 = 4
        /// An address of an association.
        package static let address: UInt16 = 5
        package static let status: UInt16 = 13
        /// The client accepts a reply to its first message: two messages instead of four.
        package static let rapidCommit: UInt16 = 14
        /// Vendor class of the client. Firmware that boots by HTTP expects one in the answer, too.
        package static let vendorClass: UInt16 = 16
        package static let nameServers: UInt16 = 23
        package static let search: UInt16 = 24
        /// An identity association for prefix delegation (IA_PD).
        package static let delegation: UInt16 = 25
        /// Time servers (RFC 4075).
        package static let timeServers: UInt16 = 31
        /// Interval at which clients without a lease refresh other options, seconds.
        package static let refresh: UInt16 = 32
        /// URL of the boot file.
        package static let bootFile: UInt16 = 59
    }

    /// Options that can't be configured by number: the protocol or other fields of the subnet determine them.
    package static let managed: Set<UInt8> = [
        1, 2, 3, 4, 5, 6, 8, 9, 11, 12, 13, 14, 18, 19, 20, 23, 24, 25, 26, 31, 32, 59,
    ]

    /// Status codes (section 21.13).
    package enum Status: UInt16, Sendable {
        case success = 0
        case noAddresses = 2
        case notOnLink = 4
        case noPrefixes = 6
    }

    /// An identity association: addresses that a client leases together (section 21.4).
    package struct Association: Sendable, Equatable {
        /// Chosen by the client.
        package var id: UInt32
        /// Addresses with their valid lifetimes in seconds.
        package var addresses: [(address: IPv6Address, seconds: UInt32)] = []
        /// Status in answers; `nil`: success.
        package var status: Status?

        package init(id: UInt32) { self.id = id }

        package static func == (a: Self, b: Self) -> Bool {
            a.id == b.id && a.status == b.status && a.addresses.elementsEqual(b.addresses, by: ==)
        }
    }

    package static let serverPort: UInt16 = 547
    package static let clientPort: UInt16 = 546
    /// Limit of associations per message; the rest is ignored.
    package static let maximumAssociations = 4
    /// Limit of addresses per association; the rest is ignored.
    package static let maximumAddresses = 8

    package var kind: Kind
    /// Transaction ID: 24 bits, chosen by the client and copied into answers.
    package var transaction: UInt32
    /// Options by number, without associations. Of repeated options the first counts.
    package var options: [UInt16: [UInt8]] = [:]
    package var associations: [Association] = []
    /// IDs of requested prefix delegations. Selvage delegates no prefixes, so answers refuse them.
    package var delegations: [UInt32] = []

    package init(_ kind: Kind, transaction: UInt32) {
        self.kind = kind
        self.transaction = transaction
    }

    /// Parses a UDP payload; `nil` if it isn't a valid message between client and server.
    package init?(_ bytes: [UInt8]) {
        guard bytes.count >= 4, let kind = Kind(rawValue: bytes[0]) else { return nil }
        self.init(kind, transaction: UInt32(bytes[1]) << 16 | UInt32(bytes[2]) << 8 | UInt32(bytes[3]))
        let isRead = DHCPv6Message.eachOption(bytes[4...]) { code, value in
            switch code {
            case Option.association:
                guard let one = Association(value) else { return false }
                if associations.count < DHCPv6Message.maximumAssociations { associations.append(one) }
            case Option.delegation:
                guard value.count >= 12 else { return false }
                if delegations.count < DHCPv6Message.maximumAssociations { delegations.append(value.word(0)) }
            default:
                if options[code] == nil { options[code] = Array(value) }
            }
            return true
        }
        if !isRead { return nil }
    }

    /// The message as a UDP payload.
    package func encoded() -> [UInt8] {
        var out: [UInt8] = [kind.rawValue]
        out += [transaction >> 16, transaction >> 8, transaction].map { UInt8(truncatingIfNeeded: $0) }
        for (code, value) in options.sorted(by: { $0.key < $1.key }) { out.append(option: code, value) }
        for one in associations { one.encode(into: &out) }
        for id in delegations {
            var value: [UInt8] = []
            value.append(network: id)
            value += [UInt8](repeating: 0, count: 8)
            value.append(option: Option.status, DHCPv6Message.status(.noPrefixes))
            out.append(option: Option.delegation, value)
        }
        return out
    }

    /// The identifier of a client or server, made of its MAC (DUID-LL, section 11.4).
    package static func identifier(_ mac: MACAddress) -> [UInt8] {
        var out: [UInt8] = [0, 3, 0, 1]
        out.append(mac: mac)
        return out
    }

    /// Destination of clients: all relays and servers of a link (section 7.1).
    package static let servers = IPv6Address(high: 0xff02 << 48, low: 0x1_0002)
    /// Default destination of relays: all servers of a site (section 7.1).
    package static let siteServers = IPv6Address(high: 0xff05 << 48, low: 0x1_0003)

    /// The value of a status option.
    package static func status(_ status: Status) -> [UInt8] {
        [UInt8(status.rawValue >> 8), UInt8(status.rawValue & 0xff)]
    }

    /// Calls `body` for each option. False if an option is truncated or `body` returns false.
    static func eachOption(
        _ bytes: ArraySlice<UInt8>, _ body: (UInt16, ArraySlice<UInt8>) -> Bool
    ) -> Bool {
        var left = bytes
        while !left.isEmpty {
            guard left.count >= 4 else { return false }
            let size = Int(left.half(2))
            guard left.count >= 4 + size else { return false }
            let value = left.dropFirst(4).prefix(size)
            guard body(left.half(0), value) else { return false }
            left = left.dropFirst(4 + size)
        }
        return true
    }
}

extension DHCPv6Message.Association {
    fileprivate init?(_ bytes: ArraySlice<UInt8>) {
        guard bytes.count >= 12 else { return nil }
        self.init(id: bytes.word(0))
        let isRead = DHCPv6Message.eachOption(bytes.dropFirst(12)) { code, value in
            if code == DHCPv6Message.Option.status, value.count >= 2 {
                status = DHCPv6Message.Status(rawValue: value.half(0))
            }
            guard code == DHCPv6Message.Option.address else { return true }
            guard value.count >= 24 else { return false }
            if addresses.count < DHCPv6Message.maximumAddresses {
                addresses.append((value.address(0), value.word(20)))
            }
            return true
        }
        if !isRead { return nil }
    }

    fileprivate func encode(into out: inout [UInt8]) {
        var value: [UInt8] = []
        value.append(network: id)
        // T1 and T2: renew after half the shortest lifetime, rebind after four fifths (section 21.4).
        let shortest = addresses.map(\.seconds).filter { $0 > 0 }.min() ?? 0
        value.append(network: shortest / 2)
        value.append(network: shortest / 5 * 4)
        for (address, seconds) in addresses {
            var one: [UInt8] = []
            one.append(address)
            one.append(network: seconds)
            one.append(network: seconds)
            value.append(option: DHCPv6Message.Option.address, one)
        }
        if let status { value.append(option: DHCPv6Message.Option.status, DHCPv6Message.status(status)) }
        out.append(option: DHCPv6Message.Option.association, value)
    }
}

extension [UInt8] {
    mutating func append(_ address: IPv6Address) {
        append(network: address.high)
        append(network: address.low)
    }

    mutating func append(option code: UInt16, _ value: [UInt8]) {
        append(network: code)
        append(network: UInt16(truncatingIfNeeded: value.count))
        self += value
    }
}

extension ArraySlice<UInt8> {
    /// The 16 bits at an offset. The caller has checked the length.
    func half(_ at: Int) -> UInt16 {
        UInt16(self[startIndex + at]) << 8 | UInt16(self[startIndex + at + 1])
    }

    func word(_ at: Int) -> UInt32 { UInt32(half(at)) << 16 | UInt32(half(at + 2)) }
    func address(_ at: Int) -> IPv6Address {
        let words = (0..<4).map { UInt64(word(at + 4 * $0)) }
        return IPv6Address(high: words[0] << 32 | words[1], low: words[2] << 32 | words[3])
    }
}
