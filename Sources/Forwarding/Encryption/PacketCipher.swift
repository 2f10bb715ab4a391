// SPDX-License-Identifier: Apache-2.0
import COpenSSL
import Wire

/// A ``Cipher`` by OpenSSL, with the nonces and additional data of RFC 4106. Belongs to one thread.
struct PacketCipher: ~Copyable {
    /// `nil` if the library has failed. All packets fail then.
    private let context: OpaquePointer?
    /// Both as on the wire.
    private let salt: UInt32
    private let spi: UInt32

    init(_ association: SecurityAssociation) {
        let cipher = association.material.cipher == .aes ? EVP_aes_256_gcm() : EVP_chacha20_poly1305()
        context = cossl_aead_context(cipher, association.material.bytes, association.id.isSending ? 1 : 0)
        salt = association.material.bytes.suffix(4).withUnsafeBytes { $0.loadUnaligned(as: UInt32.self) }
        spi = association.id.spi.bigEndian
    }

    deinit { EVP_CIPHER_CTX_free(context) }

    /// Encrypts or decrypts a whole ESP packet in place, and writes or checks its tag.
    ///
    /// - Parameter sequence: all 64 bits. The tag covers the upper half, although it isn't sent.
    @inline(__always)
    func apply(to packet: UnsafeMutableRawPointer, count: Int, sequence: UInt64) -> Bool {
        guard let context else { return false }
        // The IV is read from the packet: the kernel's differs from the sequence number.
        var nonce = (
            salt, packet.loadUnaligned(fromByteOffset: 8, as: UInt32.self),
            packet.loadUnaligned(fromByteOffset: 12, as: UInt32.self)
        )
        var additional = (spi, UInt32(sequence >> 32).bigEndian, UInt32(truncatingIfNeeded: sequence).bigEndian)
        let length = Int32(count - ESP.headerLength - ESP.tagLength)
        return cossl_aead(context, &nonce, &additional, 12, packet + ESP.headerLength, length) == 1
    }
}
