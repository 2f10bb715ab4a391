// SPDX-License-Identifier: Apache-2.0
import NIOCore
import NIOHTTP1
import Store

/// Splits one response into its header and a body stream with backpressure, and detects timeouts and truncation.
final class ResponseHandler: ChannelDuplexHandler {
    typealias InboundIn = HTTPClientResponsePart
    typealias InboundOut = ByteBuffer
    typealias OutboundIn = HTTPClientRequestPart
    typealias Body = NIOAsyncChannel<ByteBuffer, Never>
    typealias Start = (head: HTTPResponseHead, body: Body)

    private let timeout: TimeAmount
    private let start: EventLoopPromise<Start>
    private var body: Body?
    /// Runs only while a read is pending. `IdleStateHandler` would also fire while backpressure suspends reading.
    private var timer: Scheduled<Void>?
    private var isFinished = false

    init(timeout: TimeAmount, start: EventLoopPromise<Start>) { (self.timeout, self.start) = (timeout, start) }

    func install(in channel: any Channel) throws {
        try channel.pipeline.syncOperations.addHandler(self)
        let limit = ClientLimits.bufferedChunks
        body = try Body(
            wrappingChannelSynchronously: channel,
            configuration: .init(backPressureStrategy: .init(lowWatermark: limit / 2, highWatermark: limit)))
    }

    func handlerRemoved(context: ChannelHandlerContext) { timer.take()?.cancel() }

    func read(context: ChannelHandlerContext) {
        timer?.cancel()
        timer = context.eventLoop.assumeIsolated().scheduleTask(in: timeout) {
            self.fail(ClientError(afterSending: "did not respond in time"), context)
        }
        context.read()
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head):
            if let body = body.take() { start.succeed((head, body)) }
        case .body(let chunk):
            timer.take()?.cancel()
            context.fireChannelRead(wrapInboundOut(chunk))
        case .end:
            isFinished = true
            context.close(promise: nil)
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // A node that stops resets the connection or cuts off its response. Report that as a `ClientError`: the caller may
        // then try another node.
        let isTruncated = error is IOError || error is HTTPParserError
        fail(
            isTruncated ? ClientError(afterSending: "closed the connection: \(connectionFailure(error))") : error,
            context)
    }

    func channelInactive(context: ChannelHandlerContext) {
        fail(ClientError(afterSending: "closed the connection before its response was complete"), context)
        context.fireChannelInactive()
    }

    private func fail(_ error: any Error, _ context: ChannelHandlerContext) {
        guard !isFinished else { return }
        isFinished = true
        // The promise reports errors before the header, and the body stream those after it.
        start.fail(error)
        context.fireErrorCaught(error)
        context.close(promise: nil)
    }
}
