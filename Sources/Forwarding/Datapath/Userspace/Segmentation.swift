// SPDX-License-Identifier: Apache-2.0
import Wire

/// Cuts a frame into segments for a tunnel, as a card would. It writes the headers of each segment and leaves the payload where it is.
struct Segmentation {
    private let frame: UnsafeMutableRawBufferPointer
    /// Length of each segment's headers, bytes.
    let headerLength: Int
    /// Payload of each segment but the last, bytes.
    private let size: Int
    /// Offsets of the layers of the packet that is cut.
    private let network: Int
    private let transport: Int
    private let isUDP: Bool
    /// Offsets of the packet around it, if a machine sends through a tunnel of its own.
    private let outer: (network: Int, transport: Int)?
    /// Number of segments.
    let count: Int

    /// Largest length of headers, bytes: Ethernet, two tags, two times IPv6, a tunnel's header, and TCP with all options.
    static let longestHeaders = 224

    /// `nil` if the frame doesn't match its offload record. Guests write that record, so every field must be checked.
    init?(_ frame: UnsafeMutableRawBufferPointer, _ layout: PacketLayout, _ offload: Offload) {
        let header = Int(offload.headerLength)
        let size = Int(offload.segmentSize)
        let first = (network: Int(layout.network), transport: Int(layout.transport))
        let transport = offload.hasPartialChecksum ? Int(offload.checksumStart) : first.transport
        isUDP = offload.segmentation & 0x7f == 5
        guard size > 0, header <= Segmentation.longestHeaders, header < frame.count, first.network >= 14,
            first.transport >= first.network + 20, transport >= first.transport,
            transport + (isUDP ? 8 : 20) <= header
        else { return nil }
        if transport == first.transport {
            network = first.network
            outer = nil
        } else {
            // Tunnel headers differ, but the inner IP header is always right before TCP's.
            if transport >= first.transport + 20, frame[transport - 20] == 0x45,
                frame[transport - 11] == IPProtocol.tcp
            {
                network = transport - 20
            } else if transport >= first.transport + 40, frame[transport - 40] >> 4 == 6,
                frame[transport - 34] == IPProtocol.tcp
            {
                network = transport - 40
            } else {
                return nil
            }
            outer = first
        }
        self.frame = frame
        self.size = size
        self.transport = transport
        headerLength = header
        count = (frame.count - header + size - 1) / size
    }

    /// The payload of a segment.
    func payload(_ index: Int) -> UnsafeMutableRawBufferPointer {
        let from = headerLength + index * size
        return UnsafeMutableRawBufferPointer(rebasing: frame[from..<min(from + size, frame.count)])
    }

    /// Writes a segment's headers, with its own lengths and checksums. `out` must have room for ``headerLength`` bytes.
    func writeHeaders(_ index: Int, to out: UnsafeMutableRawBufferPointer) {
        let payload = UnsafeRawBufferPointer(payload(index))
        let total = headerLength + payload.count
        out.copyMemory(from: UnsafeRawBufferPointer(rebasing: frame[..<headerLength]))
        writeLength(of: network, transport, total, index, to: out)
        let checksumAt = transport + (isUDP ? 6 : 16)
        if isUDP {
            out.write16(UInt16(truncatingIfNeeded: total - transport), at: transport + 4)
        } else {
            out.write32(out.read32(transport + 4) &+ UInt32(truncatingIfNeeded: index * size), at: transport + 4)
            // FIN and PSH belong to the last segment, CWR to the first (RFC 3168 section 6.1.2 with segmentation).
            if index < count - 1 { out[transport + 13] &= ~0x09 }
            if index > 0 { out[transport + 13] &= 0x7f }
        }
        out.write16(0, at: checksumAt)
        let sum = checksum(
            from: network, transport, total, isUDP ? IPProtocol.udp : IPProtocol.tcp, out, payload)
        out.write16(sum == 0 && isUDP ? 0xffff : sum, at: checksumAt)
        guard let outer else { return }
        writeLength(of: outer.network, outer.transport, total, index, to: out)
        guard isUDPTunnel(outer) else { return }
        out.write16(UInt16(truncatingIfNeeded: total - outer.transport), at: outer.transport + 4)
        // Most tunnels have no UDP checksum.
        guard out.read16(outer.transport + 6) != 0 else { return }
        out.write16(0, at: outer.transport + 6)
        let whole = checksum(from: outer.network, outer.transport, total, IPProtocol.udp, out, payload)
        out.write16(whole == 0 ? 0xffff : whole, at: outer.transport + 6)
    }

    private func isV6(_ network: Int) -> Bool { frame[network] >> 4 == 6 }

    private func isUDPTunnel(_ layers: (network: Int, transport: Int)) -> Bool {
        frame[layers.network + (isV6(layers.network) ? 6 : 9)] == IPProtocol.udp
    }

