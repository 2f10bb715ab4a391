// SPDX-License-Identifier: Apache-2.0
import TestSupport
import Testing
import Wire

@testable import Datapath

/// What is cut on one host and joined on another is what was sent.
@Suite struct LargeSegmentTests {
    /// A TCP packet with a partial checksum, as a machine leaves it to be segmented.
    struct Packet {
        var isV6 = false
        var vlan: UInt16?
        var options = 12
        var port: UInt16 = 4000
        var sequence: UInt32 = 1
        var flags: UInt8 = 0x10
        var payload: [UInt8] = []

        var network: Int { vlan == nil ? 14 : 18 }
        var transport: Int { network + (isV6 ? 40 : 20) }
        var header: Int { transport + 20 + options }

        var bytes: [UInt8] {
            var out: [UInt8] = [2, 0, 0, 0, 0, 2, 2, 0, 0, 0, 0, 1]
            func put(_ value: UInt16) { out += [UInt8(value >> 8), UInt8(value & 255)] }
            if let vlan {
                put(0x8100)
                put(vlan)
            }
            let length = 20 + options + payload.count
            if isV6 {
                put(0x86dd)
                out += [0x60, 0, 0, 0]
                put(UInt16(length))
                out += [6, 64] + [UInt8](repeating: 0xfd, count: 16) + [UInt8](repeating: 0xfc, count: 16)
            } else {
                put(0x0800)
                out += [0x45, 0]
                put(UInt16(20 + length))
                out += [0x12, 0x34, 0x40, 0, 64, 6, 0, 0, 10, 0, 0, 1, 10, 0, 0, 2]
                let sum = ~onesSum(Array(out[network..<transport]))
                (out[network + 10], out[network + 11]) = (UInt8(sum >> 8), UInt8(sum & 255))
            }
            put(port)
            put(80)
            put(UInt16(sequence >> 16))
            put(UInt16(sequence & 0xffff))
            out += [0, 0, 0, 9, UInt8((20 + options) / 4) << 4, flags, 1, 0]
            put(onesSum(pseudoHeader(out, length)))
            out += [0, 0] + [UInt8](repeating: 1, count: options) + payload
            return out
        }

        private func pseudoHeader(_ frame: [UInt8], _ length: Int) -> [UInt8] {
            let addresses = isV6 ? frame[(network + 8)..<(network + 40)] : frame[(network + 12)..<(network + 20)]
            return Array(addresses) + [0, 6, UInt8(length >> 8), UInt8(length & 255)]
        }

        /// Whether a frame with these headers has right checksums, added up word by word.
        func isRight(_ frame: [UInt8]) -> Bool {
            let sums = [pseudoHeader(frame, frame.count - transport), Array(frame[transport...])]
            let isIPRight = isV6 || onesSum(Array(frame[network..<transport])) == 0xffff
            return isIPRight && onesSum(sums.flatMap(\.self)) == 0xffff
        }

        func offload(size: Int) -> Offload {
            var offload = Offload()
            offload.flags = 1
            offload.segmentation = isV6 ? 4 : 1
            offload.headerLength = UInt16(header)
            offload.segmentSize = UInt16(size)
            offload.checksumStart = UInt16(transport)
            offload.checksumOffset = 16
            return offload
        }
    }

    /// The frames that a frame is on the wire.
    private func cut(_ frame: [UInt8], _ offload: Offload) throws -> [[UInt8]] {
        var frame = frame
        return try frame.withUnsafeMutableBytes { bytes in
            if offload.segmentation == 0 {
                var offload = offload
                let isComplete = offload.completeChecksum(of: bytes)
                #expect(isComplete)
                return [Array(bytes)]
            }
            var layout = PacketLayout()
            _ = FlowKey(parsing: UnsafeRawBufferPointer(bytes).bytes, layout: &layout)
            let segments = try #require(Segmentation(bytes, layout, offload))
            return (0..<segments.count).map { index in
                var headers = [UInt8](repeating: 0, count: segments.headerLength)
                headers.withUnsafeMutableBytes { segments.writeHeaders(index, to: $0) }
                return headers + Array(segments.payload(index))
            }
        }
    }

    /// A frame without IPv4's id, which says nothing of what may not be fragmented (RFC 6864 section 4.1), and its checksum.
    private func withoutID(_ frame: [UInt8]) -> [UInt8] {
        var frame = frame
        if frame[12] == 8 { for index in [18, 19, 24, 25] { frame[index] = 0 } }
        return frame
    }

