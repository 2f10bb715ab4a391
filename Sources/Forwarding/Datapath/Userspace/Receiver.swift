// SPDX-License-Identifier: Apache-2.0
import CLinux
import Encryption
import Glibc
import Wire

/// Reads bursts of frames for a worker, into buffers of its own. The kernel writes frames of packet sockets into a ring, in the
/// sender's time. Frames that are too large for its slots come from the socket's queue, and keep their place in the order.
final class Receiver {
    private let frames: UnsafeMutableRawPointer
    private let messages: UnsafeMutablePointer<cl_message>
    private let pieces: UnsafeMutablePointer<iovec>
    private let heads: UnsafeMutablePointer<cl_offload>
    private let names: UnsafeMutableRawPointer
    private let controls: UnsafeMutableRawPointer
    private let slots: UnsafeMutablePointer<cl_ring_frame>
    /// Frames read from the queue because they are too large for a slot: the index of the next one, and their number.
    private var nextQueued = 0
    private var queuedCount = 0
    /// Consecutive reads that found a ring empty, by socket.
    private var emptyWakeUps: [Int32: Int] = [:]
    private static let maxEmptyWakeUps = 100_000
    private var joiner = SegmentJoiner()
    /// The sources whose tunnel packets count.
    var sources = SourceCheck(nil)
    /// Tunnel packets of other sources.
    private(set) var strangers: UInt64 = 0
    let opener = PacketOpener()

    /// Bytes before a frame in a slot that may be overwritten once its virtio header is read: that header, and what `cl_ring_open`
    /// reserves.
    private static let slotHeadroom = 24
    private static let nameSize = 16
    private static let controlSize = CL_CONTROL_SIZE

    init() {
        let n = UserspaceLimits.burst
        frames = .allocate(byteCount: n * UserspaceLimits.stride, alignment: 64)
        messages = .allocate(capacity: n)
        pieces = .allocate(capacity: 2 * n)
        heads = .allocate(capacity: n)
        names = .allocate(byteCount: n * Receiver.nameSize, alignment: 16)
        controls = .allocate(byteCount: n * Receiver.controlSize, alignment: 16)
        heads.initialize(repeating: cl_offload(), count: n)
        slots = .allocate(capacity: n)
        slots.initialize(repeating: cl_ring_frame(), count: n)
        for index in 0..<n {
            (pieces + 2 * index).initialize(
                to: iovec(iov_base: heads + index, iov_len: MemoryLayout<cl_offload>.size))
            (pieces + 2 * index + 1).initialize(
                to: iovec(iov_base: frame(index), iov_len: UserspaceLimits.frameSize))
            (messages + index).initialize(
                to: cl_message(
                    name: nil, name_length: 0, iov: nil, iov_count: 0, control: nil, control_length: 0, flags: 0,
                    padding: 0,
                    length: 0))
        }
    }

    deinit {
        frames.deallocate()
        messages.deallocate()
        pieces.deallocate()
        heads.deallocate()
        names.deallocate()
        controls.deallocate()
        slots.deallocate()
    }

    private func frame(_ index: Int) -> UnsafeMutableRawPointer {
        frames + index * UserspaceLimits.stride + UserspaceLimits.headroom
    }

    /// Reads up to a burst and returns the number of frames. Pass all of them to `forEachFrame`, then call `release`.
    func receive(_ port: WorkerPort) -> Int {
        guard port.encapsulation == .none else {
            return readQueue(port.descriptor, upTo: UserspaceLimits.burst, isPacket: false)
        }
        guard let ring = port.ring else { return 0 }
        let count = Int(cl_ring_peek(ring, slots, UInt32(UserspaceLimits.burst)))
        if count == 0 {
            clearWakeUp(of: port.descriptor)
            return 0
        }
        if !emptyWakeUps.isEmpty { emptyWakeUps[port.descriptor] = nil }
        var queued = 0
        for index in 0..<count where slots[index].is_queued != 0 { queued += 1 }
        nextQueued = 0
        queuedCount = queued == 0 ? 0 : readQueue(port.descriptor, upTo: queued, isPacket: true)
        return count
    }

