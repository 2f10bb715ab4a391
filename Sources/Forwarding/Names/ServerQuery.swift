// SPDX-License-Identifier: Apache-2.0
import NIOCore
import NIOPosix
import Wire

/// Sends a question to a DNS server. Each question has a socket of its own.
enum ServerQuery {
    /// Time to wait for an answer by UDP, and again by TCP.
    private static let timeout = TimeAmount.milliseconds(1200)

    /// Queries by UDP, and again by TCP if the answer is truncated (RFC 7766 section 5).
    ///
    /// - Returns: the answer, which stays truncated if there is none by TCP; `nil` if the server doesn't answer.
    static func ask(
        _ query: DNSQuery, of address: IPAddress, scope: UInt32 = 0, on loop: any EventLoop
    ) -> EventLoopFuture<DNSReply?> {
        guard var server = try? SocketAddress(ipAddress: address.description, port: Int(DNSQuery.port)) else {
            return loop.makeSucceededFuture(nil)
        }
        if case .v6(let plain) = server {
            var scoped = plain.address
            // sin6_scope_id is the last field. Swift attributes its name to one of NIO's private modules.
            withUnsafeMutableBytes(of: &scoped) {
                $0.storeBytes(of: scope, toByteOffset: $0.count - 4, as: UInt32.self)
            }
            server = SocketAddress(scoped)
        }
        return send(query, byTCP: false, to: server, on: loop).flatMap { [server] reply in
            guard let reply, reply.isTruncated else { return loop.makeSucceededFuture(reply) }
            return send(query, byTCP: true, to: server, on: loop).map { $0 ?? reply }
        }
    }

    private static func send(
        _ query: DNSQuery, byTCP: Bool, to target: SocketAddress, on loop: any EventLoop
    ) -> EventLoopFuture<DNSReply?> {
        // Forging an answer takes a guess of source port and number (RFC 5452).
        var query = query
        query.id = UInt16.random(in: 0...UInt16.max)
        let promise = loop.makePromise(of: DNSReply?.self)
        let answer = AnswerPromise(query, promise)
        let timer = loop.scheduleTask(in: timeout) { answer.put(nil) }
        var message = query.encoded(size: query.size == nil ? nil : UInt16(DNSQuery.longestUDPAnswer))
        let channel: EventLoopFuture<any Channel>
        if byTCP {
            // Length and message in one segment (RFC 7766 section 8).
            message = [UInt8(message.count >> 8), UInt8(message.count & 0xff)] + message
            channel = ClientBootstrap(group: loop).connectTimeout(timeout)
                .channelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture {
                        try channel.pipeline.syncOperations.addHandler(StreamListener(answer))
                    }
                }
                .connect(to: target)
        } else {
            channel = DatagramBootstrap(group: loop)
                .channelInitializer { channel in
                    channel.eventLoop.makeCompletedFuture {
                        try channel.pipeline.syncOperations.addHandler(DatagramListener(answer))
                    }
                }
                .connect(to: target)
        }
        let bytes = ByteBuffer(bytes: message)
        channel.whenSuccess { $0.writeAndFlush(bytes, promise: nil) }
        channel.whenFailure { _ in answer.put(nil) }
        promise.futureResult.whenComplete { _ in
            timer.cancel()
            channel.whenSuccess { $0.close(mode: .all, promise: nil) }
        }
        return promise.futureResult
    }
}

/// The promise of an answer. The first answer counts. Used only on one event loop.
private final class AnswerPromise: Sendable {
    private let query: DNSQuery
    private let promise: EventLoopPromise<DNSReply?>
    private let isGiven: NIOLoopBoundBox<Bool>

    init(_ query: DNSQuery, _ promise: EventLoopPromise<DNSReply?>) {
        self.query = query
        self.promise = promise
        isGiven = NIOLoopBoundBox(false, eventLoop: promise.futureResult.eventLoop)
    }

    func put(_ reply: DNSReply?) {
        if isGiven.value { return }
        isGiven.value = true
        promise.succeed(reply)
    }

    /// Takes a message from the server. One that doesn't answer the question is ignored.
    func read(_ bytes: [UInt8]) {
        if let reply = DNSReply(bytes, to: query) { put(reply) }
    }
}

private final class DatagramListener: ChannelInboundHandler {
    typealias InboundIn = AddressedEnvelope<ByteBuffer>
    private let answer: AnswerPromise

    init(_ answer: AnswerPromise) { self.answer = answer }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        answer.read(Array(unwrapInboundIn(data).data.readableBytesView))
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        answer.put(nil)
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        answer.put(nil)
        context.fireChannelInactive()
    }
}

/// Splits a TCP stream into messages, each behind its length of two bytes (RFC 1035 section 4.2.2).
private final class StreamListener: ChannelInboundHandler {
    typealias InboundIn = ByteBuffer
    private let answer: AnswerPromise
    private var received = ByteBuffer()

    init(_ answer: AnswerPromise) { self.answer = answer }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        var data = unwrapInboundIn(data)
        received.writeBuffer(&data)
        while let message = received.readLengthPrefixedSlice(as: UInt16.self) {
            answer.read(Array(message.readableBytesView))
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        answer.put(nil)
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        answer.put(nil)
        context.fireChannelInactive()
    }
}