    /// What a joiner makes of frames that come by one tunnel.
    private func join(_ frames: [[UInt8]], mtu: Int = 1450) -> [(frame: [UInt8], offload: Offload)] {
        var joiner = SegmentJoiner()
        var out: [(frame: [UInt8], offload: Offload)] = []
        let room = 70_000
        let memory = UnsafeMutableRawPointer.allocate(byteCount: frames.count * room, alignment: 16)
        defer { memory.deallocate() }
        func take(_ frame: TunneledFrame, _ offload: Offload) { out.append((Array(frame.bytes), offload)) }
        for (index, frame) in frames.enumerated() {
            let start = memory + index * room
            start.copyMemory(from: frame, byteCount: frame.count)
            joiner.add(
                TunneledFrame(
                    start: start, count: frame.count, headroom: 0, tailroom: room - frame.count, id: 5, source: 1,
                    destination: 0,
                    mtu: mtu), take)
        }
        joiner.finish(take)
        return out
    }

    @Test func `segments have headers and checksums of their own, and joined again they are the frame that was cut`()
        throws
    {
        var random = SeededRandom(seed: SeededRandom.seed)
        for _ in 0..<200 {
            var packet = Packet()
            packet.isV6 = .random(using: &random)
            packet.vlan = Bool.random(using: &random) ? 7 : nil
            packet.options = [0, 12, 40].randomElement(using: &random) ?? 0
            packet.sequence = .max - .random(in: 0...9000, using: &random)
            packet.flags = Bool.random(using: &random) ? 0x10 : 0x18
            packet.payload = (0..<Int.random(in: 1...40_000, using: &random)).map { UInt8(truncatingIfNeeded: $0 &* 7) }
            let size = Int.random(in: 500...1400, using: &random)
            let segments = try cut(packet.bytes, packet.offload(size: size))
            #expect(segments.count == (packet.payload.count + size - 1) / size)
            #expect(segments.allSatisfy(packet.isRight), "seed \(SeededRandom.seed)")
            #expect(segments.flatMap { $0[packet.header...] } == packet.payload)

            let joined = join(segments)
            #expect(joined.count == 1, "seed \(SeededRandom.seed)")
            if segments.count > 1 {
                #expect(joined.first?.frame == packet.bytes && joined.first?.offload == packet.offload(size: size))
            } else {
                #expect(joined.first?.frame == segments[0] && joined.first?.offload == Offload())
            }
        }
    }

    @Test func `whatever comes by a tunnel goes on as it came, in its order`() throws {
        var random = SeededRandom(seed: SeededRandom.seed)
        for _ in 0..<300 {
            var next: [UInt32] = [1, 70_000, 9]
            var wire: [[UInt8]] = []
            while wire.count < 60 {
                var packet = Packet()
                let flow = Int.random(in: 0..<3, using: &random)
                packet.isV6 = flow == 2
                packet.port = UInt16(4000 + flow)
                packet.sequence = next[flow]
                packet.flags = [0x10, 0x10, 0x10, 0x18, 0x11, 0x90].randomElement(using: &random) ?? 0
                packet.payload = [UInt8](repeating: 3, count: [0, 20, 900, 4000].randomElement(using: &random) ?? 0)
                next[flow] &+= UInt32(packet.payload.count)
                var offload = packet.offload(size: 1000)
                if packet.payload.isEmpty { (offload.segmentation, offload.segmentSize) = (0, 0) }
                var segments = try cut(packet.bytes, offload)
                // Lost, doubled, spoiled on the way.
                let place = Int.random(in: 0..<segments.count, using: &random)
                switch Int.random(in: 0..<12, using: &random) {
                case 0: segments.remove(at: place)
                case 1: segments.insert(segments[place], at: place)
                case 2: segments[place][packet.header - 1] ^= 0x40
                case 3: segments[place] = Array(segments[place].prefix(60))
                default: break
                }
                wire += segments
            }
            let joined = join(wire)
            #expect(joined.count < wire.count)
            let sent = try joined.flatMap { try cut($0.frame, $0.offload) }
            #expect(sent.map(withoutID) == wire.map(withoutID), "seed \(SeededRandom.seed)")
        }
    }

    @Test func `what the kernel joined without a word is cut to what the tunnel takes`() throws {
        for isV6 in [false, true] {
            var packet = Packet(isV6: isV6)
            packet.flags = 0x19
            packet.payload = (0..<20_000).map { UInt8(truncatingIfNeeded: $0) }
            let found = try #require(join([packet.bytes]).first)
            #expect(found.offload == packet.offload(size: 1450 - (packet.header - 14)))
            // A short one is whole, but for its checksum.
            packet.payload = [1, 2, 3]
            let short = try #require(join([packet.bytes]).first)
            #expect(short.offload.hasPartialChecksum && short.offload.segmentation == 0)
            #expect(packet.isRight(try cut(short.frame, short.offload)[0]))
        }
    }

