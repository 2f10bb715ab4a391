// SPDX-License-Identifier: Apache-2.0
import NIOCore
import NIOEmbedded
import NIOHTTP1
import Synchronization
import TLS

@testable import HTTP

/// An application whose paths choose its behavior.
///
/// * `/refused` is refused by its head.
/// * `/held` is answered after ``release()``.
/// * `/stream` sends three parts, `/broken` fails after them, and `/endless` goes on until it is cancelled.
/// * All others answer with their path and body.
final class TestResponder: Responder {
    static let bodyLimit = 16
    /// The paths of the requests that were answered or are being answered, and `cancelled` for each cancelled stream.
    let events = Mutex<[String]>([])
    private let held = Mutex<CheckedContinuation<Void, Never>?>(nil)

    func makeGate(for client: HTTPClient) -> any RequestGate { Gate(responder: self) }
    func handshakeFailed(_ client: HTTPClient, _ error: TLSError) {}
    func release() { held.withLock { $0.take() }?.resume() }

    func reply(to fault: RequestFault) -> Reply {
        switch fault {
        case .malformed: Self.text(400, "")
        case .headTooLarge: Self.text(431, "")
        case .tooManyConnections: Self.text(429, "")
        }
    }

    static func text(_ status: Int, _ text: String) -> Reply {
        Reply(status: status, type: "text/plain", body: .bytes(ByteBuffer(string: text)))
    }

    private func answer(_ path: String, _ body: String) async -> Reply {
        events.withLock { $0.append(path) }
        if path == "/held" { await withCheckedContinuation { continuation in held.withLock { $0 = continuation } } }
        if Task.isCancelled { events.withLock { $0.append("cancelled") } }
        guard ["/stream", "/broken", "/endless"].contains(path) else { return Self.text(200, path + body) }
        return Reply(
            status: 200, type: "text/plain",
            body: .stream { [self] send in
                for part in ["one", "", "0123456789"] { try await send(ByteBuffer(string: part)) }
                if path == "/broken" { throw CancellationError() }
                guard path == "/endless" else { return }
                await withTaskCancellationHandler {
                    await withCheckedContinuation { continuation in held.withLock { $0 = continuation } }
                } onCancel: {
                    events.withLock { $0.append("cancelled") }
                    release()
                }
            })
    }

    private final class Gate: RequestGate {
        let responder: TestResponder

        init(responder: TestResponder) { self.responder = responder }

        func admit(_ head: HTTPRequestHead) -> Admission {
            head.uri == "/refused" ? .refused(text(403, "")) : .accepted(Request(responder, head.uri))
        }
    }

    private final class Request: PendingRequest {
        let responder: TestResponder
        let path: String
        let owner: String? = "alice"
        let bodyLimit = TestResponder.bodyLimit
        var tooLarge: Reply { text(413, "") }

        init(_ responder: TestResponder, _ path: String) {
            self.responder = responder
            self.path = path
        }

        func effort(bytes: Int) -> Effort { .brief }
        func answer(_ body: ByteBuffer) async -> Reply { await responder.answer(path, String(buffer: body)) }
    }
}

/// A server's connection without a socket. Its event loop, its tasks and its clock run only when the test calls it.
final class TestConnection {
    let responder = TestResponder()
    let channel = EmbeddedChannel()
    private let jobs = Jobs()
    private let socket = ReadCounter()

    private final class Jobs: Sendable {
        let waiting = Mutex<[@Sendable () -> Void]>([])
    }

    private final class ReadCounter: ChannelOutboundHandler {
        typealias OutboundIn = ByteBuffer
        var reads = 0

        func read(context: ChannelHandlerContext) { reads += 1 }
    }

    /// The number of times that the socket was asked for more input.
    var reads: Int { socket.reads }
    var events: [String] { responder.events.withLock { $0 } }
    var isOpen: Bool { channel.isActive }

    init(callers: ConnectionShares? = nil) throws {
        let executor = ThreadExecutor { [jobs] job in jobs.waiting.withLock { $0.append(job) } }
        try channel.pipeline.syncOperations.addHandlers([
            socket, ByteToMessageHandler(HTTPRequestDecoder(limitConfiguration: HTTPServer.headerLimits)),
            HTTPConnection(responder, executor, StreamPacer(channel.eventLoop), callers: callers),
        ])
        try channel.connect(to: SocketAddress(ipAddress: "192.0.2.1", port: 40_000)).wait()
    }

    deinit {
        channel.close(promise: nil)
        responder.release()
        _ = output()
    }

    /// Delivers bytes of the client. Returns what the server has written since the last call.
    @discardableResult
    func send(_ text: String) -> String {
        if isOpen { channel.pipeline.fireChannelRead(ByteBuffer(string: text)) }
        return output()
    }

    func fire(_ event: some Sendable) -> String {
        channel.pipeline.fireUserInboundEventTriggered(event)
        return output()
    }

    func release() -> String {
        responder.release()
        return output()
    }

    func wait(seconds: Int64) { channel.embeddedEventLoop.advanceTime(by: .seconds(seconds)) }

    /// Runs tasks and the event loop for 50 ms of its clock. Returns what the server has written since the last call.
    func output() -> String {
        for _ in 0..<50 {
            while let job = jobs.waiting.withLock({ $0.isEmpty ? nil : $0.removeFirst() }) { job() }
            channel.embeddedEventLoop.advanceTime(by: .milliseconds(1))
        }
        var text = ""
        while let bytes = try? channel.readOutbound(as: ByteBuffer.self) { text += String(buffer: bytes) }
        return text
    }
}

/// The status and the body of each response in a server's output, as `200 text`.
func responses(_ output: String) -> [String] {
    output.split(separator: "HTTP/1.").map { response in
        let status = response.dropFirst(2).prefix(3)
        let body = response.firstRange(of: "\r\n\r\n").map { response[$0.upperBound...] } ?? "?"
        return body.isEmpty ? String(status) : "\(status) \(body)"
    }
}

func get(_ path: String, _ fields: String = "") -> String { "GET \(path) HTTP/1.1\r\nHost: n1\r\n\(fields)\r\n" }

/// The head of a request with a body.
func put(_ path: String, length: Int, _ fields: String = "") -> String {
    "PUT \(path) HTTP/1.1\r\nHost: n1\r\nContent-Length: \(length)\r\n\(fields)\r\n"
}
