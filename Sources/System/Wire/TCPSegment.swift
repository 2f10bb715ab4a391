// SPDX-License-Identifier: Apache-2.0

/// A TCP segment without its ports (RFC 9293 section 3.1), for connections that end in this process. Parsing never traps,
/// whatever the bytes. The checksum isn't verified, because machines leave it to their network card, which is virtual here.
package struct TCPSegment: Sendable, Equatable {
    package var sequence: UInt32
    package var acknowledgement: UInt32 = 0
    /// ``TCPFlags``.
    package var flags: UInt16
    package var window: UInt16 = 0
    /// The largest segment that the sender can receive, bytes of data. An option of segments with SYN.
    package var maximumSegmentSize: UInt16?
    package var data: [UInt8] = []

    package init(
        sequence: UInt32, acknowledgement: UInt32 = 0, flags: UInt16, window: UInt16 = 0,
        maximumSegmentSize: UInt16? = nil, data: [UInt8] = []
    ) {
        (self.sequence, self.acknowledgement, self.flags) = (sequence, acknowledgement, flags)
        (self.window, self.maximumSegmentSize, self.data) = (window, maximumSegmentSize, data)
    }

    /// Reads a segment from its source port on; `nil` when its header is cut off.
    package init?(_ bytes: [UInt8]) {
        guard bytes.count >= 20 else { return nil }
        let header = Int(bytes[12] >> 4) * 4
        guard header >= 20, header <= bytes.count else { return nil }
        func half(_ at: Int) -> UInt16 { UInt16(bytes[at]) << 8 | UInt16(bytes[at + 1]) }
        sequence = UInt32(half(4)) << 16 | UInt32(half(6))
        acknowledgement = UInt32(half(8)) << 16 | UInt32(half(10))
        flags = UInt16(bytes[13])
        window = half(14)
        data = Array(bytes[header...])
        // Options have a kind and a length, except the end (0) and padding (1).
        var at = 20
        while at + 1 < header, bytes[at] != 0 {
            if bytes[at] == 1 {
                at += 1
                continue
            }
            let length = Int(bytes[at + 1])
            guard length >= 2, at + length <= header else { break }
            if bytes[at] == 2, length == 4 { maximumSegmentSize = half(at + 2) }
            at += length
        }
    }

    /// Number of sequence numbers that the segment uses (SEG.LEN): SYN and FIN count as a byte each.
    package var length: Int {
        data.count + (flags & TCPFlags.syn != 0 ? 1 : 0) + (flags & TCPFlags.fin != 0 ? 1 : 0)
    }

    /// The reset that answers a segment without a connection (section 3.10.7.1); `nil` for a reset.
    package var reset: TCPSegment? {
        if flags & TCPFlags.rst != 0 { return nil }
        if flags & TCPFlags.ack != 0 { return TCPSegment(sequence: acknowledgement, flags: TCPFlags.rst) }
        return TCPSegment(
            sequence: 0, acknowledgement: sequence &+ UInt32(truncatingIfNeeded: length),
            flags: TCPFlags.rst | TCPFlags.ack)
    }
}
