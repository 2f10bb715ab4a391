// SPDX-License-Identifier: Apache-2.0
import Wire

/// Checks and decrypts the ``ESP`` packets of all receiving keys. Belongs to one thread.
package final class PacketOpener {
    private final class Key {
        let handed: HandedKey
        let cipher: PacketCipher
        var window: ReplayWindow

        init(_ handed: HandedKey) {
            self.handed = handed
            cipher = PacketCipher(handed.association)
            window = ReplayWindow(end: handed.nextSequence)
        }
    }

    private var keys: [UInt32: Key] = [:]
    /// Packets without a known key, without a valid tag, or with other contents than their key may carry.
    package private(set) var refused: UInt64 = 0
    /// Packets whose sequence number was seen before, or is too old to tell.
    package private(set) var replayed: UInt64 = 0

    private static let shortest = PacketSealer.payloadOffset + ESP.trailerLength + ESP.tagLength

    package init() {}

    /// Returns false if another key has that SPI.
    package func add(_ key: HandedKey) -> Bool {
        guard keys[key.association.id.spi] == nil else { return false }
        keys[key.association.id.spi] = Key(key)
        return true
    }

    package func remove(spi: UInt32) { keys[spi] = nil }

    package var state: [HandedKey] {
        keys.values.map {
            HandedKey($0.handed.association, nextSequence: $0.window.end, installed: $0.handed.installed)
        }
    }

    /// Decrypts a packet in place.
    ///
    /// - Returns: its tunnel, and the length of the VXLAN packet at ``PacketSealer/payloadOffset``; `nil` if it is dropped.
    package func open(_ packet: UnsafeMutableRawPointer, count: Int) -> (tunnel: InnerAddresses, payload: Int)? {
        guard count >= Self.shortest, let key = keys[packet.number(UInt32.self, at: 0)] else {
            refused &+= 1
            return nil
        }
        // The packet has the lower half of its number. The nearest number with that half is meant, or the tag fails.
        let end = key.window.end
        let distance = Int32(bitPattern: packet.number(UInt32.self, at: 4) &- UInt32(truncatingIfNeeded: end))
        let sequence = end &+ UInt64(truncatingIfNeeded: distance)
        guard key.window.accepts(sequence) else {
            replayed &+= 1
            return nil
        }
        let tunnel = key.handed.association.id.tunnel
        guard key.cipher.apply(to: packet, count: count, sequence: sequence), key.window.take(sequence),
            let payload = Self.payload(
                in: packet + ESP.headerLength, count: count - ESP.headerLength - ESP.tagLength, of: tunnel)
        else {
            refused &+= 1
            return nil
        }
        return (tunnel, payload)
    }

    /// Checks decrypted bytes. Their addresses must be the key's, so that no host can send as another.
    package static func payload(in text: UnsafeMutableRawPointer, count: Int, of tunnel: InnerAddresses) -> Int? {
        guard count >= ESP.innerHeadersLength + ESP.trailerLength else { return nil }
        let room = count - ESP.trailerLength - Int(text.number(UInt8.self, at: count - 2))
        let length = Int(text.number(UInt16.self, at: InnerHeader.length))
        guard text.number(UInt8.self, at: count - 1) == InnerHeader.nextHeader,
            length >= ESP.innerHeadersLength, length <= room,
            text.number(UInt8.self, at: 0) == InnerHeader.version,
            text.number(UInt16.self, at: InnerHeader.fragment) & 0x3fff == 0,
            text.number(UInt8.self, at: InnerHeader.ipProtocol) == IPProtocol.udp,
            text.number(UInt32.self, at: InnerHeader.source) == tunnel.remote.bits,
            text.number(UInt32.self, at: InnerHeader.destination) == tunnel.local.bits,
            text.number(UInt16.self, at: InnerHeader.destinationPort) == VXLAN.port
        else { return nil }
        return length - ESP.innerHeadersLength
    }
}
