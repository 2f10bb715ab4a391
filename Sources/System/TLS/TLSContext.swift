// SPDX-License-Identifier: Apache-2.0
import COpenSSL

/// Own certificate and trusted authorities, for any number of sessions.
///
/// A context is immutable. A renewed certificate needs a new context, for new sessions.
package final class TLSContext: @unchecked Sendable {  // OpenSSL locks it, and it never changes after init
    let handle: OpaquePointer
    let expiry: Expiry

    /// Requirements for the peer's certificate.
    package enum Verification: Sendable {
        /// The peer must show a certificate, signed by one of the authorities.
        case required
        /// The peer may show no certificate. If it shows one, an authority must have signed it.
        case optional
        /// No check. Callers that need to know the peer compare the fingerprint.
        case none
    }

    /// Treatment of the ends of the peer's certificate and of its authority. Their beginnings are never checked: a
    /// certificate that exists has been issued, so only a wrong clock can make it seem to begin later.
    package enum Expiry: Sendable {
        case checkedBySystemClock
        /// The handshake checks them by a clock, which gives seconds since the Unix epoch.
        case checked(by: @Sendable () -> Int64)
        case leftToCaller
    }

    /// Versions of TLS.
    package enum Version: Sendable {
        /// TLS 1.2, for third-party servers.
        case tls12
        case tls13
    }

    /// - Parameters:
    ///   - identity: own certificate and its key. Clients may have none.
    ///   - authorities: trusted signers of peers' certificates.
    ///   - oldest: oldest accepted version.
    ///   - trustsIntermediates: whether an authority needn't be a root.
    package init(
        identity: (certificate: Certificate, key: PrivateKey)?, authorities: [Certificate], verification: Verification,
        expiry: Expiry = .checkedBySystemClock, oldest: Version = .tls13, trustsIntermediates: Bool = false
    ) throws(TLSError) {
        guard let context = SSL_CTX_new(TLS_method()) else { throw .library() }
        handle = context
        self.expiry = expiry
        guard cossl_use_version(context, oldest == .tls12 ? TLS1_2_VERSION : TLS1_3_VERSION) == 1 else {
            throw .library()
        }
        cossl_allow_partial_writes(context)
        // Don't resume sessions: a ticket would outlive the revocation of a certificate.
        SSL_CTX_set_num_tickets(context, 0)
        cossl_use_no_tickets(context)
        if let identity {
            guard SSL_CTX_use_certificate(context, identity.certificate.handle) == 1,
                SSL_CTX_use_PrivateKey(context, identity.key.handle) == 1
            else { throw .library() }
        }
        guard let store = SSL_CTX_get_cert_store(context) else { throw .library() }
        for authority in authorities {
            guard X509_STORE_add_cert(store, authority.handle) == 1 else { throw .library() }
            // Send the authorities' names, so that clients of several clusters can choose a certificate.
            if SSL_CTX_add_client_CA(context, authority.handle) != 1 { throw .library() }
        }
        if case .leftToCaller = expiry {
            X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(context), UInt(X509_V_FLAG_NO_CHECK_TIME))
        }
        if trustsIntermediates {
            X509_VERIFY_PARAM_set_flags(SSL_CTX_get0_param(context), UInt(X509_V_FLAG_PARTIAL_CHAIN))
        }
        let mode =
            switch verification {
            case .required: SSL_VERIFY_PEER | SSL_VERIFY_FAIL_IF_NO_PEER_CERT
            case .optional: SSL_VERIFY_PEER
            case .none: SSL_VERIFY_NONE
            }
        SSL_CTX_set_verify(context, mode) { isValid, chain in
            guard isValid == 0, X509_STORE_CTX_get_error(chain) == X509_V_ERR_CERT_NOT_YET_VALID else { return isValid }
            X509_STORE_CTX_set_error(chain, X509_V_OK)
            return 1
        }
    }

    deinit { SSL_CTX_free(handle) }
}
