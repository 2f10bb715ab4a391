// SPDX-License-Identifier: Apache-2.0
import Glibc
import Wire

/// The target of a request (RFC 9112 section 3.2): `/path?name=value`, optionally with `http://host` in front.
package struct RequestTarget: Equatable {
    /// Percent-decoded.
    package var path: String
    /// Query parameters, each with all its values.
    package var allValues = [String: [String]]()
    /// The first value of each.
    package var query: [String: String] { allValues.isEmpty ? Dictionary() : allValues.compactMapValues(\.first) }

    /// Returns `nil` if the decoded path isn't valid UTF-8.
    package init?(_ uri: String) {
        // Most targets are plain paths.
        if uri.hasPrefix("/"), strcspn(uri, "?%") == uri.utf8.count {
            path = uri
            return
        }
        var rest = uri[...]
        if !rest.hasPrefix("/"), let scheme = rest.firstRange(of: "://") {
            rest = rest[scheme.upperBound...].drop { $0 != "/" && $0 != "?" }
        }
        let end = rest.firstIndex(of: "?") ?? rest.endIndex
        guard let path = percentDecoded(rest[..<end]) else { return nil }
        self.path = path
        for field in rest[end...].dropFirst().split(separator: "&") {
            let end = field.firstIndex(of: "=") ?? field.endIndex
            let name = RequestTarget.decoded(field[..<end])
            allValues[name, default: []].append(RequestTarget.decoded(field[end...].dropFirst()))
        }
    }

    /// HTML forms and most HTTP libraries encode a space as `+`.
    private static func decoded(_ text: Substring) -> String {
        let spaced = String(text.map { $0 == "+" ? " " : $0 })
        return percentDecoded(spaced) ?? spaced
    }
}

/// Decodes percent-encoded bytes such as `%41`. `nil` if the result isn't valid UTF-8.
private func percentDecoded(_ text: some StringProtocol) -> String? {
    var out: [UInt8] = []
    var rest = Array(text.utf8)[...]
    while let byte = rest.popFirst() {
        guard byte == UInt8(ascii: "%") else {
            out.append(byte)
            continue
        }
        guard rest.count >= 2, let pair = String(decoding: rest.prefix(2), as: UTF8.self).hexadecimalBytes else {
            return nil
        }
        out += pair
        rest = rest.dropFirst(2)
    }
    return String(validating: out, as: UTF8.self)
}
