// SPDX-License-Identifier: Apache-2.0
import NIOCore
import NIOHTTP1
import TLS

/// A client connection. Handles one request at a time, and answers in order.
final class HTTPConnection: ChannelInboundHandler {
    typealias InboundIn = HTTPServerRequestPart
    typealias OutboundOut = HTTPServerResponsePart

    private enum State {
        /// Between requests.
        case idle
        /// Receiving the body of a request.
        case reading(AcceptedRequest)
        /// Receiving and discarding the body of a refused request, so that the connection can be reused.
        case ignoring(APIError, count: Int)
        case answering(Task<Void, Never>?)
        /// The last response was written. Further input is ignored.
        case ending
    }

    private let responder: APIResponder
    /// Runs tasks on this connection's event loop.
    private let executor: ThreadExecutor
    private let pacer: StreamPacer
    /// `nil` if callers aren't limited, or once this connection is counted.
    private var callers: ConnectionShares?
    private var date = (seconds: Int64(0), text: "")
    private var state = State.idle
    private var head = HTTPRequestHead(version: .http1_1, method: .GET, uri: "/")
    /// The part of the request's body received so far. Kept outside `state`, which is copied each time it is examined.
    private var body = ByteBuffer()
    private var certificate: Certificate?
    /// The connection closes after the current response.
    private var isLast = false
    /// Whether the response in progress is a stream.
    private var isStreaming = false
    /// Parts of a stream that aren't written to the socket yet.
    private var unsent = 0
    /// Maximum size of a discarded body. The connection closes if a refused request is longer.
    private static let ignoredBytes = 64 << 10
    /// Time for a client to read a response that was sent before its request ended. An immediate close could discard the
    /// response (RFC 9112 section 9.6).
    private static let lingerTime = TimeAmount.seconds(2)

    init(_ responder: APIResponder, _ executor: ThreadExecutor, _ pacer: StreamPacer, callers: ConnectionShares?) {
        (self.responder, self.executor, self.pacer, self.callers) = (responder, executor, pacer, callers)
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch (unwrapInboundIn(data), state) {
        case (.head(let head), .idle): begin(head, context)
        case (.body(var part), .reading(let request)):
            if body.readableBytes + part.readableBytes > request.bodyLimit {
                refuse(request.tooLarge, context)
            } else {
                body.writeBuffer(&part)
            }
        case (.end, .reading(let request)): answer(request, context)
        case (.body(let part), .ignoring(let error, let count)):
            let count = count + part.readableBytes
            state = .ignoring(error, count: count)
            if count > HTTPConnection.ignoredBytes { write(.error(error), context, isEarly: true) }
        case (.end, .ignoring(let error, _)):
            state = .answering(nil)
            write(.error(error), context)
        default: break
        }
    }

    private func begin(_ head: HTTPRequestHead, _ context: ChannelHandlerContext) {
        self.head = head
        body = ByteBuffer()
        do throws(APIError) {
            let request = try responder.accept(head, certificate)
            if request.caller.role != nil, let shares = callers.take(),
                !shares.admit(context.channel, of: request.caller.name)
            {
                isLast = true
                throw APIError(
                    429, "too-many", "Too many connections",
                    "\(request.caller.name) has \(shares.limit) connections to this node: close some, or use another key"
                )
            }
            let length = head.headers.first(name: "content-length").flatMap { Int($0) } ?? 0
            if length > request.bodyLimit { throw request.tooLarge }
            state = .reading(request)
            if isAwaited {
                let interim = HTTPResponseHead(version: head.version, status: .continue)
                context.writeAndFlush(wrapOutboundOut(.head(interim)), promise: nil)
            }
        } catch { refuse(error, context) }
    }

    /// Whether the client waits for `100 Continue` before it sends the body.
    private var isAwaited: Bool {
        head.version != .http1_0 && head.headers.first(name: "expect")?.lowercased() == "100-continue"
    }

    private func refuse(_ error: APIError, _ context: ChannelHandlerContext) {
        let length = head.headers.first(name: "content-length").flatMap { Int($0) } ?? 0
        if isAwaited || length > HTTPConnection.ignoredBytes {
            write(.error(error), context, isEarly: true)
        } else {
            state = .ignoring(error, count: 0)
        }
    }

