// SPDX-License-Identifier: Apache-2.0

/// A message of the Dynamic Host Configuration Protocol for IPv4 (RFC 2131). Parsing never traps, whatever the bytes.
package struct DHCPMessage: Sendable, Equatable {
    /// Message types (RFC 2132 section 9.6).
    package enum Kind: UInt8, Sendable {
        case discover = 1
        case offer = 2
        case request = 3
        case decline = 4
        case ack = 5
        case nak = 6
        case release = 7
        case inform = 8
    }

    /// Options by number (RFC 2132, 3011, 3046, 3397, 3442).
    package enum Option {
        package static let mask: UInt8 = 1
        /// Routers, the first preferred.
        package static let router: UInt8 = 3
        package static let nameServers: UInt8 = 6
        package static let hostName: UInt8 = 12
        /// The client's DNS domain.
        package static let domain: UInt8 = 15
        package static let mtu: UInt8 = 26
        package static let timeServers: UInt8 = 42
        package static let requestedAddress: UInt8 = 50
        /// Duration of the lease, seconds.
        package static let lease: UInt8 = 51
        /// Whether options continue in the header's fields for names.
        package static let overload: UInt8 = 52
        /// The message type.
        package static let kind: UInt8 = 53
        /// The server that answers, or that the client has chosen.
        package static let server: UInt8 = 54
        /// Numbers of the options that the client requests.
        package static let wanted: UInt8 = 55
        /// Longest message that the client accepts, bytes.
        package static let largest: UInt8 = 57
        /// T1: time until the client renews the lease at its server, seconds.
        package static let renewal: UInt8 = 58
        /// T2: time until the client renews the lease at any server, seconds.
        package static let rebinding: UInt8 = 59
        /// Vendor class of the client. Firmware that boots by HTTP expects one in the answer, too.
        package static let vendorClass: UInt8 = 60
        /// The client identifier.
        package static let client: UInt8 = 61
        /// Name of the boot file.
        package static let bootFile: UInt8 = 67
        /// Sub-options that a relay added, see ``RelayAddress``.
        package static let relay: UInt8 = 82
        /// The network in which the client requests an address (RFC 3011).
        package static let subnetSelection: UInt8 = 118
        package static let search: UInt8 = 119
        package static let routes: UInt8 = 121
    }

    /// Options that can't be configured by number: the protocol or other fields of the subnet determine them.
    package static let managed: Set<UInt8> = [
        Option.mask, Option.router, Option.nameServers, Option.hostName, Option.domain, Option.mtu, Option.timeServers,
        Option.requestedAddress, Option.lease, Option.overload, Option.kind, Option.server, Option.wanted,
        Option.largest, Option.renewal, Option.rebinding, Option.client, Option.bootFile, Option.relay, Option.search,
        Option.routes,
    ]

    /// The UDP port of servers and relays.
    package static let serverPort: UInt16 = 67
    package static let clientPort: UInt16 = 68

    package var kind: Kind
    /// Whether a client sent it.
    package var isRequest: Bool
    /// Transaction ID, chosen by the client and copied into answers.
    package var transaction: UInt32
    /// Whether the client can't receive unicast yet.
    package var isBroadcast: Bool
    /// The client's current address, or 0.0.0.0 (`ciaddr`). It is only set if the client can answer ARP.
    package var clientAddress: IPv4Address
    /// The address that the server assigns (`yiaddr`).
    package var yourAddress: IPv4Address
    /// The server with the boot file (`siaddr`).
    package var bootServer: IPv4Address
    /// The relay that the client is behind, or 0.0.0.0 (`giaddr`).
    package var relay: IPv4Address
    package var mac: MACAddress
    /// Options by number, without ``Option/kind``. Options that came in several parts are joined (RFC 3396).
    package var options: [UInt8: [UInt8]] = [:]

    static let cookie: UInt32 = 0x6382_5363
    /// Bytes before the options, including the cookie.
    static let fixed = 240

    package init(_ kind: Kind, isRequest: Bool, transaction: UInt32, mac: MACAddress) {
        self.kind = kind
        self.isRequest = isRequest
        self.transaction = transaction
        self.mac = mac
        isBroadcast = false
        (clientAddress, yourAddress) = (IPv4Address(bits: 0), IPv4Address(bits: 0))
        (bootServer, relay) = (IPv4Address(bits: 0), IPv4Address(bits: 0))
    }

    /// Parses a UDP payload; `nil` if it isn't a valid DHCP message for Ethernet.
    package init?(_ bytes: [UInt8]) {
        guard bytes.count >= DHCPMessage.fixed, bytes[0] == 1 || bytes[0] == 2, bytes[1] == 1, bytes[2] == 6 else {
            return nil
        }
        func word(_ at: Int) -> UInt32 { bytes[at..<at + 4].reduce(0) { $0 << 8 | UInt32($1) } }
        guard word(236) == DHCPMessage.cookie else { return nil }
        guard var read = DHCPMessage.options(bytes[DHCPMessage.fixed...]) else { return nil }
        // Options may continue in the fields for the boot file's and the server's name.
        if let overload = read.removeValue(forKey: Option.overload), overload.count == 1 {
            for (bit, range) in [(UInt8(1), 108..<236), (UInt8(2), 44..<108)] where overload[0] & bit != 0 {
                guard let more = DHCPMessage.options(bytes[range]) else { return nil }
                read.merge(more) { $0 + $1 }
            }
        }
        guard let code = read.removeValue(forKey: Option.kind), code.count == 1, let kind = Kind(rawValue: code[0])
        else {
            return nil
        }
        self.kind = kind
        isRequest = bytes[0] == 1
        transaction = word(4)
        isBroadcast = bytes[10] & 0x80 != 0
        clientAddress = IPv4Address(bits: word(12))
        yourAddress = IPv4Address(bits: word(16))
        bootServer = IPv4Address(bits: word(20))
        relay = IPv4Address(bits: word(24))
        mac = MACAddress(bits: UInt64(word(28)) << 16 | UInt64(bytes[32]) << 8 | UInt64(bytes[33]))
        options = read
    }

    private static func options(_ bytes: ArraySlice<UInt8>) -> [UInt8: [UInt8]]? {
        var options: [UInt8: [UInt8]] = [:]
        var at = bytes.startIndex
        while at < bytes.endIndex {
            let code = bytes[at]
            at += 1
            if code == 0 { continue }
            if code == 255 { return options }
            guard at < bytes.endIndex else { return nil }
            let count = Int(bytes[at])
            guard bytes.endIndex - at > count else { return nil }
            options[code, default: []] += bytes[at + 1..<at + 1 + count]
            at += 1 + count
        }
        // Some messages lack the end option.
        return options
    }
}
