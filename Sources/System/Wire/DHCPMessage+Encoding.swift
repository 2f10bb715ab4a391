// SPDX-License-Identifier: Apache-2.0

/// Encodes messages within the size that the client accepts.
extension DHCPMessage {
    /// Bytes of the header's field for the server's name.
    private static let serverNameBytes = 64
    /// Bytes of the header's field for the boot file's name.
    private static let fileBytes = 128

    /// The message as a UDP payload.
    ///
    /// - Parameters:
    ///   - order: numbers of the options to include, the most important first. Options that don't fit are left out.
    ///     ``Option/kind`` always comes first, and ``Option/relay`` last (RFC 3046 section 2.2).
    ///   - largest: limit for the whole IPv4 packet, bytes; at least 576.
    ///   - mayOverload: whether options that don't fit may continue in the header's fields for names, if those are free (RFC
    ///     2132 section 9.3).
    package func encoded(_ order: [UInt8], largest: Int = 576, mayOverload: Bool = false) -> [UInt8] {
        // Firmware reads the boot file's name from this field, whatever options it requests (RFC 2131 section 2).
        var file = isRequest ? [] : options[Option.bootFile] ?? []
        if file.count >= Self.fileBytes { file = [] }
        // Less the headers of IPv4 and UDP, the fixed part, ``Option/kind`` and the end option.
        let room = max(largest, 576) - 28 - Self.fixed - 3 - 1
        let plain = placed(order, rooms: [room, 0, 0])
        var fields = plain.fields
        if mayOverload, !plain.isComplete {
            // Option 52 takes 3 bytes, and each field needs an end option.
            let rooms = [room - 3, Self.serverNameBytes - 1, file.isEmpty ? Self.fileBytes - 1 : 0]
            fields = placed(order, rooms: rooms).fields
        }
        let overload: UInt8 = (fields[2].isEmpty ? 0 : 1) | (fields[1].isEmpty ? 0 : 2)
        var out: [UInt8] = [isRequest ? 1 : 2, 1, 6, 0]
        out.append(network: transaction)
        out += [0, 0, isBroadcast ? 0x80 : 0, 0]
        for address in [clientAddress, yourAddress, bootServer, relay] { out.append(network: address.bits) }
        out.append(mac: mac)
        out += [UInt8](repeating: 0, count: 10)
        out.append(fields[1].isEmpty ? [] : fields[1] + [255], paddedTo: Self.serverNameBytes)
        out.append(fields[2].isEmpty ? file : fields[2] + [255], paddedTo: Self.fileBytes)
        out.append(network: Self.cookie)
        out += [Option.kind, 1, kind.rawValue]
        if overload != 0 { out += [Option.overload, 1, overload] }
        out += fields[0] + [255]
        // Some clients drop messages shorter than BOOTP's (RFC 1542 section 2.1).
        if out.count < 300 { out += [UInt8](repeating: 0, count: 300 - out.count) }
        return out
    }

    /// Puts each option into the first field that has room for it.
    private func placed(_ order: [UInt8], rooms: [Int]) -> (fields: [[UInt8]], isComplete: Bool) {
        var fields = [[UInt8]](repeating: [], count: rooms.count)
        var left = rooms
        var last: [UInt8] = []
        var isComplete = true
        for code in order {
            let option = encoded(option: code)
            if option.isEmpty { continue }
            // Relays search only the options field for their option (RFC 3046 section 2.2).
            let places = code == Option.relay ? 0..<1 : rooms.indices
            guard let place = places.first(where: { option.count <= left[$0] }) else {
                isComplete = false
                continue
            }
            left[place] -= option.count
            if code == Option.relay { last = option } else { fields[place] += option }
        }
        fields[0] += last
        return (fields, isComplete)
    }

    /// The bytes of an option, in several parts if it exceeds 255 bytes (RFC 3396). Empty without a value.
    private func encoded(option code: UInt8) -> [UInt8] {
        let value = options[code] ?? []
        return stride(from: 0, to: value.count, by: 255).flatMap { start in
            let part = value[start..<min(start + 255, value.count)]
            return [code, UInt8(part.count)] + part
        }
    }
}

extension [UInt8] {
    /// Appends a field of fixed length, padded with zeros.
    fileprivate mutating func append(_ value: [UInt8], paddedTo count: Int) {
        self += value
        self += [UInt8](repeating: 0, count: count - value.count)
    }
}
