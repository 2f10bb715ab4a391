// SPDX-License-Identifier: Apache-2.0
import Glibc
import NIOCore
import NIOPosix
import Topology

/// Why a peer can't be reached. Code branches on ``kind``; the description is only for people.
package struct LinkFailure: Sendable, Equatable, CustomStringConvertible {
    /// The causes that callers distinguish.
    package enum Kind: Sendable, Equatable {
        /// The peer's host is up, but nothing listens on the port.
        case notListening
        /// The peer's host doesn't reply to connection attempts.
        case hostSilent
        /// The peer is running, and refuses this node.
        case refused(PeerRefusal)
        case other
    }

    package let kind: Kind
    package let description: String

    package init(_ description: String, kind: Kind = .other) { (self.description, self.kind) = (description, kind) }

    /// - Parameter refusal: the message in the peer's handshake.
    init(refusal: String) {
        self.init("it refuses this node: \(refusal)", kind: .refused(PeerRefusal(message: refusal)))
    }

    init(_ error: any Error, connectingTo target: (host: String, port: Int)) {
        let cause = underlyingError(error)
        var kind = Kind.other
        if case ChannelError.connectTimeout = cause { kind = .hostSilent }
        if let code = (cause as? IOError)?.errnoCode {
            kind = code == ECONNREFUSED ? .notListening : code == EHOSTUNREACH ? .hostSilent : .other
        }
        self.init("\(target.host):\(target.port): \(connectionFailure(error))", kind: kind)
    }

    package var refusal: PeerRefusal? { if case .refused(let refusal) = kind { refusal } else { nil } }
}

/// Describes why a connection failed.
package func connectionFailure(_ error: any Error) -> String {
    let cause = underlyingError(error)
    return (cause as? IOError).map { String(cString: strerror($0.errnoCode)) } ?? "\(cause)"
}

private func underlyingError(_ error: any Error) -> any Error {
    (error as? NIOConnectionError)?.connectionErrors.first?.error ?? error
}
