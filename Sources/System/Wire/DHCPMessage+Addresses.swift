// SPDX-License-Identifier: Apache-2.0

/// Addresses in a message's options.
extension DHCPMessage {
    /// Sub-options of ``Option/relay`` that hold an address.
    package enum RelayAddress: UInt8, Sendable {
        /// An address in the client's network (link selection, RFC 3527).
        case link = 5
        /// The server identifier for replies, so that clients send renewals to the relay (RFC 5107).
        case server = 11
    }

    /// The address that an option holds; `nil` if the option is missing or isn't an address.
    package func address(_ option: UInt8) -> IPv4Address? { options[option].flatMap { IPv4Address(option: $0[...]) } }

    /// An address that the client's relay added; `nil` if there is none.
    package func relayed(_ address: RelayAddress) -> IPv4Address? {
        guard relay.bits != 0, var left = options[Option.relay]?[...] else { return nil }
        while let code = left.popFirst(), let count = left.popFirst(), left.count >= Int(count) {
            if code == address.rawValue { return IPv4Address(option: left.prefix(Int(count))) }
            left = left.dropFirst(Int(count))
        }
        return nil
    }
}

extension IPv4Address {
    fileprivate init?(option bytes: ArraySlice<UInt8>) {
        guard bytes.count == 4 else { return nil }
        self.init(bits: bytes.reduce(0) { $0 << 8 | UInt32($1) })
    }
}
