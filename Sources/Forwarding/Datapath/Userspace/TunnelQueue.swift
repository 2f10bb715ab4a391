// SPDX-License-Identifier: Apache-2.0
import CLinux
import Encryption
import Glibc
import Wire

/// Encapsulation of the frames that a port sends.
enum Encapsulation: UInt8 {
    /// None, through a packet socket. The kernel completes checksum and segmentation.
    case none
    /// GRE, through a raw socket of protocol 47.
    case gre
    case vxlan
    /// VXLAN in ESP, through a UDP socket.
    case esp
    /// GRE to an external host that receives copies, through a raw socket of protocol 47.
    case greCollector
    case erspanCollector

    var isCollector: Bool { self == .greCollector || self == .erspanCollector }
}

/// Destination of a frame that leaves through a tunnel, and fields of its outer headers.
struct Envelope {
    /// GRE key, VNI or ERSPAN session.
    var id: UInt32
    /// Destination address, host order.
    var destination: UInt32
    var tos: UInt8 = 0
    var priority: UInt32 = 0
    /// Hash of the flow. It selects the socket that the flow leaves through.
    var entropy: UInt64 = 0
    /// For copies: the number of earlier ones, and the length to truncate each to, bytes.
    var sequence: UInt32 = 0
    var limit = Int.max
    /// For ESP. The worker keeps it until the queue is flushed.
    var route: Unmanaged<SealedRoute>?
}

/// Frames of a burst that leave through a tunnel, to be sent together. Consecutive VXLAN segments of one size form one message,
/// which the kernel or the card cuts (`UDP_SEGMENT`). That saves nine of ten calls into the kernel's network stack. GRE has no such
/// option.
struct TunnelQueue {
    /// Largest number of segments in the queue. Each is a datagram on the wire.
    static let capacity = 256
    /// Largest number of segments in a message that kernels of all versions accept.
    private static let segmentsOfMessage = 64
    /// Largest payload of UDP in an IPv4 packet, bytes.
    private static let bytesOfMessage = 65_507
    /// Time for which segments are sent one by one after a message was refused. Routes and cards may have changed by then.
    private static let refusalNanoseconds: UInt64 = 10_000_000_000

    private let encapsulation: Encapsulation
    /// Length of the header before a frame, bytes.
    private let outerLength: Int
    /// Destination port of VXLAN.
    private let port: UInt16
    /// Sockets to send from. Flows are spread over them, but all packets of one flow use the same one.
    private let senders: UnsafeMutableBufferPointer<Int32>
    private let messages: UnsafeMutablePointer<cl_message>
    private let runs: UnsafeMutablePointer<Run>
    /// Two for each segment: its headers and its payload.
    private let pieces: UnsafeMutablePointer<iovec>
    private let heads: UnsafeMutableRawPointer
    private let names: UnsafeMutableRawPointer
    private let controls: UnsafeMutableRawPointer
    /// Room for the messages of one socket, if the queue has several.
    private let chosen: UnsafeMutablePointer<cl_message>
    private var messageCount = 0
    private(set) var count = 0
    /// A bit for each socket that has messages.
    private var used: UInt64 = 0
    /// Until when messages to a host are sent segment by segment, monotonic nanoseconds.
    private var refusals: [UInt32: UInt64] = [:]
    /// Whether several segments may form one message.
    private let joins: Bool
    /// For ESP: the encrypted packets one behind the other, and their bytes.
    private let sealed: UnsafeMutableRawPointer?
    private var sealedBytes = 0
    /// Segments that couldn't be encrypted since the last flush.
    private var unsealed = 0
    /// Encrypted bytes at which the queue is full. They should still be in the processor's cache when they are sent.
    private static let mostSealedBytes = 192 << 10

    /// Properties that the segments of a message share.
    private struct Run {
        var destination: UInt32
        var tos: UInt8
        var priority: UInt32
        var socketIndex: UInt8
        /// Size of the first segment, outer header included, and of all segments, bytes.
        var size: Int
        var bytes: Int
        var segments: Int
        /// Whether another segment may follow.
        var isOpen: Bool
        var route: Unmanaged<SealedRoute>?

        /// Whether a segment may be added to the message. The kernel cuts at equal lengths, so only the last segment may be shorter.
        func takes(_ envelope: Envelope, _ socketIndex: UInt8, _ length: Int) -> Bool {
            isOpen && length <= size && bytes + length <= TunnelQueue.bytesOfMessage
                && segments < TunnelQueue.segmentsOfMessage && socketIndex == self.socketIndex
                && envelope.destination == destination && envelope.route?.toOpaque() == route?.toOpaque()
                && envelope.tos == tos && envelope.priority == priority
        }
    }

    /// Offset where the outer header ends and the segment's headers begin, bytes.
    private static let outerRoom = 16
    private static let headSize = outerRoom + Segmentation.longestHeaders
    private static let nameSize = 32
    private static let controlSize = 112