    private func writeLength(
        of network: Int, _ transport: Int, _ total: Int, _ index: Int, to out: UnsafeMutableRawBufferPointer
    ) {
        if isV6(network) {
            out.write16(UInt16(truncatingIfNeeded: total - network - 40), at: network + 4)
        } else {
            out.write16(UInt16(truncatingIfNeeded: total - network), at: network + 2)
            out.write16(out.read16(network + 4) &+ UInt16(truncatingIfNeeded: index), at: network + 4)
            out.write16(0, at: network + 10)
            let end = network + Int(frame[network] & 15) * 4
            guard end <= transport else { return }
            out.write16(InternetChecksum.of(UnsafeRawBufferPointer(rebasing: out[network..<end])), at: network + 10)
        }
    }

    /// Checksum of a segment from `transport` on. Its checksum field must be 0.
    private func checksum(
        from network: Int, _ transport: Int, _ total: Int, _ ipProtocol: UInt8, _ out: UnsafeMutableRawBufferPointer,
        _ payload: UnsafeRawBufferPointer
    ) -> UInt16 {
        var sum = InternetChecksum()
        let addresses = isV6(network) ? network + 8..<network + 40 : network + 12..<network + 20
        sum.add(UnsafeRawBufferPointer(rebasing: out[addresses]))
        sum.add(UInt64(ipProtocol))
        sum.add(UInt64(total - transport))
        // Headers have an even length, so the sums of both parts can be added.
        sum.add(UnsafeRawBufferPointer(rebasing: out[transport..<headerLength]))
        sum.add(long: payload)
        return sum.value
    }
}

extension InternetChecksum {
    /// Adds a segment's payload by vector instructions, in less than half the time of ``add(_:)``. That one is faster for headers.
    mutating func add(long bytes: UnsafeRawBufferPointer) {
        // Vectors have no carry. So sum the words' upper halves separately; the wrapped sum then yields that of the lower halves.
        var wrapped = SIMD4<UInt64>()
        var upper = SIMD4<UInt64>()
        let blocks = bytes.count / 32
        for block in 0..<blocks {
            let words = bytes.loadUnaligned(fromByteOffset: block &* 32, as: SIMD4<UInt64>.self)
            wrapped &+= words
            upper &+= words &>> 32
        }
        let lower = wrapped &- (upper &<< 32)
        add(UInt64(bigEndian: (lower &+ upper).wrappedSum()))
        add(UnsafeRawBufferPointer(rebasing: bytes[(blocks * 32)...]))
    }
}

extension Offload {
    /// Completes a partial checksum. Returns false if the frame doesn't match its offload record.
    mutating func completeChecksum(of frame: UnsafeMutableRawBufferPointer) -> Bool {
        guard hasPartialChecksum else { return true }
        let start = Int(checksumStart)
        let at = start + Int(checksumOffset)
        guard start <= frame.count, at + 2 <= frame.count else { return false }
        let isOfSCTP = isOfSCTP
        flags &= ~1
        if isOfSCTP {
            guard at + 4 <= frame.count else { return false }
            var crc = CRC32C()
            frame.storeBytes(of: 0, toByteOffset: at, as: UInt32.self)
            crc.add(UnsafeRawBufferPointer(rebasing: frame[start...]))
            frame.storeBytes(of: crc.value.littleEndian, toByteOffset: at, as: UInt32.self)
            return true
        }
        // The field holds the pseudo header's sum, so the sum over everything is the complete checksum.
        let sum = InternetChecksum.of(UnsafeRawBufferPointer(rebasing: frame[start...]))
        let isUDP = checksumOffset == 6
        frame.write16(sum == 0 && isUDP ? 0xffff : sum, at: at)
        return true
    }

    /// Whether the missing checksum is SCTP's CRC (RFC 9260 section 6.8). A virtio header doesn't tell its kind, but its offset
    /// differs from those of TCP's and UDP's checksums.
    var isOfSCTP: Bool { hasPartialChecksum && checksumOffset == 8 }
}

/// Access to numbers in network order.
extension UnsafeMutableRawBufferPointer {
    @inline(__always)
    func read16(_ offset: Int) -> UInt16 { UInt16(bigEndian: loadUnaligned(fromByteOffset: offset, as: UInt16.self)) }

    @inline(__always)
    func read32(_ offset: Int) -> UInt32 { UInt32(bigEndian: loadUnaligned(fromByteOffset: offset, as: UInt32.self)) }

    @inline(__always)
    func write16(_ value: UInt16, at offset: Int) {
        storeBytes(of: value.bigEndian, toByteOffset: offset, as: UInt16.self)
    }

    @inline(__always)
    func write32(_ value: UInt32, at offset: Int) {
        storeBytes(of: value.bigEndian, toByteOffset: offset, as: UInt32.self)
    }
}
