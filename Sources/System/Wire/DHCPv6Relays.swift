// SPDX-License-Identifier: Apache-2.0

/// The relays that forwarded a client's message to a server (RFC 8415 section 9): each wraps it into a message of its own.
/// Parsing never traps, whatever the bytes.
package struct DHCPv6Relays: Sendable, Equatable {
    /// The fields of one relay's message, which are copied into the answer (section 19.3).
    private struct Relay: Sendable, Equatable {
        /// Number of relays between this one and the client.
        var hops: UInt8
        /// An address on the link where the message came from, or `::`.
        var link: IPv6Address
        /// The client, or the relay before this one.
        var peer: IPv6Address
        /// The relay's name for its interface (section 21.18).
        var interface: [UInt8]?
    }

    /// Options of relays by number (RFC 8415 section 21, 6939).
    enum Option {
        static let message: UInt16 = 9
        static let interface: UInt16 = 18
        static let linkLayerAddress: UInt16 = 79
    }

    static let forward: UInt8 = 12
    static let reply: UInt8 = 13
    /// Limit of relays per message. HOP_COUNT_LIMIT is one less, as it doesn't count the first relay (section 7.6).
    static let limit = 9

    /// Ordered from the server to the client; never empty.
    private let relays: [Relay]
    /// The client's message.
    package let message: [UInt8]
    private let linkLayerAddress: MACAddress?

    /// Parses a UDP payload; `nil` if it isn't a valid message of a relay.
    package init?(_ bytes: [UInt8]) {
        var relays: [Relay] = []
        var linkLayerAddress: MACAddress?
        var left = bytes[...]
        while left.first == Self.forward {
            guard left.count >= 34, relays.count < Self.limit else { return nil }
            var relay = Relay(hops: left[left.startIndex + 1], link: left.address(2), peer: left.address(18))
            var message: ArraySlice<UInt8>?
            let isRead = DHCPv6Message.eachOption(left.dropFirst(34)) { code, value in
                switch code {
                case Option.message: message = value
                case Option.interface: relay.interface = Array(value)
                // The hardware type, 1 for Ethernet, then the MAC.
                case Option.linkLayerAddress where value.count == 8 && value.half(0) == 1:
                    linkLayerAddress = MACAddress(bits: UInt64(value.half(2)) << 32 | UInt64(value.word(4)))
                default: break
                }
                return true
            }
            guard isRead, let message else { return nil }
            relays.append(relay)
            left = message
        }
        if relays.isEmpty { return nil }
        (self.relays, self.linkLayerAddress, message) = (relays, linkLayerAddress, Array(left))
    }

    /// An address on the client's link. Relays within a link leave it out (RFC 6221). `nil` if all do: the client is on the
    /// server's link.
    package var link: IPv6Address? { relays.last { !$0.link.isUnspecified }?.link }

    /// The client's address on its link.
    package var client: IPv6Address { relays[relays.count - 1].peer }

    /// The client's MAC, if a relay added it (RFC 6939) or the client's address contains it (RFC 4291 appendix A).
    package var clientMAC: MACAddress? {
        if let linkLayerAddress { return linkLayerAddress }
        let mac = MACAddress(bits: (client.low >> 40 ^ 0x02_0000) << 24 | client.low & 0xff_ffff)
        return IPv6Address.linkLocal(for: mac) == client ? mac : nil
    }

    /// The UDP payload for the relay next to the server, with an answer to the client.
    package func encoded(_ answer: [UInt8]) -> [UInt8] {
        relays.reversed().reduce(answer) { answer, relay in
            var out = [Self.reply, relay.hops]
            out.append(relay.link)
            out.append(relay.peer)
            if let interface = relay.interface { out.append(option: Option.interface, interface) }
            out.append(option: Option.message, answer)
            return out
        }
    }
}