    @Test func `a packet in a machine's own tunnel is cut inside, and both headers say so`() throws {
        var inner = Packet()
        inner.payload = (0..<5000).map { UInt8(truncatingIfNeeded: $0) }
        let frame = inner.bytes
        var outer: [UInt8] = [2, 0, 0, 0, 0, 4, 2, 0, 0, 0, 0, 3, 8, 0, 0x45, 0]
        let length = 36 + frame.count
        outer += [UInt8(length >> 8), UInt8(length & 255), 0, 1, 0, 0, 64, 17, 0, 0, 10, 9, 0, 1, 10, 9, 0, 2]
        outer += [
            0x90, 0, 0x12, 0xb5, UInt8((length - 20) >> 8), UInt8((length - 20) & 255), 0, 0, 8, 0, 0, 0, 0, 0, 7, 0,
        ]
        var offload = inner.offload(size: 1300)
        offload.headerLength += 50
        offload.checksumStart += 50
        let segments = try cut(outer + frame, offload)
        #expect(segments.count == 4)
        for segment in segments {
            #expect(inner.isRight(Array(segment[50...])))
            #expect(onesSum(Array(segment[14..<34])) == 0xffff)
            #expect(Int(segment[16]) << 8 | Int(segment[17]) == segment.count - 14)
            #expect(Int(segment[38]) << 8 | Int(segment[39]) == segment.count - 34)
        }
        #expect(segments.flatMap { $0[(50 + inner.header)...] } == inner.payload)
    }

    @Test(arguments: [0, 1, 31, 32, 33, 1398, 65_535])
    func `a long sum equals a plain one, whatever carries`(count: Int) {
        let mixed = (0..<count).map { UInt8(truncatingIfNeeded: $0 * $0 / 7) }
        for bytes in [mixed, [UInt8](repeating: 0xff, count: count)] {
            var sum = InternetChecksum()
            bytes.withUnsafeBytes { sum.add(long: $0) }
            #expect(sum.value == bytes.withUnsafeBytes { InternetChecksum.of($0) })
        }
    }

    @Test func `SCTP has its own sum`() {
        // Port 1 to 2, tag 3, and a chunk; the sum was worked out bit by bit.
        var packet: [UInt8] = [0, 1, 0, 2, 0, 0, 0, 3, 0, 0, 0, 0, 10, 0, 0, 4]
        var offload = Offload()
        (offload.flags, offload.checksumOffset) = (1, 8)
        let isComplete = packet.withUnsafeMutableBytes { offload.completeChecksum(of: $0) }
        #expect(isComplete)
        var crc = UInt32.max
        for byte in [0, 1, 0, 2, 0, 0, 0, 3, 0, 0, 0, 0, 10, 0, 0, 4] as [UInt8] {
            crc ^= UInt32(byte)
            for _ in 0..<8 { crc = crc & 1 == 1 ? crc >> 1 ^ 0x82f6_3b78 : crc >> 1 }
        }
        #expect(Array(packet[8..<12]) == (0..<4).map { UInt8(truncatingIfNeeded: ~crc >> (8 * $0)) })
        #expect(!offload.hasPartialChecksum)
    }

    @Test func `an offload that makes no sense makes no segments`() {
        var random = SeededRandom(seed: SeededRandom.seed)
        var packet = Packet()
        packet.payload = [UInt8](repeating: 1, count: 3000)
        for _ in 0..<20_000 {
            var frame = Array(packet.bytes.prefix(Int.random(in: 14...3000, using: &random)))
            var offload = packet.offload(size: .random(in: 0...1500, using: &random))
            if Bool.random(using: &random) { offload.checksumStart = .random(in: 0...3100, using: &random) }
            if Bool.random(using: &random) { offload.headerLength = .random(in: 0...400, using: &random) }
            frame[Int.random(in: 0..<frame.count, using: &random)] = .random(in: 0...255, using: &random)
            frame.withUnsafeMutableBytes { bytes in
                var layout = PacketLayout()
                _ = FlowKey(parsing: UnsafeRawBufferPointer(bytes).bytes, layout: &layout)
                guard let segments = Segmentation(bytes, layout, offload) else { return }
                let room = UnsafeMutableRawBufferPointer.allocate(byteCount: segments.headerLength, alignment: 16)
                defer { room.deallocate() }
                for index in 0..<segments.count {
                    segments.writeHeaders(index, to: room)
                    #expect(!segments.payload(index).isEmpty)
                }
            }
        }
    }
}

/// Ones' complement sum of 16-bit words (RFC 1071), the plain way.
private func onesSum(_ bytes: [UInt8]) -> UInt16 {
    var sum = 0
    for index in stride(from: 0, to: bytes.count, by: 2) {
        sum += Int(bytes[index]) << 8 | (index + 1 < bytes.count ? Int(bytes[index + 1]) : 0)
        sum = sum & 0xffff + sum >> 16
    }
    return UInt16(sum)
}
