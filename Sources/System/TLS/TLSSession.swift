// SPDX-License-Identifier: Apache-2.0
import COpenSSL

/// TLS session without a socket: the caller moves encrypted and decrypted bytes in and out. Only one thread may use it at a time.
package final class TLSSession {
    /// Side of the session.
    package enum Role: Sendable {
        case client
        case server
    }

    private let handle: OpaquePointer
    private let incoming: OpaquePointer
    private let outgoing: OpaquePointer
    private let context: TLSContext

    /// - Parameter host: DNS name or address that the server's certificate must have, if the context verifies it. A DNS name is also sent
    ///   in the handshake (SNI, RFC 6066 section 3). `nil` if the caller checks other names.
    package init(_ context: TLSContext, _ role: Role, host: String? = nil) throws(TLSError) {
        guard let session = SSL_new(context.handle) else { throw .library() }
        guard let incoming = BIO_new(BIO_s_mem()), let outgoing = BIO_new(BIO_s_mem()) else {
            SSL_free(session)
            throw .library()
        }
        SSL_set_bio(session, incoming, outgoing)
        (handle, self.incoming, self.outgoing, self.context) = (session, incoming, outgoing, context)
        if case .checked(let clock) = context.expiry {
            X509_VERIFY_PARAM_set_time(SSL_get0_param(session), Int(clock()))
        }
        switch role {
        case .client:
            SSL_set_connect_state(session)
            guard let host else { return }
            let parameters = SSL_get0_param(session)
            if X509_VERIFY_PARAM_set1_ip_asc(parameters, host) != 1 {
                ERR_clear_error()
                guard SSL_set1_host(session, host) == 1, cossl_set_server_name(session, host) == 1 else {
                    throw .library()
                }
            }
        case .server: SSL_set_accept_state(session)
        }
    }

    deinit { SSL_free(handle) }

    /// Takes encrypted bytes that were received.
    package func receive(_ bytes: UnsafeRawBufferPointer) throws(TLSError) {
        guard let start = bytes.baseAddress, !bytes.isEmpty else { return }
        guard BIO_write(incoming, start, Int32(clamping: bytes.count)) == bytes.count else { throw .library() }
    }

    /// Continues the handshake. Returns whether it is complete.
    package func handshake() throws(TLSError) -> Bool {
        let result = SSL_do_handshake(handle)
        if result == 1 { return true }
        try check(result)
        return false
    }

    /// Number of bytes that ``read(into:)`` hasn't looked at or handed out yet, encrypted or not.
    package var unreadBytes: Int { cossl_pending(incoming) + Int(SSL_pending(handle)) }

    /// Reads decrypted bytes; `nil` if there are none for now.
    ///
    /// - Throws: ``TLSError/closed`` if the peer has closed its side.
    package func read(into buffer: UnsafeMutableRawBufferPointer) throws(TLSError) -> Int? {
        let result = SSL_read(handle, buffer.baseAddress, Int32(clamping: buffer.count))
        if result > 0 { return Int(result) }
        try check(result)
        return nil
    }

    /// Encrypts bytes to send. The handshake must be complete.
    package func write(_ bytes: UnsafeRawBufferPointer) throws(TLSError) {
        var at = 0
        while at < bytes.count {
            let result = SSL_write(
                handle, bytes.baseAddress?.advanced(by: at), Int32(clamping: min(bytes.count - at, 1 << 20)))
            if result <= 0 {
                try check(result)
                // A memory BIO takes everything, so trying again wouldn't help.
                throw .library("a write failed")
            }
            at += Int(result)
        }
    }

    /// Number of encrypted bytes to send.
    package var pendingBytes: Int { cossl_pending(outgoing) }

    /// Takes encrypted bytes to send.
    package func drain(into buffer: UnsafeMutableRawBufferPointer) -> Int {
        Int(max(0, BIO_read(outgoing, buffer.baseAddress, Int32(clamping: buffer.count))))
    }

    /// Makes a `close_notify` alert to send.
    package func close() {
        SSL_shutdown(handle)
        ERR_clear_error()
    }

    /// Certificate that the peer showed.
    package var peer: Certificate? { SSL_get1_peer_certificate(handle).map { Certificate(owning: $0) } }

    /// The trusted authority that signed the peer's certificate; `nil` unless that was verified.
    package var peerAuthority: Certificate? {
        guard SSL_get_verify_result(handle) == Int(X509_V_OK), let chain = SSL_get0_verified_chain(handle),
            let last = OPENSSL_sk_value(chain, OPENSSL_sk_num(chain) - 1).map({ OpaquePointer($0) }),
            X509_up_ref(last) == 1
        else { return nil }
        return Certificate(owning: last)
    }

    private func check(_ result: Int32) throws(TLSError) {
        switch SSL_get_error(handle, result) {
        case SSL_ERROR_WANT_READ, SSL_ERROR_WANT_WRITE:
            return
        case SSL_ERROR_ZERO_RETURN:
            throw .closed
        default:
            let (code, text) = TLSError.pending()
            let verification = SSL_get_verify_result(handle)
            if verification == Int(X509_V_ERR_CERT_HAS_EXPIRED) { throw .expired }
            if verification != Int(X509_V_OK), let reason = X509_verify_cert_error_string(verification) {
                throw .untrusted(String(cString: reason))
            }
            let reason = cossl_error_reason(code)
            if reason == SSL_R_PEER_DID_NOT_RETURN_A_CERTIFICATE { throw .untrusted("no certificate was presented") }
            // Alerts of the peer have reasons of 1000 and more (ssl.h, SSL_AD_REASON_OFFSET).
            if reason >= SSL_AD_REASON_OFFSET { throw .refused(text) }
            throw code == 0 ? .closed : .protocolViolation(text)
        }
    }
}
