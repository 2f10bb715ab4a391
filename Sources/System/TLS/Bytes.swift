// SPDX-License-Identifier: Apache-2.0
import COpenSSL

/// Digests and random bytes of OpenSSL.
package enum Cryptography {
    /// Call this before any other use of OpenSSL. By default, OpenSSL frees its state in `exit`, while other threads may still
    /// use it or be freeing their own part. That corrupts the heap, and aborts the process before its output is flushed.
    package static func disableCleanupAtExit() { OPENSSL_init_crypto(UInt64(OPENSSL_INIT_NO_ATEXIT), nil) }

    package static func sha256(_ bytes: [UInt8]) -> [UInt8] {
        var digest = [UInt8](repeating: 0, count: Int(SHA256_DIGEST_LENGTH))
        precondition(EVP_Digest(bytes, bytes.count, &digest, nil, sha256Method, nil) == 1, "OpenSSL has no SHA-256")
        return digest
    }

    /// HMAC with SHA-256 (RFC 2104).
    package static func hmac(_ bytes: [UInt8], key: [UInt8]) -> [UInt8] {
        var digest = [UInt8](repeating: 0, count: Int(SHA256_DIGEST_LENGTH))
        precondition(
            HMAC(sha256Method, key, Int32(key.count), bytes, bytes.count, &digest, nil) != nil, "OpenSSL has no HMAC")
        return digest
    }

    /// Looking it up takes longer than hashing a key. Safe on all threads: it never changes, and is never freed.
    private nonisolated(unsafe) static let sha256Method = EVP_MD_fetch(nil, "SHA256", nil)

    /// Unpredictable random bytes.
    package static func random(_ count: Int) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: count)
        // Without randomness there is no security: end the process rather than use a guessable key.
        precondition(RAND_bytes(&bytes, Int32(count)) == 1, "OpenSSL has no randomness")
        return bytes
    }

    /// Unpredictable random number, never 0.
    package static func randomID() -> UInt64 {
        while true {
            let value = random(8).reduce(UInt64(0)) { $0 << 8 | UInt64($1) }
            if value != 0 { return value }
        }
    }

    /// Compares in constant time, so that the duration doesn't reveal where two texts differ.
    package static func areEqual(_ a: [UInt8], _ b: [UInt8]) -> Bool {
        a.count == b.count && CRYPTO_memcmp(a, b, a.count) == 0
    }

    package static func areEqual(_ a: String, _ b: String) -> Bool {
        var (a, b) = (a, b)
        return a.withUTF8 { a in
            b.withUTF8 { b in a.count == b.count && CRYPTO_memcmp(a.baseAddress, b.baseAddress, a.count) == 0 }
        }
    }
}

/// Bytes as lower-case hexadecimal digits.
package func hexadecimal(_ bytes: some Sequence<UInt8>) -> String {
    var text = ""
    for byte in bytes {
        text += byte < 16 ? "0" : ""
        text += String(byte, radix: 16)
    }
    return text
}

/// Reads and writes PEM through a memory BIO.
enum PEM {
    /// Passphrase callback that returns none. Without it, OpenSSL would ask on the terminal.
    static let noPassphrase:
        @convention(c) (UnsafeMutablePointer<CChar>?, Int32, Int32, UnsafeMutableRawPointer?) -> Int32 =
            { _, _, _, _ in 0 }

    static func write(_ body: (OpaquePointer) -> Int32) throws(TLSError) -> String {
        guard let bio = BIO_new(BIO_s_mem()) else { throw .library() }
        defer { BIO_free(bio) }
        guard body(bio) == 1 else { throw .library() }
        var start: UnsafeMutablePointer<CChar>?
        let count = cossl_memory(bio, &start)
        guard let start, count > 0 else { throw .library() }
        return String(decoding: UnsafeRawBufferPointer(start: start, count: count), as: UTF8.self)
    }

    static func read<Value>(_ text: String, _ body: (OpaquePointer) -> Value?) -> Value? {
        var text = text
        return text.withUTF8 { bytes in
            guard let bio = BIO_new_mem_buf(bytes.baseAddress, Int32(clamping: bytes.count)) else { return nil }
            defer {
                BIO_free(bio)
                ERR_clear_error()
            }
            return body(bio)
        }
    }
}
