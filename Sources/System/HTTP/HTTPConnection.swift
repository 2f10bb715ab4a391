// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import NIOCore
import NIOHTTP1
import TLS
import Wire

/// A client connection. Handles one request at a time, and answers in order.
///
/// SwiftNIO parses the requests. Its handlers for responses, pipelining and idle time aren't used: they cost two system calls
/// and several allocations for each request.
final class HTTPConnection: ChannelDuplexHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundIn = Never
    typealias OutboundOut = ByteBuffer

    private enum Input {
        case part(HTTPServerRequestPart)
        case malformed(HTTPParserError)
        case closed
    }

    private enum State {
        /// Between requests.
        case idle
        /// Receiving the body of a request.
        case reading(any PendingRequest)
        /// Receiving and discarding the body of a refused request, so that the connection can be reused.
        case ignoring(Reply, count: Int)
        case answering(Task<Void, Never>?)
        /// The last response was written. Further input is ignored.
        case ending
    }

    private let responder: any Responder
    /// Runs tasks on this connection's event loop.
    private let executor: ThreadExecutor
    private let pacer: StreamPacer
    /// `nil` if callers aren't limited, or once this connection is counted.
    private var callers: ConnectionShares?
    private var date = (seconds: time_t(0), text: "")
    private var state = State.idle
    private var head = Framing()
    /// The part of the request's body received so far. Kept outside `state`, which is copied each time it is examined.
    private var body = ByteBuffer()
    private var client = HTTPClient()
    /// Whether a TLS handshake has succeeded.
    private var isEncrypted = false
    /// Made for the first request, when the certificate is known.
    private lazy var gate = responder.makeGate(for: client)
    /// The connection closes after the current response.
    private var isLast = false
    /// Whether the response in progress is a stream.
    private var isStreaming = false
    private var isChunked = false
    private var hasResponded = false
    /// Whether the current request changes nothing, and so ends with its client.
    private var isRead = false
    /// Some clients close their sending side right after the request. One that does so later has left.
    private static let halfCloseTime = TimeAmount.milliseconds(250)
    /// Input that arrived behind the request in progress. The socket isn't read meanwhile, which limits it.
    private var later = CircularBuffer<Input>(initialCapacity: 1)
    private var isTakingLater = false
    private var isReadOwed = false
    /// The time of the last input or output, by the event loop's clock.
    private var lastActive = NIODeadline.distantPast
    private var idleTimer: Scheduled<Void>?
    /// Idle time after which the connection is closed.
    private static let idleTime = TimeAmount.seconds(60)
    /// Parts of a stream that aren't written to the socket yet.
    private var unsent = 0
    /// Maximum size of a discarded body. The connection closes if a refused request is longer.
    private static let ignoredBytes = 64 << 10
    /// Time for a client to read a response that was sent before its request ended. An immediate close could discard the
    /// response (RFC 9112 section 9.6).
    private static let lingerTime = TimeAmount.seconds(2)

    init(_ responder: any Responder, _ executor: ThreadExecutor, _ pacer: StreamPacer, callers: ConnectionShares?) {
        (self.responder, self.executor, self.pacer, self.callers) = (responder, executor, pacer, callers)
    }

    // MARK: - Reading

    func channelRead(context: ChannelHandlerContext, data: NIOAny) { receive(.part(unwrapInboundIn(data)), context) }

    func read(context: ChannelHandlerContext) {
        // A client that doesn't read its responses must not make them pile up.
        isReadOwed = !later.isEmpty || !context.channel.isWritable
        if !isReadOwed { context.read() }
    }

    func channelWritabilityChanged(context: ChannelHandlerContext) { takeLater(context) }

    private var isAnswering: Bool { if case .answering = state { true } else { false } }

    private func receive(_ input: Input, _ context: ChannelHandlerContext) {
        let silence = context.eventLoop.now - exchange(&lastActive, with: context.eventLoop.now)
        if case .closed = input, case .answering(let task) = state, later.isEmpty {
            isLast = true
            if isRead, !isStreaming, silence > Self.halfCloseTime { task?.cancel() }
        } else if isAnswering || !later.isEmpty {
            later.append(input)
        } else {
            take(input, context)
        }
    }

    private func takeLater(_ context: ChannelHandlerContext) {
        guard !isTakingLater else { return }
        isTakingLater = true
        while !isAnswering, context.channel.isWritable, let input = later.popFirst() { take(input, context) }
        isTakingLater = false
        if isReadOwed { read(context: context) }
    }

    private func take(_ input: Input, _ context: ChannelHandlerContext) {
        switch input {
        case .part(let part): take(part, context)
        case .malformed(let error): refuse(error, context)
        // Health checks end before the handshake of TLS, for which a write would wait.
        case .closed where !hasResponded: context.close(promise: nil)
        case .closed: if case .ending = state { break } else { closeWhenWritten(ByteBuffer(), context) }
        }
    }

    private func take(_ part: HTTPServerRequestPart, _ context: ChannelHandlerContext) {
        switch (part, state) {
        case (.head(let head), .idle): begin(head, context)
        case (.body(var part), .reading(let request)):
            if body.readableBytes + part.readableBytes > request.bodyLimit {
                refuse(request.tooLarge, context)
            } else if body.readableBytes == 0 {
                body = part
            } else {
                body.writeBuffer(&part)
            }
        case (.end, .reading(let request)): answer(request, context)
        case (.body(let part), .ignoring(let refusal, let count)):
            let count = count + part.readableBytes
            state = .ignoring(refusal, count: count)
            if count > HTTPConnection.ignoredBytes { write(refusal, context, isEarly: true) }
        case (.end, .ignoring(let refusal, _)):
            state = .answering(nil)
            write(refusal, context)
        default: break
        }
    }

    private func begin(_ head: HTTPRequestHead, _ context: ChannelHandlerContext) {
        self.head = Framing(head)
        isRead = head.method == .GET || head.method == .HEAD
        body = ByteBuffer()
        let request: any PendingRequest
        switch gate.admit(head) {
        case .refused(let refusal): return refuse(refusal, context)
        case .accepted(let accepted): request = accepted
        }
        if callers != nil, let owner = request.owner, let shares = callers.take(),
            !shares.admit(context.channel, of: owner)
        {
            isLast = true
            return refuse(responder.reply(to: .tooManyConnections(owner: owner, limit: shares.limit)), context)
        }
        if self.head.announcedLength > request.bodyLimit { return refuse(request.tooLarge, context) }
        state = .reading(request)
        if self.head.isAwaited {
            context.writeAndFlush(wrapOutboundOut(ByteBuffer(string: "HTTP/1.1 100 Continue\r\n\r\n")), promise: nil)
        }
    }

    private func refuse(_ refusal: Reply, _ context: ChannelHandlerContext) {
        if head.isAwaited || head.announcedLength > HTTPConnection.ignoredBytes {
            write(refusal, context, isEarly: true)
        } else {
            state = .ignoring(refusal, count: 0)
        }
    }

    private func refuse(_ error: HTTPParserError, _ context: ChannelHandlerContext) {
        if case .ending = state { return }
        // The unreadable request may follow an earlier one, whose head must not be used.
        if case .idle = state { head = Framing() }
        write(
            responder.reply(to: error == .headerOverflow ? .headTooLarge : .malformed("\(error)")), context,
            isEarly: true)
    }

    private func answer(_ request: any PendingRequest, _ context: ChannelHandlerContext) {
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        let (loop, isHead, body) = (context.eventLoop, head.isHEAD, body)
        self.body = ByteBuffer()
        let executor: ThreadExecutor?
        switch request.effort(bytes: body.readableBytes) {
        case .brief: executor = self.executor
        case .usual: executor = request.share.flatMap { .shared(by: $0, isLong: false) }
        case .long: executor = request.share.flatMap { .shared(by: $0, isLong: true) } ?? .bulk
        case .endless: executor = .watchers
        }
        state = .answering(
            Task(executorPreference: executor) {
                let reply = await request.answer(body)
                guard case .stream(let produce) = reply.body else {
                    if loop.inEventLoop { return bound.value.0.write(reply, bound.value.1) }
                    return loop.execute { bound.value.0.write(reply, bound.value.1) }
                }
                do {
                    try await loop.submit { bound.value.0.beginStream(reply, bound.value.1) }.get()
                    if !isHead {
                        try await produce { bytes in
                            try await loop.flatSubmit { bound.value.0.writePart(bytes, bound.value.1) }.get()
                        }
                    }
                    loop.execute { bound.value.0.endStream(bound.value.1) }
                } catch {
                    // A missing end marker tells the client that the response is incomplete.
                    loop.execute { bound.value.1.close(promise: nil) }
                }
            })
    }

    // MARK: - Writing

    /// - Parameter isEarly: whether the request is still incomplete. The rest of it is ignored, and the connection closes.
    private func write(_ reply: Reply, _ context: ChannelHandlerContext, isEarly: Bool = false) {
        guard context.channel.isActive else { return }
        if isEarly { isLast = true }
        var out = encodeHead(reply)
        if case .bytes(let bytes) = reply.body, !head.isHEAD { out.writeImmutableBuffer(bytes) }
        finish(out, context, isEarly: isEarly)
    }

    /// Returns a buffer with room for the body.
    private func encodeHead(_ reply: Reply) -> ByteBuffer {
        if case let now = time_t(wallSeconds()), now != date.seconds { date = (now, httpDate(now)) }
        var (isHTTP10, size) = (head.isHTTP10, 256)
        (isStreaming, hasResponded) = (false, true)
        switch reply.body {
        case .none: break
        case .bytes(let bytes): size += bytes.readableBytes
        case .stream:
            isStreaming = true
            // A response to HEAD has no end marker.
            if head.isHEAD { isHTTP10 = true }
            if isHTTP10 { isLast = true }
        }
        if !head.isKeepAlive { isLast = true }
        let response = ResponseHead(reply: reply, isHTTP10: isHTTP10, isLast: isLast, date: date.text)
        isChunked = response.isChunked
        var text = TextBuffer(capacity: 256)
        var out = ByteBufferAllocator().buffer(capacity: size)
        response.write(to: &text)
        text.withBytes { _ = out.writeBytes($0) }
        return out
    }

    private func beginStream(_ reply: Reply, _ context: ChannelHandlerContext) {
        context.write(wrapOutboundOut(encodeHead(reply)), promise: nil)
    }

    private func writePart(_ bytes: ByteBuffer, _ context: ChannelHandlerContext) -> EventLoopFuture<Void> {
        let written = context.eventLoop.makePromise(of: Void.self)
        unsent += 1
        // An empty chunk would end the response (RFC 9112 section 7.1).
        pacer.add { [isChunk = isChunked && bytes.readableBytes > 0] in
            guard isChunk else { return context.writeAndFlush(Self.wrapOutboundOut(bytes), promise: written) }
            let size = ByteBuffer(string: String(bytes.readableBytes, radix: 16) + "\r\n")
            context.write(Self.wrapOutboundOut(size), promise: nil)
            context.write(Self.wrapOutboundOut(bytes), promise: nil)
            context.writeAndFlush(Self.wrapOutboundOut(ByteBuffer(string: "\r\n")), promise: written)
        }
        return written.futureResult.always { [bound = NIOLoopBound(self, eventLoop: context.eventLoop)] _ in
            bound.value.unsent -= 1
            bound.value.lastActive = bound.eventLoop.now
        }
    }

    private func endStream(_ context: ChannelHandlerContext) {
        finish(ByteBuffer(string: isChunked ? "0\r\n\r\n" : ""), context)
    }

    /// Writes the last bytes of a response.
    private func finish(_ bytes: ByteBuffer, _ context: ChannelHandlerContext, isEarly: Bool = false) {
        lastActive = context.eventLoop.now
        isStreaming = false
        if isLast {
            closeWhenWritten(bytes, context, isEarly: isEarly)
        } else {
            state = .idle
            context.writeAndFlush(wrapOutboundOut(bytes), promise: nil)
        }
        takeLater(context)
    }

    /// Closing at once would discard unsent data.
    private func closeWhenWritten(_ bytes: ByteBuffer, _ context: ChannelHandlerContext, isEarly: Bool = false) {
        state = .ending
        let written = context.eventLoop.makePromise(of: Void.self)
        let bound = NIOLoopBound(context, eventLoop: context.eventLoop)
        // Close only after the flush has returned: within it, the `close_notify` of TLS would stay unsent.
        written.futureResult.whenComplete { _ in
            bound.eventLoop.execute { bound.value.close(mode: isEarly ? .output : .all, promise: nil) }
        }
        context.writeAndFlush(wrapOutboundOut(bytes), promise: written)
        if isEarly {
            context.eventLoop.scheduleTask(in: HTTPConnection.lingerTime) { bound.value.close(promise: nil) }
        }
    }

    // MARK: - Other events

    func handlerAdded(context: ChannelHandlerContext) {
        client.origin = HTTPClient.origin(of: context.channel)
        lastActive = context.eventLoop.now
        closeIfIdle(context)
    }

    func handlerRemoved(context: ChannelHandlerContext) { idleTimer.take()?.cancel() }

    /// A client that waits for its response isn't idle, but one that doesn't read it is.
    private func closeIfIdle(_ context: ChannelHandlerContext) {
        if isAnswering, unsent == 0 { lastActive = context.eventLoop.now }
        let due = lastActive + HTTPConnection.idleTime
        guard due > context.eventLoop.now else { return context.close(promise: nil) }
        idleTimer = context.eventLoop.assumeIsolated().scheduleTask(deadline: due) { self.closeIfIdle(context) }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        switch (event, state) {
        case (let event as TLSEstablished, _):
            isEncrypted = true
            client.certificate = event.peer
            client.authority = event.authority
        case (is ServerStops, .answering(let task)):
            isLast = true
            // Only streams need cancelling: other responses end by themselves.
            if isStreaming { task?.cancel() }
        case (is ServerStops, _): context.close(promise: nil)
        case (ChannelEvent.inputClosed, _): receive(.closed, context)
        default: context.fireUserInboundEventTriggered(event)
        }
    }

    func channelInactive(context: ChannelHandlerContext) {
        if case .answering(let task) = state, isStreaming || isRead { task?.cancel() }
        later.removeAll()
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        if let error = error as? TLSError, error != .closed, !isEncrypted {
            responder.handshakeFailed(client, error)
        }
        guard let error = error as? HTTPParserError else { return context.close(promise: nil) }
        receive(.malformed(error), context)
    }
}
