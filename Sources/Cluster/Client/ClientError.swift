// SPDX-License-Identifier: Apache-2.0
import Glibc
import NIOCore
import Store
import Wire

/// A failed connection to a node.
package struct ClientError: ExplainedError, Sendable {
    /// What helps when a node's certificate is refused, or the node refuses the client's.
    package static let certificateRemedy =
        "check the API's port (7421 by default); after a CA rotation or a recovery, pass the new --ca and --cert, "
        + "or run selvage remote add --replace"

    package var explanation: Explanation
    /// Whether the request was sent, so that the server may have acted on it.
    package private(set) var wasSent = false

    init(_ reason: String, _ remedy: String? = nil) { explanation = Explanation(reason, remedy) }

    /// - Parameter failure: continues a sentence about the server.
    init(afterSending failure: String) {
        explanation = Explanation(failure, about: "the node")
        wasSent = true
    }

    init(describing error: any Error, _ target: APIClient.Target) {
        let code = (error as? IOError)?.errnoCode
        switch target {
        case .socket(let path) where code == ENOENT || code == ECONNREFUSED:
            explanation = Explanation(
                "no node answers at \(path)",
                "start it (selvage node, or systemctl start selvage), or name another with --socket or --server")
        case .socket(let path):
            explanation = Explanation(
                "cannot reach \(path): \(connectionFailure(error))", code == EACCES ? "use sudo" : nil)
        case .tls(let host, let port, _, _), .plain(let host, let port):
            explanation = Explanation("cannot reach \(host):\(port): \(connectionFailure(error))")
        }
    }

    /// The reason, for a server that isn't a node.
    package func cause(naming server: String) -> String {
        wasSent ? "\(server) \(explanation.reason)" : explanation.cause
    }

    package var description: String { Explanation(cause(naming: "the node"), explanation.remedy).lines }
}

/// A response body exceeded its limit. This is no ``ClientError``: the server has handled the request, so callers must
/// not retry it on another node.
package struct ResponseTooLarge: ExplainedError, Sendable, Equatable {
    package let maxBytes: Int

    package init(maxBytes: Int) { self.maxBytes = maxBytes }

    package var explanation: Explanation {
        Explanation(
            "the response exceeds the limit of \(maxBytes) bytes",
            "check the server's address, or request less, such as one tenant or host")
    }
}
