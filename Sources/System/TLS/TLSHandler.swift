// SPDX-License-Identifier: Apache-2.0
import NIOCore

/// Channel event at the end of a TLS handshake.
package struct TLSEstablished: Sendable {
    /// Certificate of the peer, if it showed one.
    package let peer: Certificate?
    /// The trusted authority that signed it.
    package let authority: Certificate?
}

/// TLS in a channel of SwiftNIO. Closes the channel on any TLS error.
///
/// Written data waits for a flush and for the end of the handshake. So small writes share a record, which costs both ends less.
package final class TLSHandler: ChannelDuplexHandler {
    /// Encrypted bytes.
    package typealias InboundIn = ByteBuffer
    /// Decrypted bytes.
    package typealias InboundOut = ByteBuffer
    /// Bytes to encrypt.
    package typealias OutboundIn = ByteBuffer
    /// Encrypted bytes.
    package typealias OutboundOut = ByteBuffer

    private static let readSize = 16 << 10
    private let session: TLSSession
    private let deadline: TimeAmount
    private var isEstablished = false
    private var isOver = false
    /// Whether `close_notify` was sent.
    private var isClosed = false
    /// Whether `close_notify` was received.
    private var isInputClosed = false
    /// Written data that isn't encrypted yet, and the promises of its writes.
    private var waiting: ByteBuffer?
    private var promises: [EventLoopPromise<Void>] = []
    private var timer: Scheduled<Void>?

    /// - Parameters:
    ///   - host: name of the server, see ``TLSSession``.
    ///   - handshakeTimeout: time limit for the handshake.
    package init(
        _ context: TLSContext, _ role: TLSSession.Role, host: String? = nil, handshakeTimeout: TimeAmount = .seconds(5)
    ) throws(TLSError) {
        session = try TLSSession(context, role, host: host)
        deadline = handshakeTimeout
    }

    /// Starts the handshake if the channel is already active.
    package func handlerAdded(context: ChannelHandlerContext) {
        if context.channel.isActive { begin(context) }
    }

    package func channelActive(context: ChannelHandlerContext) {
        begin(context)
        context.fireChannelActive()
    }

    private func begin(_ context: ChannelHandlerContext) {
        guard timer == nil, !isOver else { return }
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        timer = context.eventLoop.scheduleTask(in: deadline) {
            let (handler, context) = bound.value
            if !handler.isEstablished { handler.fail(.timedOut, context) }
        }
        proceed(context)
    }

    package func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        guard !isOver, !isInputClosed else { return }
        do throws(TLSError) {
            let bytes = unwrapInboundIn(data)
            var failure: TLSError?
            bytes.withUnsafeReadableBytes { raw in
                do throws(TLSError) { try session.receive(raw) } catch { failure = error }
            }
            if let failure { throw failure }
        } catch { return fail(error, context) }
        proceed(context)
    }

    private func proceed(_ context: ChannelHandlerContext) {
        do throws(TLSError) {
            if !isEstablished {
                let isDone = try session.handshake()
                send(context)
                guard isDone else { return }
                isEstablished = true
                timer?.cancel()
                context.fireUserInboundEventTriggered(
                    TLSEstablished(peer: session.peer, authority: session.peerAuthority))
                flush(context: context)
            }
            while !isOver, !isInputClosed, session.unreadBytes > 0 {
                // Most messages are short, and large buffers are slow to allocate.
                let size = min(session.unreadBytes, TLSHandler.readSize)
                var buffer = context.channel.allocator.buffer(capacity: size)
                var count: Int?
                var failure: TLSError?
                _ = buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: size) { raw in
                    do throws(TLSError) { count = try session.read(into: raw) } catch { failure = error }
                    return count ?? 0
                }
                if failure == .closed, mayAnswer(context) {
                    // The peer may still wait for an answer (RFC 8446 section 6.1).
                    isInputClosed = true
                    context.fireUserInboundEventTriggered(ChannelEvent.inputClosed)
                    break
                }
                if let failure { throw failure }
                guard count != nil else { break }
                context.fireChannelRead(wrapInboundOut(buffer))
            }
            send(context)
        } catch { fail(error, context) }
    }

    /// Whether the channel stays open for output after the peer closed its side.
    private func mayAnswer(_ context: ChannelHandlerContext) -> Bool {
        (try? context.channel.syncOptions?.getOption(.allowRemoteHalfClosure)) ?? false
    }

    /// Sends the encrypted bytes that the session has ready.
    private func send(_ context: ChannelHandlerContext) {
        if session.pendingBytes > 0 { context.writeAndFlush(wrapOutboundOut(encrypted(context)), promise: nil) }
    }

    private func encrypted(_ context: ChannelHandlerContext) -> ByteBuffer {
        let count = session.pendingBytes
        var buffer = context.channel.allocator.buffer(capacity: count)
        buffer.writeWithUnsafeMutableBytes(minimumWritableBytes: count) { session.drain(into: $0) }
        return buffer
    }

    package func write(context: ChannelHandlerContext, data: NIOAny, promise: EventLoopPromise<Void>?) {
        let bytes = unwrapOutboundIn(data)
        guard !isOver else {
            promise?.fail(TLSError.closed)
            return
        }
        waiting.setOrWriteImmutableBuffer(bytes)
        if let promise { promises.append(promise) }
    }

    package func flush(context: ChannelHandlerContext) {
        encryptWaiting(context)
        context.flush()
    }

    private func encryptWaiting(_ context: ChannelHandlerContext) {
        guard isEstablished, let bytes = waiting.take() else { return }
        var failure: TLSError?
        bytes.withUnsafeReadableBytes { raw in
            do throws(TLSError) { try session.write(raw) } catch { failure = error }
        }
        if let failure { return fail(failure, context) }
        let written = promises.popLast()
        for promise in promises { written?.futureResult.cascade(to: promise) }
        promises.removeAll()
        context.write(wrapOutboundOut(encrypted(context)), promise: written)
    }

    /// Sends `close_notify` before the channel closes its output (RFC 8446 section 6.1).
    package func close(context: ChannelHandlerContext, mode: CloseMode, promise: EventLoopPromise<Void>?) {
        if mode != .input { encryptWaiting(context) }
        if mode != .input, isEstablished, !isOver {
            if mode == .all { end() }
            if !isClosed { session.close() }
            isClosed = true
            send(context)
        }
        context.close(mode: mode, promise: promise)
    }

    /// Swallows the end of the connection's input, if `close_notify` has already reported it.
    package func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if isInputClosed, case ChannelEvent.inputClosed = event { return }
        context.fireUserInboundEventTriggered(event)
    }

    package func channelInactive(context: ChannelHandlerContext) {
        if !isEstablished, !isOver { context.fireErrorCaught(TLSError.closed) }
        end()
        context.fireChannelInactive()
    }

    package func handlerRemoved(context: ChannelHandlerContext) { end() }

    private func end() {
        isOver = true
        timer?.cancel()
        let failed = promises
        (waiting, promises) = (nil, [])
        for promise in failed { promise.fail(TLSError.closed) }
    }

    private func fail(_ error: TLSError, _ context: ChannelHandlerContext) {
        guard !isOver else { return }
        // Send the alert that names the reason.
        send(context)
        end()
        if error != .closed { context.fireErrorCaught(error) }
        context.close(mode: .all, promise: nil)
    }
}
