// SPDX-License-Identifier: Apache-2.0
import Client
import Console
import Endpoints
import HTTP
import NIOCore
import NIOHTTP1
import Synchronization
import TLS
import Wire

/// Serves the console on this computer, and passes its requests to a node with the user's credentials.
///
/// Other users and other sites can reach the port too, so each request for the API must bear the secret.
final class ConsoleRelay: Responder, RequestGate {
    let secret = hexadecimal(Cryptography.random(16))
    private let nodes: [APIClient]
    /// The node that gets requests. After a failure it is the next one; no request is sent twice.
    private let current = Atomic(0)

    init(_ nodes: [APIClient]) { self.nodes = nodes }

    func makeGate(for client: HTTPClient) -> any RequestGate { self }
    func reply(to fault: RequestFault) -> Reply {
        .error(.badRequest("the request isn't HTTP/1.1, or its headers are too large"))
    }
    func handshakeFailed(_ client: HTTPClient, _ error: TLSError) {}

    func admit(_ head: HTTPRequestHead) -> Admission {
        if let file = RequestTarget(head.uri).flatMap({ ConsoleFiles.reply(to: head.method, $0.path) }) {
            return .accepted(RelayedRequest(bodyLimit: 0) { _ in file })
        }
        guard head.uri.hasPrefix("/v1/") else { return .refused(.error(.notFound("the path"))) }
        guard Cryptography.areEqual(head.headers.first(name: "authorization") ?? "", "Bearer " + secret) else {
            return .refused(
                .error(
                    APIError(
                        401, "no-secret", "Not authenticated", "open the full URL that selvage console printed")))
        }
        return .accepted(RelayedRequest(bodyLimit: APIResponder.bodyLimit) { [self] in await pass(head, $0) })
    }

    private func pass(_ head: HTTPRequestHead, _ body: ByteBuffer) async -> Reply {
        let place = current.load(ordering: .relaxed)
        do {
            let response = try await nodes[place].stream(
                head.method.rawValue, head.uri, headers: head.headers["if-match"].map { ("If-Match", $0) },
                body: body.bytes,
                type: head.headers.first(name: "content-type") ?? "application/json")
            let (status, headers) = (response.status, response.headers)
            return Reply(
                status: status, type: headers["content-type"] ?? "",
                headers: headers.filter { $0.key == "etag" || $0.key.hasPrefix("selvage-") }.map { ($0, $1) },
                body: status == 204 ? .none : .stream { send in try await response.forEachChunk(send) })
        } catch {
            _ = current.compareExchange(expected: place, desired: (place + 1) % nodes.count, ordering: .relaxed)
            return .error(APIError(502, "no-node", "The node can't be reached", "\(error)"))
        }
    }
}

private final class RelayedRequest: PendingRequest {
    let bodyLimit: Int
    private let respond: @Sendable (ByteBuffer) async -> Reply

    init(bodyLimit: Int, _ respond: @escaping @Sendable (ByteBuffer) async -> Reply) {
        self.bodyLimit = bodyLimit
        self.respond = respond
    }

    var owner: String? { nil }
    var tooLarge: Reply { .error(APIError(413, "too-large", "The request is too large", "at most \(bodyLimit) bytes")) }
    func effort(bytes: Int) -> Effort { .usual }
    func answer(_ body: ByteBuffer) async -> Reply { await respond(body) }
}
