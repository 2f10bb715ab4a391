// SPDX-License-Identifier: Apache-2.0

extension Frame {
    /// Fragments an IPv4 packet as a router does (RFC 791 section 3.2). Packets that fit or aren't IPv4 stay whole.
    ///
    /// - Parameter size: limit for each fragment, layer 3 bytes.
    package static func fragments(_ frame: [UInt8], size: Int) -> [[UInt8]] {
        var layout = PacketLayout()
        let key = frame.withUnsafeBytes { FlowKey(parsing: $0.bytes, layout: &layout) }
        let network = Int(layout.network)
        guard key.etherType == EtherType.ipv4, layout.networkLength > size else { return [frame] }
        let header = Int(frame[network] & 15) * 4
        let end = min(frame.count, network + layout.networkLength)
        // Offsets count in units of eight bytes.
        let step = (size - header) / 8 * 8
        guard step > 0 else { return [frame] }
        let field = UInt16(frame[network + 6]) << 8 | UInt16(frame[network + 7])
        return stride(from: network + header, to: end, by: step).map { start in
            var piece = Array(frame[..<(network + header)])
            piece += frame[start..<min(start + step, end)]
            func write(_ value: UInt16, at offset: Int) {
                (piece[network + offset], piece[network + offset + 1]) = (UInt8(value >> 8), UInt8(value & 0xff))
            }
            let isLast = start + step >= end
            let offset = UInt16((start - network - header) / 8)
            write(UInt16(piece.count - network), at: 2)
            write((field & 0x1fff) + offset | field & 0xe000 | (isLast ? 0 : 0x2000), at: 6)
            write(0, at: 10)
            write(piece[network..<(network + header)].withUnsafeBytes { InternetChecksum.of($0) }, at: 10)
            return piece
        }
    }
}