    /// Makes a queue that sends through 1 to 64 sockets, which the caller keeps.
    ///
    /// - Parameter joins: whether several segments may form one message, if the encapsulation supports it.
    init(_ encapsulation: Encapsulation, port: UInt16, senders: [Int32], joins: Bool) {
        precondition((1...64).contains(senders.count), "a tunnel's queue needs a socket, and has room for 64")
        self.encapsulation = encapsulation
        self.port = port
        self.joins = joins && (encapsulation == .vxlan || encapsulation == .esp)
        let room = Self.mostSealedBytes + Self.headSize + UserspaceLimits.stride + PacketSealer.mostOverhead
        sealed = encapsulation == .esp ? .allocate(byteCount: room, alignment: 64) : nil
        outerLength = encapsulation == .erspanCollector ? ERSPAN.headerLength : 8
        self.senders = .allocate(capacity: senders.count)
        _ = self.senders.initialize(from: senders)
        let n = TunnelQueue.capacity
        messages = .allocate(capacity: n)
        chosen = .allocate(capacity: n)
        runs = .allocate(capacity: n)
        pieces = .allocate(capacity: 2 * n)
        heads = .allocate(byteCount: n * TunnelQueue.headSize, alignment: 16)
        names = .allocate(byteCount: n * TunnelQueue.nameSize, alignment: 16)
        controls = .allocate(byteCount: n * TunnelQueue.controlSize, alignment: 16)
    }

    func free() {
        sealed?.deallocate()
        senders.deallocate()
        messages.deallocate()
        chosen.deallocate()
        runs.deallocate()
        pieces.deallocate()
        heads.deallocate()
        names.deallocate()
        controls.deallocate()
    }

    var isFull: Bool { count == TunnelQueue.capacity || sealedBytes >= TunnelQueue.mostSealedBytes }

    /// Memory for the headers of the next segment, for ``addSegment(_:headers:_:)``.
    var nextHeaders: UnsafeMutableRawPointer {
        heads + count * TunnelQueue.headSize + TunnelQueue.outerRoom
    }

    /// Queues a frame. Its bytes must not change until ``flush()``.
    mutating func add(_ envelope: Envelope, _ frame: UnsafeMutableRawBufferPointer) {
        put(envelope, headers: 0, frame, mayJoin: false)
    }

    /// Queues a segment whose headers are in ``nextHeaders``. Its payload must not change until ``flush()``.
    mutating func addSegment(_ envelope: Envelope, headers: Int, _ payload: UnsafeMutableRawBufferPointer) {
        put(envelope, headers: headers, payload, mayJoin: joins)
    }

    private mutating func put(
        _ envelope: Envelope, headers: Int, _ body: UnsafeMutableRawBufferPointer, mayJoin: Bool
    ) {
        let start = nextHeaders
        let isCut = headers + body.count > envelope.limit
        let kept = min(headers, envelope.limit)
        let length = min(body.count, envelope.limit - kept)
        let head = UnsafeMutableRawBufferPointer(start: start - outerLength, count: outerLength)
        switch encapsulation {
        case .gre, .greCollector: GRE.write(key: envelope.id, to: head)
        case .erspanCollector:
            let first = UnsafeRawBufferPointer(start: headers > 0 ? start : body.baseAddress, count: 16)
            ERSPAN.write(
                session: UInt16(truncatingIfNeeded: envelope.id), sequence: envelope.sequence,
                frame: kept + length >= 16 ? first : nil, isCut: isCut, to: head)
        case .vxlan, .esp: VXLAN.write(vni: envelope.id, to: head)
        case .none: preconditionFailure("a packet socket needs no outer header")
        }
        pieces[2 * count] = iovec(iov_base: head.baseAddress, iov_len: outerLength + kept)
        pieces[2 * count + 1] = iovec(iov_base: body.baseAddress, iov_len: length)
        guard let size = encapsulation == .esp ? seal(envelope) : outerLength + kept + length else {
            unsealed += 1
            return
        }
        let socketIndex = UInt8(
            truncatingIfNeeded: envelope.entropy.multipliedFullWidth(by: UInt64(senders.count)).high)
        if mayJoin, messageCount > 0, runs[messageCount - 1].takes(envelope, socketIndex, size) {
            runs[messageCount - 1].bytes += size
            runs[messageCount - 1].segments += 1
            runs[messageCount - 1].isOpen = size == runs[messageCount - 1].size
            messages[messageCount - 1].iov_count += 2
        } else {
            let name = names + messageCount * TunnelQueue.nameSize
            cl_ipv4_address(name, envelope.destination, port)
            let nameLength = envelope.route?.takeUnretainedValue().writeDestination(to: name) ?? 16
            messages[messageCount] = cl_message(
                name: name, name_length: nameLength, iov: pieces + 2 * count, iov_count: 2, control: nil,
                control_length: 0,
                flags: 0, padding: 0, length: 0)
            runs[messageCount] = Run(
                destination: envelope.destination, tos: envelope.tos, priority: envelope.priority,
                socketIndex: socketIndex,
                size: size, bytes: size, segments: 1, isOpen: mayJoin && !isRefused(envelope.destination),
                route: envelope.route)
            used |= 1 << UInt64(socketIndex)
            messageCount += 1
        }
        count += 1
    }

