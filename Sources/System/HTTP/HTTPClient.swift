// SPDX-License-Identifier: Apache-2.0
import Glibc
import NIOCore
import TLS

/// The other end of a connection to an ``HTTPServer``.
package struct HTTPClient: Sendable {
    /// Its IP address, or its user on a Unix socket, such as `uid 0`. `nil` if the system doesn't report it.
    package var origin: String?
    /// The certificate that it presented.
    package var certificate: Certificate?
    /// The trusted authority that signed the certificate.
    package var authority: Certificate?

    package init(origin: String? = nil, certificate: Certificate? = nil) {
        self.origin = origin
        self.certificate = certificate
    }

    /// `struct ucred` of unix(7).
    private struct ProcessCredentials {
        var process: Int32
        var user: UInt32
        var group: UInt32
    }

    /// Finds the ``origin``. Must be called on the channel's event loop.
    static func origin(of channel: any Channel) -> String? {
        if let address = channel.remoteAddress?.ipAddress {
            // A socket for both families reports IPv4 clients as mapped addresses (RFC 4291 section 2.5.5.2).
            return address.hasPrefix("::ffff:") && address.contains(".") ? String(address.dropFirst(7)) : address
        }
        let credentials: EventLoopFuture<ProcessCredentials>? = (channel as? any SocketOptionProvider)?
            .unsafeGetSocketOption(level: SocketOptionLevel(SOL_SOCKET), name: SocketOptionName(SO_PEERCRED))
        var origin: String?
        // On the event loop, the future is complete already.
        credentials?.assumeIsolated().whenSuccess { origin = "uid \($0.user)" }
        return origin
    }
}
