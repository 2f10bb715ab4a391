// SPDX-License-Identifier: Apache-2.0
import Answers
import FoundationEssentials
import Glibc
import NIOCore
import NIOHTTP1
import NIOPosix
import Store
import TLS

/// HTTP client of a node's API, on its Unix socket or over TLS. Opens a connection for each request.
package struct APIClient: Sendable {
    /// The address of the node.
    package enum Target: Sendable {
        case socket(String)
        /// Without encryption. No node listens so, but services of OpenStack may.
        case plain(host: String, port: Int)
        /// `name` is the name that the node's certificate must hold; `nil` if it isn't checked.
        case tls(host: String, port: Int, TLSContext, name: String?)
    }

    /// A complete response.
    package struct Response: Sendable {
        package var status: Int
        /// Header fields by lower-case name.
        package var headers: [String: String]
        package var body: [UInt8]

        package init(status: Int, headers: [String: String], body: [UInt8]) {
            self.status = status
            self.headers = headers
            self.body = body
        }
    }

    private let target: Target
    private let key: String?
    private let timeout: TimeAmount

    /// - Parameters:
    ///   - key: sent as `Authorization: Bearer`.
    ///   - timeoutSeconds: fails if nothing is received for this long.
    package init(_ target: Target, key: String? = nil, timeoutSeconds: Int64 = 30) {
        self.target = target
        self.key = key
        timeout = .seconds(timeoutSeconds)
    }

    /// Sends a request and returns the complete response.
    package func send(
        _ method: String, _ path: String, query: [(String, String)] = [], headers: [(String, String)] = [],
        body: [UInt8] = [], type: String = "application/json"
    ) async throws -> Response {
        var response = Response(status: 0, headers: [:], body: [])
        for try await part in stream(method, path, query: query, headers: headers, body: body, type: type) {
            switch part {
            case .head(let status, let headers):
                response.status = status
                response.headers = headers
            case .body(let bytes): response.body += bytes
            }
        }
        guard response.status != 0 else { throw ClientError("the node ended the connection without an answer") }
        return response
    }

    /// A piece of a response.
    package enum Part: Sendable {
        /// Status and header fields by lower-case name.
        case head(Int, [String: String])
        case body([UInt8])
    }

    /// Sends a request and yields the response piece by piece.
    package func stream(
        _ method: String, _ path: String, query: [(String, String)] = [], headers: [(String, String)] = [],
        body: [UInt8] = [], type: String = "application/json"
    ) -> AsyncThrowingStream<Part, any Error> {
        let (stream, continuation) = AsyncThrowingStream.makeStream(of: Part.self)
        var uri = path
        for (index, (name, value)) in query.enumerated() {
            uri += (index == 0 ? "?" : "&") + percentEncoded(name) + "=" + percentEncoded(value)
        }
        var head = HTTPRequestHead(version: .http1_1, method: .init(rawValue: method), uri: uri)
        head.headers.add(name: "Host", value: host)
        head.headers.add(name: "Connection", value: "close")
        if let key { head.headers.add(name: "Authorization", value: "Bearer \(key)") }
        for (name, value) in headers { head.headers.add(name: name, value: value) }
        if !body.isEmpty {
            head.headers.add(name: "Content-Type", value: type)
            head.headers.add(name: "Content-Length", value: "\(body.count)")
        } else if method == "POST" || method == "PUT" {
            head.headers.add(name: "Content-Length", value: "0")
        }
        let request = head
        connect(continuation).whenComplete { result in
            switch result {
            case .failure(let error): continuation.finish(throwing: ClientError(describing: error, target))
            case .success(let channel):
                continuation.onTermination = { _ in channel.close(promise: nil) }
                channel.write(HTTPClientRequestPart.head(request), promise: nil)
                if !body.isEmpty {
                    channel.write(HTTPClientRequestPart.body(.byteBuffer(ByteBuffer(bytes: body))), promise: nil)
                }
                channel.writeAndFlush(HTTPClientRequestPart.end(nil), promise: nil)
            }
        }
        return stream
    }

    private var host: String {
        switch target {
        case .socket: "localhost"
        case .tls(let host, let port, _, _), .plain(let host, let port):
            host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
        }
    }

    private func connect(_ continuation: AsyncThrowingStream<Part, any Error>.Continuation) -> EventLoopFuture<
        any Channel
    > {
        let timeout = timeout
        let target = target
        let bootstrap = ClientBootstrap(group: MultiThreadedEventLoopGroup.singleton).connectTimeout(.seconds(5))
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    if case .tls(_, _, let context, let name) = target {
                        try pipeline.addHandler(TLSHandler(context, .client, host: name))
                    }
                    try pipeline.addHandler(IdleStateHandler(readTimeout: timeout))
                    try pipeline.addHTTPClientHandlers()
                    try pipeline.addHandler(ResponseHandler(continuation))
                }
            }
        switch target {
        case .socket(let path): return bootstrap.connect(unixDomainSocketPath: path)
        case .tls(let host, let port, _, _), .plain(let host, let port):
            return bootstrap.connect(host: host, port: port)
        }
    }
}

/// A failed connection to a node.
package struct ClientError: Error, Sendable, CustomStringConvertible {
    /// The reason, and on the next line the remedy, if there is one.
    package let description: String

    init(_ description: String) { self.description = description }

    init(describing error: any Error, _ target: APIClient.Target) {
        switch target {
        case .socket(let path):
            let reason = (error as? IOError).map { $0.errnoCode == ENOENT || $0.errnoCode == ECONNREFUSED } ?? false
            description =
                reason
                ? "no node answers at \(path)\n    start it (selvage node, or systemctl start selvage), or name another with --socket or --server"
                : "cannot reach \(path): \(connectionFailure(error))"
                    + ((error as? IOError)?.errnoCode == EACCES ? "\n    use sudo" : "")
        case .tls(let host, let port, _, _), .plain(let host, let port):
            description = "cannot reach \(host):\(port): \(connectionFailure(error))"
        }
    }
}

private final class ResponseHandler: ChannelInboundHandler {
    typealias InboundIn = HTTPClientResponsePart

    private let continuation: AsyncThrowingStream<APIClient.Part, any Error>.Continuation
    private var isOver = false

    init(_ continuation: AsyncThrowingStream<APIClient.Part, any Error>.Continuation) {
        self.continuation = continuation
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        switch unwrapInboundIn(data) {
        case .head(let head):
            var headers: [String: String] = [:]
            for (name, value) in head.headers { headers[name.lowercased()] = value }
            continuation.yield(.head(Int(head.status.code), headers))
        case .body(let bytes): continuation.yield(.body(Array(bytes.readableBytesView)))
        case .end:
            finish(nil)
            context.close(promise: nil)
        }
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        if event is IdleStateHandler.IdleStateEvent {
            finish(ClientError("the node did not answer in time"))
            context.close(promise: nil)
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // A node that stops resets the connection or cuts off its response. Report that as a `ClientError`: the caller may
        // then try another node.
        let isCut = error is IOError || error is HTTPParserError
        finish(isCut ? ClientError("the node ended the connection: \(connectionFailure(error))") : error)
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        finish(ClientError("the node ended the connection before its answer was complete"))
    }

    private func finish(_ error: (any Error)?) {
        guard !isOver else { return }
        isOver = true
        if let error { continuation.finish(throwing: error) } else { continuation.finish() }
    }
}
