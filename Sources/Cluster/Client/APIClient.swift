// SPDX-License-Identifier: Apache-2.0
import Answers
import FoundationEssentials
import NIOCore
import NIOHTTP1
import NIOPosix
import TLS
import Wire

/// HTTP client of a node's API, on its Unix socket or over TLS. Opens a connection for each request.
package struct APIClient: Sendable {
    /// The address of the node.
    package enum Target: Sendable {
        case socket(String)
        /// Without encryption. No node listens so, but services of OpenStack may.
        case plain(host: String, port: Int)
        /// `name` is the name that the node's certificate must hold; `nil` if it isn't checked.
        case tls(host: String, port: Int, TLSContext, name: String?)

        /// The value of the `Host` header field.
        var host: String {
            switch self {
            case .socket: "localhost"
            case .tls(let host, let port, _, _), .plain(let host, let port):
                host.contains(":") ? "[\(host)]:\(port)" : "\(host):\(port)"
            }
        }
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

    private let selector: NodeSelector
    private let key: String?
    private let timeout: TimeAmount
    private static let defaultWaitSeconds: Int64 = 10
    /// The limit for bodies that are read into memory. Streamed bodies may have any length.
    package var maxBodyBytes: Int

    /// - Parameters:
    ///   - fallbacks: other nodes of the cluster, for when `target` is down or has no leader.
    ///   - key: sent as `Authorization: Bearer`.
    ///   - timeoutSeconds: fails if nothing is received for this long. Time that a slow consumer takes doesn't count.
    package init(
        _ target: Target, fallbacks: [Target] = [], key: String? = nil, timeoutSeconds: Int64 = 30,
        maxBodyBytes: Int = ClientLimits.bodyBytes
    ) {
        self.maxBodyBytes = maxBodyBytes
        selector = NodeSelector([target] + fallbacks)
        self.key = key
        timeout = .seconds(timeoutSeconds)
    }

    /// Sends a request and returns the complete response. Throws ``ResponseTooLarge`` beyond ``maxBodyBytes``.
    package func send(
        _ method: String, _ path: String, query: [(String, String)] = [], headers: [(String, String)] = [],
        body: [UInt8] = [], type: String = "application/json"
    ) async throws -> Response {
        do {
            return try await stream(method, path, query: query, headers: headers, body: body, type: type).collect(
                maxBytes: maxBodyBytes)
        } catch var error as ClientError
            where error.wasSent && method != "GET" && !query.contains(where: { $0 == ("dryRun", "true") })
        {
            error.explanation.remedy = "the change may still take effect: check selvage history before you try again"
            throw error
        }
    }

    /// Sends a request and returns as soon as the response's header has arrived.
    package func stream(
        _ method: String, _ path: String, query: [(String, String)] = [], headers: [(String, String)] = [],
        body: [UInt8] = [], type: String = "application/json"
    ) async throws -> StreamingResponse {
        let target = try await selector.target()
        var uri = path
        for (index, (name, value)) in query.enumerated() {
            uri += (index == 0 ? "?" : "&") + percentEncoded(name) + "=" + percentEncoded(value)
        }
        var head = HTTPRequestHead(version: .http1_1, method: .init(rawValue: method), uri: uri)
        head.headers.add(name: "Host", value: target.host)
        head.headers.add(name: "Connection", value: "close")
        // Without this header, a node of 0.7.0 can send an incomplete export.
        head.headers.add(name: "User-Agent", value: "selvage")
        if let key { head.headers.add(name: "Authorization", value: "Bearer \(key)") }
        for (name, value) in headers { head.headers.add(name: name, value: value) }
        if !body.isEmpty {
            head.headers.add(name: "Content-Type", value: type)
            head.headers.add(name: "Content-Length", value: "\(body.count)")
        } else if method == "POST" || method == "PUT" {
            head.headers.add(name: "Content-Length", value: "0")
        }
        let request = head
        let loop = MultiThreadedEventLoopGroup.singleton.next()
        let start = loop.makePromise(of: ResponseHandler.Start.self)
        start.futureResult.whenComplete { [selector] result in
            if ((try? result.get().head.status) ?? .serviceUnavailable) == .serviceUnavailable { selector.reset() }
        }
        connect(to: target, on: loop, timeout: timeout(for: query), start).whenComplete { result in
            switch result {
            case .failure(let error): start.fail(ClientError(describing: error, target))
            case .success(let channel):
                start.futureResult.whenFailure { _ in channel.close(promise: nil) }
                channel.write(HTTPClientRequestPart.head(request), promise: nil)
                if !body.isEmpty {
                    channel.write(HTTPClientRequestPart.body(.byteBuffer(ByteBuffer(bytes: body))), promise: nil)
                }
                channel.writeAndFlush(HTTPClientRequestPart.end(nil), promise: nil)
            }
        }
        return try await withTaskCancellationHandler {
            StreamingResponse(try await start.futureResult.get())
        } onCancel: {
            start.fail(CancellationError())
        }
    }

    /// A node sends nothing while it waits for the others to apply a change. The timeout already covers the default wait.
    private func timeout(for query: [(String, String)]) -> TimeAmount {
        let wait = query.first { $0.0 == "waitSeconds" }.flatMap { UInt16($0.1) } ?? 0
        return timeout + .seconds(max(0, Int64(wait) - Self.defaultWaitSeconds))
    }

    private func connect(
        to target: Target, on loop: any EventLoop, timeout: TimeAmount, _ start: EventLoopPromise<ResponseHandler.Start>
    ) -> EventLoopFuture<any Channel> {
        let bootstrap = ClientBootstrap(group: loop).connectTimeout(.seconds(5))
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let pipeline = channel.pipeline.syncOperations
                    if case .tls(_, _, let context, let name) = target {
                        try pipeline.addHandler(TLSHandler(context, .client, host: name))
                    }
                    try pipeline.addHTTPClientHandlers()
                    try ResponseHandler(timeout: timeout, start: start).install(in: channel)
                }
            }
        switch target {
        case .socket(let path): return bootstrap.connect(unixDomainSocketPath: path)
        case .tls(let host, let port, _, _), .plain(let host, let port):
            return bootstrap.connect(host: host, port: port)
        }
    }
}
