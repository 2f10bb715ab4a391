// SPDX-License-Identifier: Apache-2.0

/// Whether a text has only printable ASCII characters, and at most `limit` of them.
func isPrintable(_ text: String, limit: Int) -> Bool {
    text.utf8.count <= limit && text.utf8.allSatisfy(isPrintable)
}

private func isPrintable(_ byte: UInt8) -> Bool { (0x20..<0x7f).contains(byte) }

/// Makes a text from outside fit for one line of a log or a terminal. Bytes other than printable ASCII become `%XX`.
/// A text of more than `limit` bytes is cut off, and ends with `...`.
package func printable(_ text: String, limit: Int) -> String {
    if isPrintable(text, limit: limit) { return text }
    var bytes: [UInt8] = []
    for byte in text.utf8.prefix(limit + 1) {
        if isPrintable(byte) {
            bytes.append(byte)
        } else {
            bytes += "%\(byte < 16 ? "0" : "")\(String(byte, radix: 16, uppercase: true))".utf8
        }
    }
    if bytes.count > limit {
        bytes.replaceSubrange((limit - 3)..., with: "...".utf8)
    }
    return String(decoding: bytes, as: UTF8.self)
}
