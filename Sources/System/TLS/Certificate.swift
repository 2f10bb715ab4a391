// SPDX-License-Identifier: Apache-2.0
import COpenSSL
import Glibc

/// An X.509 certificate (RFC 5280).
package final class Certificate: @unchecked Sendable {  // immutable, and OpenSSL counts references atomically
    let handle: OpaquePointer

    init(owning handle: OpaquePointer) { self.handle = handle }

    /// Reads the first certificate of a PEM text.
    package convenience init(pem: String) throws(TLSError) {
        guard let certificate = PEM.read(pem, { PEM_read_bio_X509($0, nil, PEM.noPassphrase, nil) }) else {
            throw .malformed("certificate")
        }
        self.init(owning: certificate)
    }

    deinit { X509_free(handle) }

    /// Reads all certificates of a PEM text.
    package static func all(pem: String) -> [Certificate] {
        PEM.read(pem) { bio in
            var list: [Certificate] = []
            while let next = PEM_read_bio_X509(bio, nil, PEM.noPassphrase, nil) {
                list.append(Certificate(owning: next))
            }
            return list
        } ?? []
    }

    package func pem() throws(TLSError) -> String { try PEM.write { PEM_write_bio_X509($0, handle) } }

    /// DER encoding.
    package var der: [UInt8] {
        let count = i2d_X509(handle, nil)
        guard count > 0 else { return [] }
        return [UInt8](unsafeUninitializedCapacity: Int(count)) { buffer, written in
            var end = buffer.baseAddress
            written = Int(max(0, i2d_X509(handle, &end)))
        }
    }

    /// SHA-256 of the DER encoding.
    package var fingerprint: [UInt8] { Cryptography.sha256(der) }

    package func publicKeyPEM() throws(TLSError) -> String {
        try PEM.write { PEM_write_bio_PUBKEY($0, X509_get0_pubkey(handle)) }
    }

    package var commonName: String {
        guard let name = X509_get_subject_name(handle) else { return "" }
        let at = X509_NAME_get_index_by_NID(name, NID_commonName, -1)
        guard at >= 0, let entry = X509_NAME_get_entry(name, at), let data = X509_NAME_ENTRY_get_data(entry) else {
            return ""
        }
        return Certificate.text(data)
    }

    /// URIs among the alternative names.
    package var uris: [String] {
        guard let names = cossl_alternative_names(handle) else { return [] }
        defer { cossl_free_names(names) }
        return (0..<cossl_name_count(names)).compactMap { index in
            cossl_uri(names, index).map { Certificate.text($0) }
        }
    }

    /// Serial number, hexadecimal.
    package var serial: String {
        guard let number = ASN1_INTEGER_to_BN(X509_get0_serialNumber(handle), nil) else { return "" }
        defer { BN_free(number) }
        guard let text = BN_bn2hex(number) else { return "" }
        defer { CRYPTO_free(text, nil, 0) }
        return String(cString: text).lowercased()
    }

    /// Start of validity, seconds of the Unix epoch.
    package var notBefore: Int64 { Certificate.seconds(X509_get0_notBefore(handle)) }
    /// End of validity, seconds of the Unix epoch.
    package var notAfter: Int64 { Certificate.seconds(X509_get0_notAfter(handle)) }

    /// Whether another certificate was signed with this one's key.
    package func hasSigned(_ other: Certificate) -> Bool {
        defer { ERR_clear_error() }
        guard let key = X509_get0_pubkey(handle) else { return false }
        return X509_verify(other.handle, key) == 1
    }

    /// Whether the certificate is for this key.
    package func isFor(_ key: PrivateKey) -> Bool {
        defer { ERR_clear_error() }
        return X509_check_private_key(handle, key.handle) == 1
    }

    /// Whether clients accept the certificate for all of these DNS names and addresses.
    package func covers(_ names: CertificateNames) -> Bool {
        defer { ERR_clear_error() }
        return names.dns.allSatisfy { X509_check_host(handle, $0, $0.utf8.count, 0, nil) == 1 }
            && names.addresses.allSatisfy { X509_check_ip_asc(handle, $0, 0) == 1 }
    }

    private static func text(_ string: UnsafePointer<ASN1_STRING>) -> String {
        let count = Int(ASN1_STRING_length(string))
        guard count > 0, let start = ASN1_STRING_get0_data(string) else { return "" }
        return String(decoding: UnsafeBufferPointer(start: start, count: count), as: UTF8.self)
    }

    private static func seconds(_ time: UnsafePointer<ASN1_TIME>?) -> Int64 {
        var parts = tm()
        guard let time, ASN1_TIME_to_tm(time, &parts) == 1 else { return 0 }
        return Int64(timegm(&parts))
    }
}

/// Names in a certificate.
package struct CertificateNames: Sendable, Equatable {
    package var commonName: String
    package var uris: [String] = []
    package var dns: [String] = []
    package var addresses: [String] = []

    /// Longest common name, characters (RFC 5280 appendix A.1, ub-common-name).
    package static let longestCommonName = 64

    package init(commonName: String) { self.commonName = commonName }

    /// Makes the subject of a certificate or a request. The caller frees it.
    static func subject(_ commonName: String) throws(TLSError) -> OpaquePointer {
        let length = commonName.unicodeScalars.count
        guard length <= longestCommonName else {
            throw .malformed(
                "certificate name \(commonName): it has \(length) characters, use \(longestCommonName) at most")
        }
        guard let name = cossl_make_name(commonName) else { throw .library() }
        return name
    }

    /// Alternative names in OpenSSL's text form. Names with a comma or line break would add further names, so they are left out.
    var alternatives: String {
        let all = uris.map { ("URI", $0) } + dns.map { ("DNS", $0) } + addresses.map { ("IP", $0) }
        return all.filter { !$0.1.contains(",") && !$0.1.contains("\n") }.map { "\($0.0):\($0.1)" }
            .joined(separator: ",")
    }
}

/// Request for a certificate (PKCS #10, RFC 2986). It proves that the sender has the key.
package struct CertificateRequest: Sendable {
    package let pem: String

    /// Makes a request, and signs it with the key.
    package init(key: PrivateKey, commonName: String) throws(TLSError) {
        guard let request = X509_REQ_new() else { throw .library() }
        defer { X509_REQ_free(request) }
        let name = try CertificateNames.subject(commonName)
        defer { X509_NAME_free(name) }
        guard X509_REQ_set_version(request, 0) == 1, X509_REQ_set_subject_name(request, name) == 1,
            X509_REQ_set_pubkey(request, key.handle) == 1, X509_REQ_sign(request, key.handle, EVP_sha256()) > 0
        else { throw .library() }
        pem = try PEM.write { PEM_write_bio_X509_REQ($0, request) }
    }

    /// Received request. Its signature is checked when ``Authority`` signs it.
    package init(pem: String) { self.pem = pem }
}
