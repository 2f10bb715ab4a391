// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc
import Wire

/// Frames of a burst that leave through one interface, to be sent together.
struct SendQueue {
    static let capacity = UserspaceLimits.burst

    private let sender: Int32
    private let messages: UnsafeMutablePointer<cl_message>
    private let pieces: UnsafeMutablePointer<iovec>
    /// Virtio headers of frames that have no room for one.
    private let heads: UnsafeMutableRawPointer
    private(set) var count = 0

    private static let headSize = 16
    private static let offloadSize = MemoryLayout<cl_offload>.size

    /// Makes a queue that sends through a packet socket, which the caller keeps.
    init(sender: Int32) {
        self.sender = sender
        let n = SendQueue.capacity
        messages = .allocate(capacity: n)
        pieces = .allocate(capacity: 2 * n)
        heads = .allocate(byteCount: n * SendQueue.headSize, alignment: 16)
        for index in 0..<n {
            (messages + index).initialize(
                to: cl_message(
                    name: nil, name_length: 0, iov: pieces + 2 * index, iov_count: 2, control: nil, control_length: 0,
                    flags: 0, padding: 0, length: 0))
        }
    }

    func free() {
        messages.deallocate()
        pieces.deallocate()
        heads.deallocate()
    }

    var isFull: Bool { count == SendQueue.capacity }

    /// Queues a frame. The kernel completes checksum and segmentation. The frame's bytes and headroom must not change until ``flush()``.
    @inline(__always)
    mutating func add(_ start: UnsafeMutableRawPointer, _ length: Int, _ offload: Offload, headroom: Int) {
        // Put the virtio header right before the frame if there is room: one piece is sent faster than two.
        let isOnePiece = headroom >= SendQueue.offloadSize
        let head = isOnePiece ? start - SendQueue.offloadSize : heads + count * SendQueue.headSize
        head.storeBytes(of: offload.flags & 1, as: UInt8.self)
        head.storeBytes(of: offload.segmentation, toByteOffset: 1, as: UInt8.self)
        head.storeBytes(of: offload.headerLength, toByteOffset: 2, as: UInt16.self)
        head.storeBytes(of: offload.segmentSize, toByteOffset: 4, as: UInt16.self)
        head.storeBytes(of: offload.checksumStart, toByteOffset: 6, as: UInt16.self)
        head.storeBytes(of: offload.checksumOffset, toByteOffset: 8, as: UInt16.self)
        let piece = pieces + 2 * count
        if isOnePiece {
            piece[0] = iovec(iov_base: head, iov_len: SendQueue.offloadSize + length)
        } else {
            piece[0] = iovec(iov_base: head, iov_len: SendQueue.offloadSize)
            piece[1] = iovec(iov_base: start, iov_len: length)
        }
        messages[count].iov_count = isOnePiece ? 1 : 2
        count += 1
    }

    /// Sends all frames. Returns the number of frames and bytes sent, and of frames that failed.
    mutating func flush() -> (sent: Int, bytes: Int, failed: Int) {
        var result = (sent: 0, bytes: 0, failed: 0)
        var at = 0
        while at < count {
            let sent = Int(cl_send(sender, messages + at, UInt32(count - at)))
            for index in at..<at + max(0, sent) { result.bytes += frame(index).count }
            result.sent += max(0, sent)
            at += max(0, sent)
            if sent > 0 { continue }
            // Skip a frame that the kernel refuses, for example because the interface is down, so that the others are sent.
            if sent == -EINVAL { sendSingly(at, &result) } else { result.failed += 1 }
            at += 1
        }
        count = 0
        return result
    }

    private func frame(_ index: Int) -> UnsafeMutableRawBufferPointer {
        let message = messages[index]
        let piece = message.iov[message.iov_count - 1]
        let skipped = message.iov_count == 1 ? SendQueue.offloadSize : 0
        return UnsafeMutableRawBufferPointer(
            start: piece.iov_base.map { $0 + skipped }, count: piece.iov_len - skipped)
    }

    /// Sends the segments of a frame that the kernel refused as a whole: some versions require all segments to have one length.
    private func sendSingly(_ index: Int, _ result: inout (sent: Int, bytes: Int, failed: Int)) {
        let bytes = frame(index)
        guard let head = messages[index].iov.pointee.iov_base?.loadUnaligned(as: cl_offload.self),
            head.gso_type != 0
        else {
            result.failed += 1
            return
        }
        var layout = PacketLayout()
        _ = FlowKey(parsing: UnsafeRawBufferPointer(bytes).bytes, layout: &layout)
        guard let segments = Segmentation(bytes, layout, Offload(head)) else {
            result.failed += 1
            return
        }
        let room = UnsafeMutableRawBufferPointer.allocate(
            byteCount: SendQueue.offloadSize + segments.headerLength, alignment: 16)
        defer { room.deallocate() }
        room.initializeMemory(as: UInt8.self, repeating: 0)
        for segment in 0..<segments.count {
            let payload = segments.payload(segment)
            segments.writeHeaders(
                segment, to: UnsafeMutableRawBufferPointer(rebasing: room[SendQueue.offloadSize...]))
            let pieces = [
                iovec(iov_base: room.baseAddress, iov_len: room.count),
                iovec(iov_base: payload.baseAddress, iov_len: payload.count),
            ]
            let isSent = pieces.withUnsafeBufferPointer { pieces in
                var message = messages[index]
                message.iov = UnsafeMutablePointer(mutating: pieces.baseAddress)
                message.iov_count = 2
                return cl_send(sender, &message, 1) == 1
            }
            if isSent {
                result.sent += 1
                result.bytes += segments.headerLength + payload.count
            } else {
                result.failed += 1
            }
        }
    }
}

extension Offload {
    /// Reads a virtio header.
    @inline(__always)
    init(_ head: cl_offload) {
        self.init()
        flags = head.flags & 1
        segmentation = head.gso_type
        headerLength = head.header_length
        segmentSize = head.gso_size
        checksumStart = head.checksum_start
        checksumOffset = head.checksum_offset
    }
}
