// SPDX-License-Identifier: Apache-2.0
import Simulation
import Topology
import Wire

/// Server side of a TCP connection by which a machine sends DNS questions, or one request for metadata (RFC 9293, 7766).
/// Pure: it takes segments, answers and the time in monotonic nanoseconds, and returns the segments to send.
///
/// Server and machine are on one host, so there is no congestion control, only a fixed number of segments in flight. Data behind
/// a gap is dropped: the client sends it again.
struct BridgeConnection: Sendable {
    /// A whole message of the client.
    enum Request: Sendable {
        case question(DNSQuery)
        case page(MetadataRequest)
    }

    private let service: BridgeClient.Service
    /// The server's first sequence number (ISS).
    let start: UInt32
    /// The client's (IRS).
    let clientStart: UInt32
    /// Bytes of the longest segment to send.
    private let segmentSize: Int

    /// Sequence number of the client's next byte (RCV.NXT).
    private var expected: UInt32
    /// The beginning of an incomplete question.
    private var received: [UInt8] = []
    /// Whether the client has sent FIN, so that no further questions follow.
    private var hasClientEnded = false
    /// Questions without an answer yet.
    private var openQuestions = 0

    /// Answers, from the first unacknowledged byte on.
    private var outgoing: [UInt8] = []
    /// Sequence number of that byte (SND.UNA).
    private var unacknowledged: UInt32
    /// Sequence numbers before it that were acknowledged, up to the largest window.
    private var recent = 0
    /// Sequence numbers sent from there on: bytes of `outgoing`, and the FIN behind them.
    private var sent = 0
    /// Sequence numbers that the client accepts (SND.WND).
    private var window: Int
    /// Whether FIN follows `outgoing`. Then answers are no longer added.
    private var isClosing = false

    /// Time when the first unacknowledged segment is sent again.
    private var resendAt: UInt64 = 0
    /// Retransmissions since the last progress.
    private var attempts = 0
    /// Duplicate acknowledgements since the last progress. Segments that arrive behind a lost one cause them.
    private var duplicates = 0
    /// Sequence numbers that were in flight at the last loss and are still unacknowledged. More of them may be lost.
    private var recovering = 0

    /// Time when the client last sent data or acknowledged an answer.
    private(set) var lastUse: UInt64
    /// Whether the connection has ended, so that it can be forgotten.
    private(set) var isOver = false

    /// Bytes that the client may send without an acknowledgement.
    private static let receiveWindow: UInt16 = 4096
    /// Bytes of data of the longest segment in both directions: with headers it fits the minimum MTU of IPv6 (RFC 8200).
    private static let largestSegment = 1220
    /// The size for clients without the option (RFC 9293 section 3.7.1), and the smallest that is accepted.
    private static let (standardSegment, smallestSegment) = (536, 64)
    /// Segments in flight (RFC 6928 section 2).
    private static let segmentsAtOnce = 10
    /// Time-out of the first retransmission, doubled for each later one. RFC 6298 asks for a second, for paths of unknown delay.
    private static let resendNanoseconds: UInt64 = 250_000_000
    private static let resendAttempts = 6
    /// Time for which a connection without open questions may be idle (RFC 7766 section 6.2.3).
    private static let idleNanoseconds: UInt64 = 10_000_000_000
    /// The same with open questions. It exceeds the time that other servers have to answer.
    private static let openNanoseconds: UInt64 = 60_000_000_000

    /// Accepts the SYN of a client. Send ``opening`` next.
    init(_ syn: TCPSegment, start: UInt32, now: UInt64, service: BridgeClient.Service = .names) {
        self.service = service
        (self.start, clientStart) = (start, syn.sequence)
        (expected, unacknowledged) = (syn.sequence &+ 1, start &+ 1)
        let asked = syn.maximumSegmentSize.map(Int.init) ?? Self.standardSegment
        segmentSize = min(max(asked, Self.smallestSegment), Self.largestSegment)
        window = Int(syn.window)
        lastUse = now
    }

