// SPDX-License-Identifier: Apache-2.0
import Glibc
import Wire

/// A frame that arrived through a tunnel, with fields of its outer headers.
struct TunneledFrame {
    var start: UnsafeMutableRawPointer
    var count: Int
    /// Bytes before `start`, and behind the frame, that may be overwritten.
    var headroom: Int
    var tailroom: Int
    /// GRE key or VNI.
    var id: UInt32
    /// Source address of the tunnel packet, host order.
    var source: UInt32
    var destination: UInt32
    var tos: UInt8 = 0
    var ttl: UInt8 = 0
    /// Size of the largest layer 3 packet that fits into a tunnel packet, bytes.
    var mtu: Int

    var bytes: UnsafeMutableRawBufferPointer { UnsafeMutableRawBufferPointer(start: start, count: count) }
}

/// Joins consecutive TCP segments from a tunnel into one large frame for the machine behind a port. The kernel does the same for
/// packets that a card receives. Most of the gain needs both this and ``Segmentation`` at the sender.
///
/// It also recognizes packets that the kernel joined already. GRE packets come out of their raw socket up to 64 KiB long, without a
/// note that they were joined. Their checksum then covers the pseudo header only.
struct SegmentJoiner {
    private var run: TunneledFrame?
    private var first = Segment()
    /// Sequence number of the segment that continues the run.
    private var next: UInt32 = 0
    private var segments = 0
    private var isOpen = false

    /// Offsets of the headers of a TCP or UDP packet without IP options or extension headers.
    private struct Segment {
        var network = 0
        var transport = 0
        /// Length of all headers, bytes.
        var header = 0
        var isTCP = false
        var isV6 = false
        var payload = 0

        var checksum: Int { transport + (isTCP ? 16 : 6) }

        init() {}

        /// `nil` for fragments, IP options, padding, and all protocols but TCP and UDP.
        @inline(__always)
        init?(_ frame: UnsafeMutableRawBufferPointer) {
            guard frame.count >= 14 + 28 else { return nil }
            network = frame.read16(12) == EtherType.vlan ? 18 : 14
            let type = frame.read16(network - 2)
            let ipProtocol: UInt8
            if type == EtherType.ipv4, frame.count >= network + 28, frame[network] == 0x45,
                frame.read16(network + 6) & 0x3fff == 0, network + Int(frame.read16(network + 2)) == frame.count
            {
                transport = network + 20
                ipProtocol = frame[network + 9]
            } else if type == EtherType.ipv6, frame.count >= network + 48,
                network + 40 + Int(frame.read16(network + 4)) == frame.count
            {
                isV6 = true
                transport = network + 40
                ipProtocol = frame[network + 6]
            } else {
                return nil
            }
            isTCP = ipProtocol == IPProtocol.tcp
            let least = isTCP ? 20 : 8
            guard isTCP || ipProtocol == IPProtocol.udp, transport + least <= frame.count else { return nil }
            header = transport + (isTCP ? Int(frame[transport + 12] >> 4) * 4 : 8)
            guard header >= transport + least, header <= frame.count else { return nil }
            payload = frame.count - header
        }
    }

    /// Takes a frame. Calls `body` with the frames that are complete by then, in order of arrival.
    @inline(__always)
    mutating func add(_ frame: TunneledFrame, _ body: (TunneledFrame, Offload) -> Void) {
        guard let segment = Segment(frame.bytes) else {
            finish(body)
            body(frame, Offload())
            return
        }
        if continues(frame, segment), hasChecksum(frame, segment) {
            append(frame, segment)
            return
        }
        finish(body)
        if hasPartialChecksum(frame, segment) {
            let isJoined = segment.isTCP && frame.count - segment.network > frame.mtu
            body(frame, offload(frame, segment, size: isJoined ? frame.mtu - (segment.header - segment.network) : 0))
            return
        }
        guard segment.isTCP, segment.payload > 0 else {
            body(frame, Offload())
            return
        }
        run = frame
        first = segment
        segments = 1
        next = frame.bytes.read32(segment.transport + 4) &+ UInt32(truncatingIfNeeded: segment.payload)
        // Only a segment with no flag but ACK can be continued: PSH ends a run. A wrong checksum must stay wrong, so don't join that frame.
        isOpen = frame.bytes[segment.transport + 13] == 0x10 && hasChecksum(frame, segment)
    }

