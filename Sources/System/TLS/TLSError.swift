// SPDX-License-Identifier: Apache-2.0
import COpenSSL

/// Failures of TLS sessions, keys and certificates.
package enum TLSError: Error, Sendable, Equatable, CustomStringConvertible {
    /// The peer's certificate isn't accepted, with OpenSSL's reason.
    case untrusted(String)
    /// The peer's certificate has expired according to this host's clock.
    case expired
    /// The peer refused our certificate or something else, with the text of its alert.
    case refused(String)
    /// The received data isn't TLS, or its version isn't supported.
    case protocolViolation(String)
    /// The peer closed the connection.
    case closed
    /// The handshake took too long.
    case timedOut
    /// Invalid key, certificate or request.
    case malformed(String)
    /// Unexpected failure of OpenSSL.
    case library(String)

    package var description: String {
        switch self {
        case .untrusted(let reason): "the other side's certificate is not accepted: \(reason)"
        case .expired: "the other side's certificate is not accepted: certificate has expired"
        case .refused(let alert): "the other side refused the connection: \(alert)"
        case .protocolViolation(let reason): "not a valid TLS connection: \(reason)"
        case .closed: "the other side closed the connection"
        case .timedOut: "the TLS handshake took too long"
        case .malformed(let what): "malformed \(what)"
        case .library(let reason): "OpenSSL: \(reason)"
        }
    }

    /// Returns the oldest pending error of this thread, and clears all.
    static func pending() -> (code: UInt, text: String) {
        let code = ERR_get_error()
        ERR_clear_error()
        guard code != 0 else { return (0, "no reason given") }
        guard let text = ERR_reason_error_string(code) else { return (code, "error \(String(code, radix: 16))") }
        return (code, String(cString: text))
    }

    static func library() -> TLSError { .library(pending().text) }
}