    /// Replaces the two pieces of the next segment by an encrypted copy, and returns its size.
    private mutating func seal(_ envelope: Envelope) -> Int? {
        let head = pieces[2 * count]
        let body = pieces[2 * count + 1]
        guard let sealed, let route = envelope.route, body.iov_len <= UserspaceLimits.stride else { return nil }
        let packet = sealed + sealedBytes
        let payload = packet + PacketSealer.payloadOffset
        payload.copyMemory(from: head.iov_base, byteCount: head.iov_len)
        if body.iov_len > 0 { (payload + head.iov_len).copyMemory(from: body.iov_base, byteCount: body.iov_len) }
        let sealer = route.takeUnretainedValue().sealer
        guard let size = sealer.seal(packet, payload: head.iov_len + body.iov_len, tos: envelope.tos) else {
            return nil
        }
        pieces[2 * count] = iovec(iov_base: packet, iov_len: size)
        pieces[2 * count + 1] = iovec()
        sealedBytes += size
        return size
    }

    /// Sends all segments. Returns the number of segments and bytes sent, and of segments that failed.
    mutating func flush() -> (sent: Int, bytes: Int, failed: Int) {
        var result = (sent: 0, bytes: 0, failed: unsealed)
        for index in 0..<messageCount { writeControl(index) }
        let usesOneSocket = used & (used &- 1) == 0
        while used != 0 {
            let socketIndex = used.trailingZeroBitCount
            used &= used &- 1
            var some = messageCount
            if !usesOneSocket {
                some = 0
                for index in 0..<messageCount where Int(runs[index].socketIndex) == socketIndex {
                    chosen[some] = messages[index]
                    some += 1
                }
            }
            send(usesOneSocket ? messages : chosen, some, by: senders[socketIndex], &result)
        }
        messageCount = 0
        count = 0
        sealedBytes = 0
        unsealed = 0
        return result
    }

    private func writeControl(_ index: Int) {
        let run = runs[index]
        guard run.tos != 0 || run.priority != 0 || run.segments > 1 || run.route != nil else { return }
        let control = controls + index * TunnelQueue.controlSize
        var length =
            run.route?.takeUnretainedValue().writeControl(to: control, tos: run.tos, priority: run.priority)
            ?? cl_put_header(control, run.tos, run.priority)
        // A single datagram needs no size. With one, some kernels leave its checksum to a card that can't compute it.
        if run.segments > 1 { length += cl_put_segment_size(control + length, UInt16(truncatingIfNeeded: run.size)) }
        messages[index].control = control
        messages[index].control_length = length
    }

    private mutating func send(
        _ messages: UnsafeMutablePointer<cl_message>, _ count: Int, by sender: Int32,
        _ result: inout (sent: Int, bytes: Int, failed: Int)
    ) {
        var at = 0
        while at < count {
            let sent = Int(cl_send(sender, messages + at, UInt32(count - at)))
            for message in UnsafeBufferPointer(start: messages + at, count: max(0, sent)) {
                result.sent += message.iov_count / 2
                result.bytes += bytes(of: message)
            }
            at += max(0, sent)
            if sent > 0 { continue }
            let isCongested = sent == -EAGAIN || sent == -ENOBUFS
            if messages[at].iov_count > 2, !isCongested {
                sendSingly(messages[at], by: sender, &result)
            } else {
                // Skip a message that the kernel refuses, for example because there is no route, so that the others are sent.
                result.failed += messages[at].iov_count / 2
            }
            at += 1
        }
    }

    /// Bytes of the frames of a message, without outer headers.
    private func bytes(of message: cl_message) -> Int {
        var sum = 0
        for piece in 0..<message.iov_count { sum += message.iov[piece].iov_len }
        return sum - message.iov_count / 2 * outerLength
    }

    /// Sends the segments of a message that the kernel refused as a whole. A segment may exceed the path's MTU, a card or IPsec on
    /// the path may be unable to segment, or the kernel may be older than the option.
    private mutating func sendSingly(
        _ message: cl_message, by sender: Int32, _ result: inout (sent: Int, bytes: Int, failed: Int)
    ) {
        if let name = message.name {
            let run = runs[(name - names) / TunnelQueue.nameSize]
            refusals[run.destination] = cl_monotonic_ns() &+ TunnelQueue.refusalNanoseconds
        }
        for segment in 0..<message.iov_count / 2 {
            var one = message
            one.iov = message.iov + 2 * segment
            one.iov_count = 2
            // Leave out the segment size, which is the last control message.
            one.control_length = message.control_length - cl_segment_size_length()
            if one.control_length == 0 { one.control = nil }
            if cl_send(sender, &one, 1) == 1 {
                result.sent += 1
                result.bytes += bytes(of: one)
            } else {
                result.failed += 1
            }
        }
    }

    private mutating func isRefused(_ destination: UInt32) -> Bool {
        guard !refusals.isEmpty, let until = refusals[destination] else { return false }
        if cl_monotonic_ns() < until { return true }
        refusals[destination] = nil
        return false
    }
}