    /// The answer to the client's SYN.
    var opening: TCPSegment {
        TCPSegment(
            sequence: start, acknowledgement: clientStart &+ 1, flags: TCPFlags.syn | TCPFlags.ack,
            window: Self.receiveWindow, maximumSegmentSize: UInt16(Self.largestSegment))
    }

    /// Takes a segment of the client (RFC 9293 section 3.10.7.4).
    ///
    /// - Returns: segments to send, and questions to answer with ``answer(_:now:)``.
    mutating func take(_ segment: TCPSegment, now: UInt64) -> (segments: [TCPSegment], requests: [Request]) {
        if segment.flags & TCPFlags.rst != 0 {
            // A reset with another number may be forged (RFC 5961 section 3.2).
            isOver = segment.sequence == expected
            return ([], [])
        }
        // The answer to the client's SYN was lost.
        if segment.flags & TCPFlags.syn != 0 { return ([opening], []) }
        guard segment.flags & TCPFlags.ack != 0 else { return ([], []) }
        // Only the client can know which numbers were sent to it. Late segments acknowledge some of the last window again (RFC 5961
        // section 5.2).
        guard (-recent...sent).contains(Int(Int32(bitPattern: segment.acknowledgement &- unacknowledged))) else {
            return (segment.reset.map { [$0] } ?? [], [])
        }
        let isLost = acknowledge(segment, now: now)
        let isRepeated = Int32(bitPattern: expected &- segment.sequence) > 0
        guard let questions = read(segment, now: now) else { return ([abort()], []) }
        if hasClientEnded, openQuestions == 0 { isClosing = true }
        var segments = isLost ? [resend()] : []
        segments += transmit(now: now)
        if segments.isEmpty, segment.length > 0 || isRepeated { segments = [bare(TCPFlags.ack)] }
        return (segments, questions)
    }

    /// Sends the answer to one of the open questions, in any order (RFC 7766 section 7).
    mutating func answer(_ message: [UInt8], now: UInt64) -> [TCPSegment] {
        if isClosing { return [] }
        guard service == .metadata || message.count <= UInt16.max,
            outgoing.count + message.count <= AgentLimits.nameAnswerBytes
        else {
            return [abort()]
        }
        openQuestions -= 1
        if service == .names { outgoing.append(network: UInt16(message.count)) }
        outgoing += message
        isClosing = service == .metadata || hasClientEnded && openQuestions == 0
        return transmit(now: now)
    }

    /// Retransmits what isn't acknowledged in time, and closes an idle connection. To be called several times a second.
    mutating func tick(now: UInt64) -> [TCPSegment] {
        if sent > 0 || !outgoing.isEmpty {
            if now < resendAt { return [] }
            if attempts == Self.resendAttempts { return [abort()] }
            attempts += 1
            resendAt = now &+ Self.resendNanoseconds << UInt64(attempts)
            recovering = sent
            return [resend()]
        }
        if now < lastUse &+ (openQuestions > 0 ? Self.openNanoseconds : Self.idleNanoseconds) { return [] }
        isClosing = true
        return transmit(now: now)
    }

    /// Ends the connection at once.
    mutating func abort() -> TCPSegment {
        isOver = true
        return bare(TCPFlags.rst | TCPFlags.ack)
    }

    // MARK: - From the client

    /// Removes acknowledged answers. Returns whether the first unacknowledged segment is lost.
    private mutating func acknowledge(_ segment: TCPSegment, now: UInt64) -> Bool {
        let count = Int(Int32(bitPattern: segment.acknowledgement &- unacknowledged))
        // A later segment has overtaken this one.
        if count < 0 { return false }
        defer { window = Int(segment.window) }
        if count == 0 {
            // A client that answers probes of its closed window is alive (RFC 9293 section 3.8.6.1).
            if segment.window == 0 { attempts = 0 }
            // Three duplicates mean a loss (RFC 5681 section 3.2).
            guard sent > 0, segment.length == 0, Int(segment.window) == window else { return false }
            duplicates += 1
            if duplicates == 3 { recovering = sent }
            return duplicates == 3
        }
        // The number behind the last byte is the FIN's.
        isOver = count > outgoing.count
        outgoing.removeFirst(min(count, outgoing.count))
        unacknowledged &+= UInt32(count)
        recent = min(recent + count, Int(UInt16.max))
        sent -= count
        (attempts, duplicates, lastUse) = (0, 0, now)
        resendAt = now &+ Self.resendNanoseconds
        // A partial acknowledgement ends before the next lost segment (RFC 6582 section 3.2).
        recovering = max(0, recovering - count)
        return recovering > 0
    }

