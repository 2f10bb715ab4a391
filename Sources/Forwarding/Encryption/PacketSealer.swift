// SPDX-License-Identifier: Apache-2.0
import Synchronization
import Wire

/// A sending key with its sequence numbers, which are the nonces. All threads share it, so none takes a number twice.
package final class SendingKey: Sendable {
    package let association: SecurityAssociation
    private let installed: UInt64
    fileprivate let nextSequence: Atomic<UInt64>

    package init(_ key: HandedKey) {
        association = key.association
        installed = key.installed
        nextSequence = Atomic(key.nextSequence)
    }

    package var state: HandedKey {
        HandedKey(association, nextSequence: nextSequence.load(ordering: .relaxed), installed: installed)
    }
}

/// Offsets in the encrypted headers of IPv4 and UDP, bytes.
enum InnerHeader {
    static let tos = 1
    static let length = 2
    static let fragment = 6
    static let ttl = 8
    static let ipProtocol = 9
    static let checksum = 10
    static let source = 12
    static let destination = 16
    static let sourcePort = 20
    static let destinationPort = 22
    static let udpLength = 24

    /// The first byte of IPv4 without options, and the number of IPv4 as ESP's next header.
    static let version: UInt8 = 0x45
    static let nextHeader: UInt8 = 4
}

/// Makes the ``ESP`` packets of one key on one thread.
package final class PacketSealer {
    package let key: SendingKey
    private let cipher: PacketCipher

    /// Bytes before the payload, and the most that are added in all.
    package static let payloadOffset = ESP.headerLength + ESP.innerHeadersLength
    package static let mostOverhead = payloadOffset + 3 + ESP.trailerLength + ESP.tagLength

    package init(_ key: SendingKey) {
        self.key = key
        cipher = PacketCipher(key.association)
    }

    /// Makes a packet around a VXLAN packet that lies at ``payloadOffset``.
    ///
    /// - Returns: its length; `nil` if it must not be sent.
    package func seal(_ packet: UnsafeMutableRawPointer, payload: Int, tos: UInt8) -> Int? {
        guard let innerLength = UInt16(exactly: ESP.innerHeadersLength + payload) else { return nil }
        let sequence = key.nextSequence.add(1, ordering: .relaxed).oldValue
        packet.put(key.association.id.spi, at: 0)
        packet.put(UInt32(truncatingIfNeeded: sequence), at: 4)
        packet.put(sequence, at: 8)
        writeInnerHeaders(packet + ESP.headerLength, length: innerLength, tos: tos)
        let trailer = Self.payloadOffset + payload
        let padding = -(trailer + ESP.trailerLength) & 3
        // Padding counts from 1 (RFC 4303 section 2.4). The rest of the trailer and the tag overwrite what is too much.
        packet.put(UInt32(0x0102_0300), at: trailer)
        packet.put(UInt8(padding), at: trailer + padding)
        packet.put(InnerHeader.nextHeader, at: trailer + padding + 1)
        let count = trailer + padding + ESP.trailerLength + ESP.tagLength
        return cipher.apply(to: packet, count: count, sequence: sequence) ? count : nil
    }

    private func writeInnerHeaders(_ start: UnsafeMutableRawPointer, length: UInt16, tos: UInt8) {
        let tunnel = key.association.id.tunnel
        start.initializeMemory(as: UInt8.self, repeating: 0, count: ESP.innerHeadersLength)
        start.put(InnerHeader.version, at: 0)
        start.put(tos, at: InnerHeader.tos)
        start.put(length, at: InnerHeader.length)
        start.put(UInt8(64), at: InnerHeader.ttl)
        start.put(IPProtocol.udp, at: InnerHeader.ipProtocol)
        start.put(tunnel.local.bits, at: InnerHeader.source)
        start.put(tunnel.remote.bits, at: InnerHeader.destination)
        start.put(InternetChecksum.of(UnsafeRawBufferPointer(start: start, count: 20)), at: InnerHeader.checksum)
        start.put(VXLAN.port, at: InnerHeader.sourcePort)
        start.put(VXLAN.port, at: InnerHeader.destinationPort)
        start.put(length - 20, at: InnerHeader.udpLength)
    }
}

/// Numbers in network order.
extension UnsafeMutableRawPointer {
    @inline(__always)
    func put<Number: FixedWidthInteger & BitwiseCopyable>(_ number: Number, at offset: Int) {
        storeBytes(of: number.bigEndian, toByteOffset: offset, as: Number.self)
    }

    @inline(__always)
    func number<Number: FixedWidthInteger & BitwiseCopyable>(_: Number.Type, at offset: Int) -> Number {
        Number(bigEndian: loadUnaligned(fromByteOffset: offset, as: Number.self))
    }
}
