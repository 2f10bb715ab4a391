// SPDX-License-Identifier: Apache-2.0

/// Blocks of a capture file with one Ethernet interface (draft-ietf-opsawg-pcapng), in little-endian order.
package enum Pcapng {
    package static func header(interface name: String) -> [UInt8] {
        // Byte order, version 1.0, unknown length; then link type 1 without a limit on lengths.
        block(0x0a0d_0d0a, words(0x1a2b_3c4d, 1, .max, .max)) + block(1, words(1, 0) + option(2, Array(name.utf8)))
    }

    package static func packet(_ bytes: [UInt8], microseconds: UInt64, isInbound: Bool) -> [UInt8] {
        block(
            6,
            start(microseconds) + words(UInt32(bytes.count), UInt32(bytes.count)) + padded(bytes)
                + option(2, words(isInbound ? 1 : 2)))
    }

    /// The inverse of ``packet(_:microseconds:isInbound:)``, for its own blocks only.
    package static func frame(in block: [UInt8]) -> (bytes: [UInt8], isInbound: Bool)? {
        let (header, trailer) = (28, 16)
        guard block.count >= header + trailer else { return nil }
        let length = block[20..<24].reversed().reduce(0) { $0 << 8 | Int($1) }
        guard length <= block.count - header - trailer else { return nil }
        return (Array(block[header..<header + length]), block[block.count - 12] == 1)
    }

    package static func statistics(lost: UInt64, microseconds: UInt64) -> [UInt8] {
        block(5, start(microseconds) + option(7, words(UInt32(truncatingIfNeeded: lost), UInt32(lost >> 32))))
    }

    private static func start(_ time: UInt64) -> [UInt8] {
        words(0, UInt32(time >> 32), UInt32(truncatingIfNeeded: time))
    }
    private static func words(_ words: UInt32...) -> [UInt8] { words.map(\.littleEndian).withUnsafeBytes { Array($0) } }
    private static func padded(_ bytes: [UInt8]) -> [UInt8] { bytes + repeatElement(0, count: -bytes.count & 3) }
    /// A block's only option, and the end of options.
    private static func option(_ code: UInt32, _ value: [UInt8]) -> [UInt8] {
        words(code | UInt32(value.count) << 16) + padded(value) + words(0)
    }
    private static func block(_ type: UInt32, _ body: [UInt8]) -> [UInt8] {
        words(type, UInt32(body.count + 12)) + body + words(UInt32(body.count + 12))
    }
}