    /// Removes the reason why a socket with an empty ring may be readable: an interface error, or a queued frame without a slot.
    ///
    /// The kernel queues a large frame just before it fills the slot. Discarding that frame would also reorder the following ones,
    /// so the queue is emptied only after the slot has failed to appear for a long time.
    private func clearWakeUp(of descriptor: Int32) {
        var (error, length) = (Int32(0), socklen_t(MemoryLayout<Int32>.size))
        getsockopt(descriptor, SOL_SOCKET, SO_ERROR, &error, &length)
        emptyWakeUps[descriptor, default: 0] += 1
        guard emptyWakeUps[descriptor] == Self.maxEmptyWakeUps else { return }
        emptyWakeUps[descriptor] = nil
        _ = readQueue(descriptor, upTo: UserspaceLimits.burst, isPacket: true)
    }

    /// Whether a ring has no frames.
    func isEmpty(_ ring: UnsafePointer<cl_ring>) -> Bool { cl_ring_peek(ring, slots, 1) == 0 }

    /// Returns the slots of a burst to the kernel. Frames that are queued for sending must have been sent.
    func release(_ port: WorkerPort, _ count: Int) {
        if let ring = port.ring { cl_ring_release(ring, UInt32(count)) }
    }

    private func readQueue(_ descriptor: Int32, upTo limit: Int, isPacket: Bool) -> Int {
        for index in 0..<limit {
            // The kernel overwrites the lengths with those of the received data.
            messages[index].iov = pieces + (isPacket ? 2 * index : 2 * index + 1)
            messages[index].iov_count = isPacket ? 2 : 1
            messages[index].control = isPacket ? nil : controls + index * Receiver.controlSize
            messages[index].control_length = isPacket ? 0 : Receiver.controlSize
            messages[index].name = isPacket ? nil : names + index * Receiver.nameSize
            messages[index].name_length = isPacket ? 0 : UInt32(Receiver.nameSize)
        }
        return max(0, Int(cl_receive(descriptor, messages, UInt32(limit))))
    }

    /// Calls `body` with each frame of a burst, parsed, tunnel fields included. Returns the sum of their bytes.
    @inline(__always)
    func forEachFrame(of count: Int, _ port: WorkerPort, _ body: (inout FrameInHand) -> Void) -> Int {
        var bytes = 0
        switch port.encapsulation {
        case .none:
            for index in 0..<count {
                guard var hand = packet(index) else { continue }
                bytes += hand.count
                hand.parse()
                body(&hand)
            }
        case .greCollector, .erspanCollector: break
        case .gre, .vxlan, .esp:
            func take(_ frame: TunneledFrame, _ offload: Offload) {
                var hand = FrameInHand(
                    start: frame.start, count: frame.count, headroom: frame.headroom, offload: offload,
                    layout: PacketLayout(), key: FlowKey(), length: 0)
                bytes += hand.count
                hand.parse()
                hand.setTunnel(
                    id: frame.id, source: frame.source, destination: frame.destination, tos: frame.tos, ttl: frame.ttl)
                body(&hand)
            }
            for index in 0..<count {
                switch port.encapsulation {
                case .gre: decapsulateGRE(index, port, take)
                case .esp: decrypt(index, port, take)
                default: decapsulateVXLAN(index, port, take)
                }
            }
            joiner.finish(take)
        }
        return bytes
    }

