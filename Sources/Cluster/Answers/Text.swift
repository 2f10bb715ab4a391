// SPDX-License-Identifier: Apache-2.0
import FoundationEssentials
import Wire

/// Decodes hexadecimal digits. `nil` if the text isn't valid.
package func bytes(hexadecimal text: some StringProtocol) -> [UInt8]? { String(text).hexadecimalBytes }

/// Formats seconds since the Unix epoch by RFC 3339, in UTC.
package func rfc3339(_ seconds: Int64) -> String {
    Date(timeIntervalSince1970: TimeInterval(seconds)).formatted(.iso8601)
}

/// The same with milliseconds. Foundation would print .123 as .122, because a `Date` is a binary fraction.
package func rfc3339(milliseconds: UInt64) -> String {
    "\(rfc3339(Int64(milliseconds / 1000)).dropLast()).\(String(1000 + milliseconds % 1000).dropFirst())Z"
}

/// Percent-encodes all bytes except letters, digits and `-._~/:`.
package func percentEncoded(_ text: String) -> String {
    var out = ""
    for byte in text.utf8 {
        let isPlain =
            (48...57).contains(byte) || (65...90).contains(byte) || (97...122).contains(byte)
            || "-._~/:".utf8.contains(byte)
        out += isPlain ? String(UnicodeScalar(byte)) : "%" + hexadecimalByte(byte)
    }
    return out
}

private func hexadecimalByte(_ byte: UInt8) -> String {
    let digits = String(byte, radix: 16, uppercase: true)
    return byte < 16 ? "0" + digits : digits
}
