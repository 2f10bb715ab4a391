// SPDX-License-Identifier: Apache-2.0
import NIOCore
import NIOHTTP1
import TLS

/// The application behind an ``HTTPServer``. Called on event loops, so it must not block.
package protocol Responder: Sendable {
    /// Called once for each connection, at its first request.
    func makeGate(for client: HTTPClient) -> any RequestGate
    func reply(to fault: RequestFault) -> Reply
    /// Called when the TLS handshake of a connection fails. A client that only connects and closes doesn't count.
    func handshakeFailed(_ client: HTTPClient, _ error: TLSError)
}

/// Checks the requests of one connection by their heads, before the bodies are read. Confined to the connection's event loop.
package protocol RequestGate: AnyObject {
    func admit(_ head: HTTPRequestHead) -> Admission
}

/// The result of checking a request's head.
package enum Admission {
    case accepted(any PendingRequest)
    case refused(Reply)
}

/// Reasons for which the server itself refuses a request.
package enum RequestFault {
    case malformed(String)
    case headTooLarge
    case tooManyConnections(owner: String, limit: Int)
}

/// A request that passed all checks of its head and waits for its body.
package protocol PendingRequest: AnyObject, Sendable {
    /// The caller that the connection counts for; `nil` if it isn't known.
    var owner: String? { get }
    /// Maximum size of the body, in bytes.
    var bodyLimit: Int { get }
    /// Requests with different shares take turns. Those without a share wait for none of them.
    var share: String? { get }
    var tooLarge: Reply { get }
    func effort(bytes: Int) -> Effort
    func answer(_ body: ByteBuffer) async -> Reply
}

extension PendingRequest {
    package var share: String? { nil }
}

/// The computing that a request takes. It decides which thread answers.
package enum Effort: Sendable {
    /// Less than a switch of threads costs: runs on the event loop, and must never block.
    case brief
    case usual
    case long
    case endless
}
