// SPDX-License-Identifier: Apache-2.0
import TestSupport
import Testing
import Wire

/// Segments of connections that end in this process.
@Suite struct TCPSegmentTests {
    private func bytes(_ segment: TCPSegment) -> [UInt8] {
        let address = IPAddress(IPv4Address(bits: 0x0a00_0001))
        let frame = Frame.tcp(
            etherSource: .zero, etherDestination: .zero, source: address, destination: address, sourcePort: 1,
            destinationPort: 2, sequence: segment.sequence, acknowledgement: segment.acknowledgement,
            flags: UInt8(segment.flags), window: segment.window, maximumSegmentSize: segment.maximumSegmentSize,
            data: segment.data)
        return Array(frame[34...])
    }

    @Test func `a segment is read as it was written`() {
        let syn = TCPSegment(sequence: 0xffff_fffe, flags: TCPFlags.syn, window: 64, maximumSegmentSize: 1460)
        let data = TCPSegment(
            sequence: 7, acknowledgement: 9, flags: TCPFlags.ack | TCPFlags.fin, window: 0xffff, data: [1, 2, 3])
        #expect(TCPSegment(bytes(syn)) == syn && syn.length == 1)
        #expect(TCPSegment(bytes(data)) == data && data.length == 4)
        // Options as Linux sends them: size, SACK, time stamps, padding, window scale.
        var linux = bytes(syn)
        linux[12] = 0xa0
        linux += [4, 2, 8, 10, 0, 0, 0, 1, 0, 0, 0, 0, 1, 3, 3, 7]
        #expect(TCPSegment(linux) == syn)
        #expect(TCPSegment(Array(linux.dropLast())) == nil)
    }

    @Test func `what belongs to no connection is reset`() {
        let syn = TCPSegment(sequence: 0xffff_ffff, flags: TCPFlags.syn)
        #expect(syn.reset == TCPSegment(sequence: 0, acknowledgement: 0, flags: TCPFlags.rst | TCPFlags.ack))
        let data = TCPSegment(sequence: 7, acknowledgement: 9, flags: TCPFlags.ack, data: [1])
        #expect(data.reset == TCPSegment(sequence: 9, flags: TCPFlags.rst) && data.reset?.reset == nil)
    }

    @Test func `noise is read or not, and never traps`() {
        var random = SeededRandom(seed: SeededRandom.seed)
        for _ in 0..<5000 {
            let count = Int.random(in: 0...70, using: &random)
            _ = TCPSegment((0..<count).map { _ in UInt8.random(in: 0...255, using: &random) })
        }
    }
}