    /// The frame in a slot of a port's ring, or in its queue; `nil` if it is incomplete or invalid.
    @inline(__always)
    private func packet(_ index: Int) -> FrameInHand? {
        var hand = FrameInHand(
            start: slots[index].start, count: Int(slots[index].captured), headroom: Receiver.slotHeadroom,
            offload: Offload(), layout: PacketLayout(), key: FlowKey(), length: 0)
        if slots[index].captured < slots[index].length {
            // The slot has only the beginning. The rest is lost if the queue was full.
            guard slots[index].is_queued != 0, nextQueued < queuedCount else { return nil }
            hand.start = frame(nextQueued)
            hand.count = Int(messages[nextQueued].length) - MemoryLayout<cl_offload>.size
            hand.headroom = UserspaceLimits.headroom
            hand.offload = Offload(heads[nextQueued])
            nextQueued += 1
        } else {
            hand.offload = Offload((hand.start - MemoryLayout<cl_offload>.size).loadUnaligned(as: cl_offload.self))
        }
        guard hand.count >= 14 else { return nil }
        let tag = slots[index].vlan
        if tag >= 0 {
            hand.insertTag(
                tpid: UInt16(truncatingIfNeeded: tag >> 16), tci: UInt16(truncatingIfNeeded: tag), reparse: false)
        }
        // SCTP's CRC must be complete here, because the next receiver would take it for an ordinary checksum.
        if hand.offload.isOfSCTP, !hand.offload.completeChecksum(of: hand.bytes) { return nil }
        return hand
    }

    @inline(__always)
    private func decapsulateGRE(_ index: Int, _ port: WorkerPort, _ body: (TunneledFrame, Offload) -> Void) {
        let start = frame(index)
        let length = Int(messages[index].length)
        let bytes = UnsafeRawBufferPointer(start: start, count: length)
        // A raw socket delivers the outer IPv4 header too.
        guard length >= 20 else { return }
        let header = Int(bytes[0] & 15) * 4
        guard header >= 20, length > header,
            let (key, greLength) = GRE.parse(UnsafeRawBufferPointer(rebasing: bytes[header...]).bytes)
        else { return }
        let offset = header + greLength
        guard length >= offset + 14 else { return }
        let source = UInt32(bigEndian: bytes.loadUnaligned(fromByteOffset: 12, as: UInt32.self))
        guard sources.admits(source) else {
            strangers &+= 1
            return
        }
        joiner.add(
            TunneledFrame(
                start: start + offset, count: length - offset, headroom: offset,
                tailroom: UserspaceLimits.frameSize - length, id: key, source: source, destination: port.local,
                tos: bytes[1], ttl: bytes[8],
                mtu: port.mtu), body)
    }

    @inline(__always)
    private func decapsulateVXLAN(_ index: Int, _ port: WorkerPort, _ body: (TunneledFrame, Offload) -> Void) {
        let start = frame(index)
        let length = Int(messages[index].length)
        let joined = Int(cl_gro_size_of(messages + index))
        let name = names + index * Receiver.nameSize
        let source = UInt32(bigEndian: name.loadUnaligned(fromByteOffset: 4, as: UInt32.self))
        guard sources.admits(source) else {
            strangers &+= joined > 0 ? UInt64((length + joined - 1) / joined) : 1
            return
        }
        var at = 0
        while at < length {
            let size = joined > 0 ? min(joined, length - at) : length
            if size >= VXLAN.headerLength + 14,
                let vni = VXLAN.parse(UnsafeRawBufferPointer(start: start + at, count: size).bytes)
            {
                joiner.add(
                    TunneledFrame(
                        start: start + at + VXLAN.headerLength, count: size - VXLAN.headerLength,
                        // Later segments are behind this one. They may be overwritten: each is taken before anything is appended there.
                        headroom: VXLAN.headerLength, tailroom: UserspaceLimits.frameSize - at - size, id: vni,
                        source: source, destination: port.local, mtu: port.mtu), body)
            }
            at += size
        }
    }

    /// The key tells the sender, so the outer source doesn't matter.
    @inline(__always)
    private func decrypt(_ index: Int, _ port: WorkerPort, _ body: (TunneledFrame, Offload) -> Void) {
        let start = frame(index)
        let length = Int(messages[index].length)
        let joined = Int(cl_gro_size_of(messages + index))
        let size = joined > 0 ? joined : max(1, length)
        for at in stride(from: 0, to: length, by: size) {
            let offset = at + PacketSealer.payloadOffset
            guard let (tunnel, count) = opener.open(start + at, count: min(size, length - at)),
                count >= VXLAN.headerLength + 14,
                let vni = VXLAN.parse(UnsafeRawBufferPointer(start: start + offset, count: count).bytes)
            else { continue }
            joiner.add(
                TunneledFrame(
                    start: start + offset + VXLAN.headerLength, count: count - VXLAN.headerLength,
                    headroom: VXLAN.headerLength, tailroom: UserspaceLimits.frameSize - offset - count, id: vni,
                    source: tunnel.remote.bits, destination: tunnel.local.bits, mtu: port.mtu), body)
        }
    }
}

