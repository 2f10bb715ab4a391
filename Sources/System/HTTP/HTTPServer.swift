// SPDX-License-Identifier: Apache-2.0
import NIOCore
import NIOHTTP1
import NIOPosix
import Synchronization
import TLS

/// Serves HTTP/1.1 (RFC 9112) at one address or Unix socket.
package final class HTTPServer: Sendable {
    /// The socket or address that a server listens on.
    package enum Place: CustomStringConvertible {
        case socket(String)
        case address(host: String, port: Int)

        package var description: String {
            switch self {
            case .socket(let path): "the Unix socket \(path)"
            case .address(let host, let port): "\(host):\(port)"
            }
        }
    }

    private let listener: any Channel
    private let connections: ConnectionLimit
    /// Time for responses in progress when the server stops.
    private static let patience = TimeAmount.seconds(1)

    /// Starts the server. Returns when it accepts connections.
    ///
    /// - Parameter tls: returns the context for a new connection. `nil`: connections aren't encrypted.
    package init(
        at place: Place, _ responder: any Responder, tls: (@Sendable () -> TLSContext)? = nil, connectionLimit: Int,
        _ group: any EventLoopGroup
    ) async throws {
        let connections = ConnectionLimit(connectionLimit)
        self.connections = connections
        let (addresses, callers) = (
            ConnectionShares(limit: connectionLimit / 2), ConnectionShares(limit: connectionLimit / 4)
        )
        let loops = group.makeIterator().map { loop in
            (loop: loop, pacer: StreamPacer(loop), executor: ThreadExecutor { loop.execute($0) })
        }
        let bootstrap = ServerBootstrap(group: group)
            .serverChannelOption(.backlog, value: 256)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            // Some clients close their sending side right after the request.
            .childChannelOption(.allowRemoteHalfClosure, value: true)
            .serverChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    try channel.pipeline.syncOperations.addHandler(AcceptHandler(connections))
                }
            }
            .childChannelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    if let address = channel.remoteAddress?.ipAddress, !addresses.admit(channel, of: address) {
                        throw ChannelError.ioOnClosedChannel
                    }
                    // The bootstrap puts connections on the loops of `group` only.
                    guard let (_, pacer, executor) = loops.first(where: { $0.loop === channel.eventLoop }) else {
                        preconditionFailure("a connection on a loop of another group")
                    }
                    if let tls { try pipeline.addHandler(TLSHandler(tls(), .server)) }
                    try pipeline.addHandler(
                        ByteToMessageHandler(HTTPRequestDecoder(limitConfiguration: HTTPServer.headerLimits)))
                    try pipeline.addHandler(
                        HTTPConnection(responder, executor, pacer, callers: tls == nil ? nil : callers))
                }
            }
        switch place {
        case .socket(let path):
            listener = try await bootstrap.bind(unixDomainSocketPath: path, cleanupExistingSocketFile: true).get()
        case .address(let host, let port): listener = try await bootstrap.bind(host: host, port: port).get()
        }
    }

    /// The TCP port, which the system chooses if the place has 0.
    package var port: Int? { listener.localAddress?.port }

    static var headerLimits: NIOHTTPDecoderLimitConfiguration {
        var limits = NIOHTTPDecoderLimitConfiguration()
        (limits.maxHeaderFieldSize, limits.maxHeaderListSize, limits.maxHeaderFieldCount) = (16 << 10, 32 << 10, 100)
        return limits
    }

    /// Stops accepting connections, and closes the open ones after their responses in progress.
    package func stop() async {
        try? await listener.close()
        let last = connections.all
        for channel in last { channel.pipeline.fireUserInboundEventTriggered(ServerStops()) }
        let deadline = listener.eventLoop.scheduleTask(in: HTTPServer.patience) {
            for channel in last { channel.close(promise: nil) }
        }
        for channel in last { try? await channel.closeFuture.get() }
        deadline.cancel()
    }
}

/// Event that notifies a connection that the server is stopping.
struct ServerStops: Sendable {}

/// Tracks open connections. Thread-safe.
private final class ConnectionLimit: Sendable {
    private let limit: Int
    private let open = Mutex<[ObjectIdentifier: any Channel]>([:])

    init(_ limit: Int) { self.limit = limit }

    var isReached: Bool { open.withLock { $0.count >= limit } }
    var all: [any Channel] { open.withLock { Array($0.values) } }

    func add(_ channel: any Channel) { open.withLock { $0[ObjectIdentifier(channel)] = channel } }
    func remove(_ channel: any Channel) { _ = open.withLock { $0.removeValue(forKey: ObjectIdentifier(channel)) } }
}

/// Leaves new connections in the kernel's queue while the limit is reached.
private final class AcceptHandler: ChannelDuplexHandler {
    typealias InboundIn = any Channel
    typealias OutboundIn = Never

    private let connections: ConnectionLimit
    private var isWaiting = false

    init(_ connections: ConnectionLimit) { self.connections = connections }

    func read(context: ChannelHandlerContext) {
        isWaiting = connections.isReached
        if !isWaiting { context.read() }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let channel = unwrapInboundIn(data)
        connections.add(channel)
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        channel.closeFuture.hop(to: context.eventLoop).whenComplete { _ in
            let (handler, context) = bound.value
            handler.connections.remove(channel)
            if handler.isWaiting { handler.read(context: context) }
        }
        context.fireChannelRead(data)
    }
}