    /// Takes data, and returns the requests that it completes. `nil`: the data isn't of the service's protocol.
    ///
    /// Data without room for its answers isn't acknowledged, so that the client sends it again.
    private mutating func read(_ segment: TCPSegment, now: UInt64) -> [Request]? {
        let known = Int(Int32(bitPattern: expected &- segment.sequence))
        guard known >= 0, known <= segment.data.count, !hasClientEnded else { return [] }
        let hasRoom =
            !isClosing && openQuestions < AgentLimits.openNameQuestions
            && outgoing.count < AgentLimits.nameAnswerBytes / 2
        let new = segment.data.dropFirst(known).prefix(hasRoom ? Int(Self.receiveWindow) : 0)
        received += new
        expected &+= UInt32(new.count)
        if !new.isEmpty { lastUse = now }
        if segment.flags & TCPFlags.fin != 0, known + new.count == segment.data.count {
            expected &+= 1
            hasClientEnded = true
        }
        let requests = service == .names ? takeQuestions() : takePageRequest()
        openQuestions += requests?.count ?? 0
        return requests
    }

    /// The answer closes the connection, so what follows the first request is ignored.
    private mutating func takePageRequest() -> [Request]? {
        guard openQuestions == 0, let request = MetadataRequest(received) else {
            return received.count > AgentLimits.metadataRequestBytes ? nil : []
        }
        received = []
        return [.page(request)]
    }

    /// Each question follows its length of two bytes (RFC 1035 section 4.2.2).
    private mutating func takeQuestions() -> [Request]? {
        var questions: [Request] = []
        while received.count >= 2 {
            let length = Int(received[0]) << 8 | Int(received[1])
            guard length <= SimulationLimits.nameQuestion else { return nil }
            if received.count < 2 + length { break }
            guard var query = DNSQuery(Array(received[2..<2 + length])) else { return nil }
            query.isOverTCP = true
            questions.append(.question(query))
            received.removeFirst(2 + length)
        }
        return questions
    }

    // MARK: - To the client

    /// Sends new data as far as the client's window allows.
    private mutating func transmit(now: UInt64) -> [TCPSegment] {
        if isOver { return [] }
        if sent == 0 { resendAt = now &+ Self.resendNanoseconds }
        let room = min(window, Self.segmentsAtOnce * segmentSize)
        var segments: [TCPSegment] = []
        while sent < outgoing.count ? sent < room : isClosing && sent == outgoing.count {
            let next = piece(from: sent, atMost: room - sent)
            sent += next.length
            segments.append(next)
        }
        return segments
    }

    /// Sends the first unacknowledged segment again. At least one byte goes out, to probe a closed window (RFC 9293 section 3.8.6.1).
    private mutating func resend() -> TCPSegment {
        let first = piece(from: 0, atMost: max(1, window))
        sent = max(sent, first.length)
        return first
    }

    /// A segment with the data of `outgoing` from an offset on, and with FIN if it reaches the end.
    private func piece(from place: Int, atMost room: Int) -> TCPSegment {
        let data = outgoing.dropFirst(place).prefix(max(0, min(room, segmentSize)))
        let isLast = place + data.count == outgoing.count
        return TCPSegment(
            sequence: unacknowledged &+ UInt32(place), acknowledgement: expected,
            flags: TCPFlags.ack | (isLast ? TCPFlags.psh : 0) | (isLast && isClosing ? TCPFlags.fin : 0),
            window: Self.receiveWindow, data: Array(data))
    }

    /// A segment without data.
    private func bare(_ flags: UInt16) -> TCPSegment {
        TCPSegment(
            sequence: unacknowledged &+ UInt32(sent), acknowledgement: expected, flags: flags,
            window: Self.receiveWindow)
    }
}