extension FrameInHand {
    /// Parses the frame into key and layout. Corrects the length of its headers in the offload, because the kernel's value is only a hint.
    @inline(__always)
    mutating func parse() {
        let kept = (key.words[0], key.words[1])
        key = FlowKey(parsing: UnsafeRawBufferPointer(bytes).bytes, layout: &layout)
        (key.words[0], key.words[1]) = kept
        if offload.segmentation & 0x7f != 0 {
            // In a packet of a machine's own tunnel, the headers end with the inner transport header.
            let transport =
                layout.transport == 0 || !offload.hasPartialChecksum
                ? Int(layout.transport) : Int(offload.checksumStart)
            let isUDP = offload.segmentation & 0x7f == 5
            let header = isUDP ? 8 : transport + 13 <= count ? Int(bytes[transport + 12] >> 4) * 4 : 0
            offload.headerLength = transport == 0 ? 0 : UInt16(truncatingIfNeeded: transport + header)
        }
        length = layer3Length(layout, frameLength: count, offload: offload)
    }

    mutating func setTunnel(id: UInt32, source: UInt32, destination: UInt32, tos: UInt8, ttl: UInt8) {
        key.tunnelID = UInt64(id)
        key.tunnelSourceWords = (UInt64(source) << 32, 0)
        key.tunnelDestinationWords = (UInt64(destination) << 32, 0)
        key.tunnelTOS = tos
        key.tunnelTTL = ttl
        key.tunnelFlags = TunnelFlags.key
    }

    /// Inserts a VLAN tag behind the MAC addresses. Needs four bytes of headroom.
    mutating func insertTag(tpid: UInt16, tci: UInt16, reparse: Bool = true) {
        let moved = start - 4
        moved.copyMemory(from: start, byteCount: 12)
        moved.storeBytes(of: tpid.bigEndian, toByteOffset: 12, as: UInt16.self)
        moved.storeBytes(of: tci.bigEndian, toByteOffset: 14, as: UInt16.self)
        start = moved
        count += 4
        headroom -= 4
        shiftLayers(by: 4)
        if reparse { relayout() }
    }

    /// Removes the outer VLAN tag, if there is one.
    mutating func removeTag() {
        guard count >= 18 else { return }
        let type = UInt16(bigEndian: start.loadUnaligned(fromByteOffset: 12, as: UInt16.self))
        guard type == EtherType.vlan || type == EtherType.serviceVLAN else { return }
        memmove12()
        shiftLayers(by: -4)
        relayout()
    }

    private mutating func memmove12() {
        // Read everything before writing, because the two places overlap.
        let addresses = (
            start.loadUnaligned(as: UInt64.self), start.loadUnaligned(fromByteOffset: 8, as: UInt32.self)
        )
        start += 4
        start.storeBytes(of: addresses.0, as: UInt64.self)
        start.storeBytes(of: addresses.1, toByteOffset: 8, as: UInt32.self)
        count -= 4
        headroom += 4
    }

    private mutating func shiftLayers(by delta: Int) {
        if offload.hasPartialChecksum {
            offload.checksumStart = UInt16(truncatingIfNeeded: Int(offload.checksumStart) + delta)
        }
        if offload.headerLength != 0 {
            offload.headerLength = UInt16(truncatingIfNeeded: Int(offload.headerLength) + delta)
        }
    }

    private mutating func relayout() {
        _ = FlowKey(parsing: UnsafeRawBufferPointer(bytes).bytes, layout: &layout)
    }
}