    /// Calls `body` with the current run, if there is one.
    @inline(__always)
    mutating func finish(_ body: (TunneledFrame, Offload) -> Void) {
        guard let frame = run else { return }
        run = nil
        guard segments > 1 else {
            body(frame, Offload())
            return
        }
        let bytes = frame.bytes
        let length = frame.count - first.network
        if first.isV6 {
            bytes.write16(UInt16(truncatingIfNeeded: length - 40), at: first.network + 4)
        } else {
            bytes.write16(UInt16(truncatingIfNeeded: length), at: first.network + 2)
            bytes.write16(0, at: first.network + 10)
            let header = UnsafeRawBufferPointer(rebasing: bytes[first.network..<first.transport])
            bytes.write16(InternetChecksum.of(header), at: first.network + 10)
        }
        bytes.write16(pseudoHeader(frame, first).folded, at: first.checksum)
        body(frame, offload(frame, first, size: first.payload))
    }

    private func offload(_ frame: TunneledFrame, _ segment: Segment, size: Int) -> Offload {
        var offload = Offload()
        offload.flags = 1
        offload.checksumStart = UInt16(truncatingIfNeeded: segment.transport)
        offload.checksumOffset = UInt16(truncatingIfNeeded: segment.checksum - segment.transport)
        if size > 0 {
            offload.segmentation = segment.isV6 ? 4 : 1
            offload.segmentSize = UInt16(truncatingIfNeeded: size)
            offload.headerLength = UInt16(truncatingIfNeeded: segment.header)
        }
        return offload
    }

    private func continues(_ frame: TunneledFrame, _ segment: Segment) -> Bool {
        guard isOpen, let run, segment.isTCP, segment.header == first.header, segment.network == first.network,
            segment.payload > 0, segment.payload <= first.payload, segment.payload <= run.tailroom,
            run.count - first.network + segment.payload <= 65_535, frame.id == run.id, frame.source == run.source,
            frame.tos == run.tos, frame.ttl == run.ttl, frame.bytes.read32(segment.transport + 4) == next,
            frame.bytes[segment.transport + 13] & ~0x08 == 0x10
        else { return false }
        func isSame(_ from: Int, _ to: Int) -> Bool { memcmp(frame.start + from, run.start + from, to - from) == 0 }
        let network = segment.network
        // Lengths may differ, IPv4's id and checksum, and TCP's sequence number, flags and checksum.
        let isSameIP =
            segment.isV6
            ? isSame(network, network + 4) && isSame(network + 6, segment.transport)
            : isSame(network, network + 2) && isSame(network + 6, network + 10)
                && isSame(network + 12, segment.transport)
        return isSame(0, network) && isSameIP && isSame(segment.transport, segment.transport + 4)
            && isSame(segment.transport + 8, segment.transport + 13)
            && isSame(segment.transport + 14, segment.transport + 16)
            && isSame(segment.transport + 18, segment.header)
    }

    private mutating func append(_ frame: TunneledFrame, _ segment: Segment) {
        guard var run else { return }
        let flags = frame.bytes[segment.transport + 13]
        (run.start + run.count).copyMemory(from: frame.start + segment.header, byteCount: segment.payload)
        run.count += segment.payload
        run.tailroom -= segment.payload
        run.bytes[first.transport + 13] |= flags
        self.run = run
        next = next &+ UInt32(truncatingIfNeeded: segment.payload)
        segments += 1
        isOpen = flags == 0x10 && segment.payload == first.payload
    }

    private func pseudoHeader(_ frame: TunneledFrame, _ segment: Segment) -> InternetChecksum {
        let addresses =
            segment.isV6
            ? segment.network + 8..<segment.network + 40 : segment.network + 12..<segment.network + 20
        var sum = InternetChecksum()
        sum.add(UnsafeRawBufferPointer(rebasing: frame.bytes[addresses]))
        sum.add(UInt64(segment.isTCP ? IPProtocol.tcp : IPProtocol.udp))
        sum.add(UInt64(frame.count - segment.transport))
        return sum
    }

    /// Whether the checksum field holds the pseudo header's sum only, because a host on the path left the rest to its card. One
    /// complete checksum in 65,536 looks the same, but is right in both cases.
    private func hasPartialChecksum(_ frame: TunneledFrame, _ segment: Segment) -> Bool {
        frame.bytes.read16(segment.checksum) == pseudoHeader(frame, segment).folded
    }

    private func hasChecksum(_ frame: TunneledFrame, _ segment: Segment) -> Bool {
        var sum = pseudoHeader(frame, segment)
        sum.add(long: UnsafeRawBufferPointer(rebasing: frame.bytes[segment.transport...]))
        return sum.folded == 0xffff
    }
}