    private func answer(_ request: AcceptedRequest, _ context: ChannelHandlerContext) {
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        let (loop, isHead) = (context.eventLoop, head.method == .HEAD)
        let executor: ThreadExecutor? =
            switch request.effort(bytes: body.readableBytes) {
            case .brief: self.executor
            case .usual: nil
            case .long: .bulk
            case .endless: .watchers
            }
        state = .answering(
            Task(executorPreference: executor) { [body] in
                let reply = await request.answer(body)
                guard case .stream(let produce) = reply.body else {
                    if loop.inEventLoop { return bound.value.0.write(reply, bound.value.1) }
                    return loop.execute { bound.value.0.write(reply, bound.value.1) }
                }
                do {
                    try await loop.submit { bound.value.0.writeHead(reply, bound.value.1) }.get()
                    if !isHead {
                        try await produce { bytes in
                            try await loop.flatSubmit { bound.value.0.writePart(bytes, bound.value.1) }.get()
                        }
                    }
                    loop.execute { bound.value.0.finish(bound.value.1) }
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
        writeHead(reply, context)
        if case .bytes(let bytes) = reply.body, head.method != .HEAD {
            context.write(wrapOutboundOut(.body(.byteBuffer(bytes))), promise: nil)
        }
        finish(context, isEarly: isEarly)
    }

    private func writeHead(_ reply: Reply, _ context: ChannelHandlerContext) {
        if case let now = wallClock(), now != date.seconds { date = (now, httpDate(now)) }
        var headers = HTTPHeaders(reply.headers)
        headers.reserveCapacity(8)
        headers.add(name: "Date", value: date.text)
        if !reply.type.isEmpty { headers.add(name: "Content-Type", value: reply.type) }
        headers.add(name: "Cache-Control", value: "no-store")
        var version = head.version
        isStreaming = false
        switch reply.body {
        case .none: headers.add(name: "Content-Length", value: "0")
        case .bytes(let bytes): headers.add(name: "Content-Length", value: "\(bytes.readableBytes)")
        case .stream:
            isStreaming = true
            // The length is unknown. HTTP/1.0 marks the end by closing the connection. So does a response to HEAD, which
            // has no end marker.
            if head.method == .HEAD { version = .http1_0 }
            if version == .http1_0 { isLast = true }
        }
        if !head.isKeepAlive { isLast = true }
        if isLast {
            headers.add(name: "Connection", value: "close")
        } else if version == .http1_0 {
            headers.add(name: "Connection", value: "keep-alive")
        }
        let response = HTTPResponseHead(
            version: version, status: HTTPResponseStatus(statusCode: reply.status), headers: headers)
        context.write(wrapOutboundOut(.head(response)), promise: nil)
    }

    private func writePart(_ bytes: ByteBuffer, _ context: ChannelHandlerContext) -> EventLoopFuture<Void> {
        let written = context.eventLoop.makePromise(of: Void.self)
        unsent += 1
        pacer.add { context.writeAndFlush(Self.wrapOutboundOut(.body(.byteBuffer(bytes))), promise: written) }
        return written.futureResult.always { [bound = NIOLoopBound(self, eventLoop: context.eventLoop)] _ in
            bound.value.unsent -= 1
        }
    }

    /// Writes the end of a response.
    private func finish(_ context: ChannelHandlerContext, isEarly: Bool = false) {
        // Must precede the write, which lets the next request in.
        state = isLast ? .ending : .idle
        guard isLast else { return context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: nil) }
        let written = context.eventLoop.makePromise(of: Void.self)
        let bound = NIOLoopBound(context, eventLoop: context.eventLoop)
        // Close only after the write: closing discards unsent data.
        // And only after the flush has returned: within it, the `close_notify` of TLS would stay unsent.
        written.futureResult.whenComplete { _ in
            bound.eventLoop.execute { bound.value.close(mode: isEarly ? .output : .all, promise: nil) }
        }
        context.writeAndFlush(wrapOutboundOut(.end(nil)), promise: written)
        if isEarly {
            context.eventLoop.scheduleTask(in: HTTPConnection.lingerTime) { bound.value.close(promise: nil) }
        }
    }

    // MARK: - Other events

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        switch (event, state) {
        case (let event as TLSEstablished, _): certificate = event.peer
        case (is ServerStops, .answering(let task)):
            isLast = true
            // Only streams need cancelling: other responses end by themselves.
            if isStreaming { task?.cancel() }
        case (ChannelEvent.inputClosed, .answering): isLast = true
        case (is IdleStateHandler.IdleStateEvent, .answering) where unsent == 0: break
        case (is ServerStops, _), (ChannelEvent.inputClosed, _), (is IdleStateHandler.IdleStateEvent, _):
            context.close(promise: nil)
        default: context.fireUserInboundEventTriggered(event)
        }
    }

    func channelInactive(context: ChannelHandlerContext) {
        if case .answering(let task) = state, isStreaming { task?.cancel() }
        context.fireChannelInactive()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        guard let error = error as? HTTPParserError else { return context.close(promise: nil) }
        switch state {
        case .idle, .reading, .ignoring:
            // The unreadable request may follow an earlier one, whose head must not be used.
            if case .idle = state { head = HTTPRequestHead(version: .http1_1, method: .GET, uri: "/") }
            let problem =
                error == .headerOverflow
                ? APIError(431, "too-large", "The request is too large", "its header fields have over 32 KiB")
                : .badRequest("it isn't HTTP/1.1: \(error)")
            write(.error(problem), context, isEarly: true)
        case .answering, .ending: break
        }
    }
}
