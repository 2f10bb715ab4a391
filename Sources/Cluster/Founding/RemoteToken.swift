// SPDX-License-Identifier: Apache-2.0
import Answers
import Store
import TLS

/// Everything that a client needs to use a cluster, in one word: `selvage-remote.FINGERPRINT.KEY@ADDRESS,ADDRESS`.
package struct RemoteToken: Sendable, Equatable {
    /// SHA-256 of the CA certificate.
    package var fingerprint: [UInt8]
    package var accessKey: String
    /// API addresses, `address:port`.
    package var addresses: [String]

    package init(fingerprint: [UInt8], accessKey: String, addresses: [String]) {
        (self.fingerprint, self.accessKey, self.addresses) = (fingerprint, accessKey, addresses)
    }

    package var text: String {
        "selvage-remote.\(hexadecimal(fingerprint)).\(accessKey)@\(addresses.joined(separator: ","))"
    }

    package init?(_ text: String) {
        let halves = text.filter { !$0.isWhitespace }.split(separator: "@")
        guard halves.count == 2, halves.joined().allSatisfy(\.isASCII) else { return nil }
        let fields = halves[0].split(separator: ".", maxSplits: 2)
        guard fields.count == 3, fields[0] == "selvage-remote", let fingerprint = bytes(hexadecimal: fields[1]),
            fingerprint.count == 32
        else { return nil }
        self.init(
            fingerprint: fingerprint, accessKey: String(fields[2]),
            addresses: halves[1].split(separator: ",").map(String.init))
        guard !addresses.isEmpty, addresses.allSatisfy({ splitAddress($0) != nil }) else { return nil }
    }
}
