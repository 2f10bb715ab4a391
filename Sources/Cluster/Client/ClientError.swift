// SPDX-License-Identifier: Apache-2.0
import Glibc
import NIOCore
import Store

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

/// A response body exceeded its limit. This is no ``ClientError``: the server has handled the request, so callers must
/// not retry it on another node.
package struct ResponseTooLarge: Error, Sendable, Equatable, CustomStringConvertible {
    package let maxBytes: Int

    package init(maxBytes: Int) { self.maxBytes = maxBytes }

    package var description: String {
        "the response exceeds the limit of \(maxBytes) bytes\n    check the server's address, or request less, such as one tenant or host"
    }
}
