// SPDX-License-Identifier: Apache-2.0
import COpenSSL

/// A private key on the curve P-256.
package final class PrivateKey: @unchecked Sendable {  // immutable, and OpenSSL counts references atomically
    let handle: OpaquePointer

    /// Generates a key.
    package init() throws(TLSError) {
        guard let key = cossl_make_p256_key() else { throw .library() }
        handle = key
    }

    /// Reads PEM.
    package init(pem: String) throws(TLSError) {
        guard let key = PEM.read(pem, { PEM_read_bio_PrivateKey($0, nil, PEM.noPassphrase, nil) }) else {
            throw .malformed("private key")
        }
        handle = key
    }

    deinit { EVP_PKEY_free(handle) }

    package func publicKeyPEM() throws(TLSError) -> String { try PEM.write { PEM_write_bio_PUBKEY($0, handle) } }

    /// PEM text (PKCS #8), unencrypted.
    package func pem() throws(TLSError) -> String {
        try PEM.write { PEM_write_bio_PKCS8PrivateKey($0, handle, nil, nil, 0, nil, nil) }
    }
}
