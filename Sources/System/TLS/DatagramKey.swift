// SPDX-License-Identifier: Apache-2.0
import COpenSSL

/// Key for datagrams: AES-256 in Galois/Counter Mode (NIST SP 800-38D). Each key has one sender and one direction, so that a counter can be
/// the nonce.
package struct DatagramKey: ~Copyable {
    /// Length of the tag that sealing appends, bytes.
    package static let tagBytes = 16

    private let context: OpaquePointer
    private let seals: Bool

    /// Derives a key from a secret (RFC 5869, HKDF with SHA-256).
    ///
    /// - Parameters:
    ///   - info: purpose of the key. Each purpose gives another key.
    ///   - seals: whether the key encrypts; otherwise it decrypts.
    package init(secret: [UInt8], info: [UInt8], seals: Bool) throws(TLSError) {
        context = try DatagramKey.makeContext(secret, info, seals)
        self.seals = seals
    }

    private static func makeContext(
        _ secret: [UInt8], _ info: [UInt8], _ seals: Bool
    ) throws(TLSError) -> OpaquePointer {
        var key = [UInt8](repeating: 0, count: 32)
        guard cossl_hkdf(secret, secret.count, info, info.count, &key, key.count) == 1,
            let context = EVP_CIPHER_CTX_new()
        else { throw .library() }
        let isReady =
            seals
            ? EVP_EncryptInit_ex(context, EVP_aes_256_gcm(), nil, key, nil)
            : EVP_DecryptInit_ex(context, EVP_aes_256_gcm(), nil, key, nil)
        guard isReady == 1 else {
            EVP_CIPHER_CTX_free(context)
            throw .library()
        }
        return context
    }

    deinit { EVP_CIPHER_CTX_free(context) }

    /// Counter as a nonce: 12 bytes, big-endian.
    private static func nonce(_ counter: UInt64) -> InlineArray<12, UInt8> {
        InlineArray { $0 < 4 ? 0 : UInt8(truncatingIfNeeded: counter >> UInt64(8 * (11 - $0))) }
    }

    /// Encrypts a datagram in place, and appends the tag. Returns whether that succeeded.
    ///
    /// - Parameters:
    ///   - header: number of leading bytes that aren't encrypted, but authenticated.
    ///   - counter: nonce. It must never be used twice with one key.
    ///   - additionalData: data that is authenticated, but not sent.
    package mutating func seal(_ datagram: inout [UInt8], header: Int, counter: UInt64, additionalData: [UInt8]) -> Bool
    {
        precondition(seals && header <= datagram.count, "the key decrypts, or the header is longer than the datagram")
        let count = datagram.count - header
        datagram.append(contentsOf: repeatElement(0, count: DatagramKey.tagBytes))
        let nonce = DatagramKey.nonce(counter)
        return datagram.withUnsafeMutableBufferPointer { datagram -> Bool in
            guard let base = datagram.baseAddress else { return false }
            let start = base + header
            var length: Int32 = 0
            var last: Int32 = 0
            let isReady = withUnsafeBytes(of: nonce) {
                EVP_EncryptInit_ex(context, nil, nil, nil, $0.baseAddress)
            }
            guard isReady == 1,
                EVP_EncryptUpdate(context, nil, &length, base, Int32(header)) == 1,
                EVP_EncryptUpdate(context, nil, &length, additionalData, Int32(additionalData.count)) == 1,
                EVP_EncryptUpdate(context, start, &length, start, Int32(count)) == 1,
                EVP_EncryptFinal_ex(context, start + Int(length), &last) == 1,
                EVP_CIPHER_CTX_ctrl(
                    context, EVP_CTRL_AEAD_GET_TAG, Int32(DatagramKey.tagBytes), start + count) == 1
            else { return false }
            return true
        }
    }

    /// Decrypts a datagram in place. Returns the content, or `nil` if the datagram, its header or `additionalData`
    /// isn't authentic.
    ///
    /// - Parameter header: number of leading bytes that aren't encrypted.
    package mutating func open(
        _ datagram: UnsafeMutableRawBufferPointer, header: Int, counter: UInt64, additionalData: [UInt8]
    ) -> UnsafeRawBufferPointer? {
        precondition(!seals, "the key encrypts")
        let count = datagram.count - header - DatagramKey.tagBytes
        guard count >= 0, let base = datagram.bindMemory(to: UInt8.self).baseAddress else { return nil }
        let nonce = DatagramKey.nonce(counter)
        var length: Int32 = 0
        var last: Int32 = 0
        let isReady = withUnsafeBytes(of: nonce) {
            EVP_DecryptInit_ex(context, nil, nil, nil, $0.baseAddress)
        }
        let start = base + header
        guard isReady == 1,
            EVP_DecryptUpdate(context, nil, &length, base, Int32(header)) == 1,
            EVP_DecryptUpdate(context, nil, &length, additionalData, Int32(additionalData.count)) == 1,
            EVP_DecryptUpdate(context, start, &length, start, Int32(count)) == 1,
            EVP_CIPHER_CTX_ctrl(context, EVP_CTRL_AEAD_SET_TAG, Int32(DatagramKey.tagBytes), start + count) == 1,
            EVP_DecryptFinal_ex(context, start + Int(length), &last) == 1
        else { return nil }
        return UnsafeRawBufferPointer(start: start, count: count)
    }
}
