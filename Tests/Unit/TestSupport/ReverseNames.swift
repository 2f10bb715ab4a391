// SPDX-License-Identifier: Apache-2.0
import Wire

extension DNSQuery {
    /// The reverse name of an address.
    package static func reverse(_ address: IPAddress) -> String {
        if address.family == .ipv4 {
            return (0..<4).map { "\(address.high >> (32 + 8 * UInt64($0)) & 0xff)" }.joined(separator: ".")
                + ".in-addr.arpa"
        }
        let digits = (0..<32).map { place in
            String((place < 16 ? address.low : address.high) >> (4 * UInt64(place % 16)) & 0xf, radix: 16)
        }
        return digits.joined(separator: ".") + ".ip6.arpa"
    }
}
