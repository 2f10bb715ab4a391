// SPDX-License-Identifier: Apache-2.0
import Client
import NIOCore
import NIOPosix
import Synchronization

/// Serves one connection on loopback with scripted bytes.
final class LoopbackServer: Sendable {
    private let sent = Atomic(0)
    private let accepted = MultiThreadedEventLoopGroup.singleton.next().makePromise(of: (any Channel).self)

    /// The bytes that the kernel has accepted so far.
    var sentBytes: Int { sent.load(ordering: .relaxed) }

    /// Runs `script` once the request has arrived, concurrently with `test`.
    static func run(
        timeoutSeconds: Int64 = 600, script: @escaping @Sendable (LoopbackServer) async throws -> Void,
        test: (APIClient, LoopbackServer) async throws -> Void
    ) async throws {
        let server = LoopbackServer()
        let listener = try await ServerBootstrap(group: MultiThreadedEventLoopGroup.singleton)
            .childChannelInitializer { $0.pipeline.addHandler(RequestSignal(server.accepted)) }
            .bind(host: "127.0.0.1", port: 0).get()
        defer {
            listener.close(promise: nil)
            server.accepted.fail(CancellationError())
            server.accepted.futureResult.whenSuccess { $0.close(promise: nil) }
        }
        Task { try? await script(server) }
        let port = listener.localAddress?.port ?? 0
        try await test(APIClient(.plain(host: "127.0.0.1", port: port), timeoutSeconds: timeoutSeconds), server)
    }

    var connection: any Channel { get async throws { try await accepted.futureResult.get() } }

    /// Sends a header that announces `length` bytes, and then `count` bytes of the body.
    func respond(length: Int, sending count: Int) async throws {
        let channel = try await connection
        try await channel.writeAndFlush(ByteBuffer(string: "HTTP/1.1 200 OK\r\nContent-Length: \(length)\r\n\r\n"))
        while case let size = min(count - sentBytes, 1 << 20), size > 0 {
            try await channel.writeAndFlush(ByteBuffer(repeating: 7, count: size))
            sent.add(size, ordering: .relaxed)
        }
    }

    func waitForClose() async throws -> Bool {
        let channel = try await connection
        for _ in 0..<6000 where channel.isActive { try await Task.sleep(for: .milliseconds(10)) }
        return !channel.isActive
    }

    private final class RequestSignal: ChannelInboundHandler, Sendable {
        typealias InboundIn = ByteBuffer
        private let promise: EventLoopPromise<any Channel>

        init(_ promise: EventLoopPromise<any Channel>) { self.promise = promise }
        func channelRead(context: ChannelHandlerContext, data: NIOAny) { promise.succeed(context.channel) }
    }
}
