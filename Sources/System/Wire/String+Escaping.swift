// SPDX-License-Identifier: Apache-2.0

extension Unicode.Scalar {
    /// Whether a terminal or log viewer may act on this character instead of displaying it: C0 and C1 controls, DEL,
    /// line and paragraph separators, and bidirectional overrides and isolates.
    package var isDisplayControl: Bool {
        switch value {
        case 0..<0x20, 0x7f...0x9f, 0x2028...0x202e, 0x2066...0x2069: true
        default: false
        }
    }
}

extension String {
    /// The text as one line that is safe to display, with escapes such as `\n` and `\u{1b}`.
    ///
    /// Backslashes stay as they are, so escaping twice changes nothing.
    package var escapingControlCharacters: String {
        guard unicodeScalars.contains(where: \.isDisplayControl) else { return self }
        var escaped = ""
        for scalar in unicodeScalars {
            switch scalar {
            case "\n": escaped += "\\n"
            case "\r": escaped += "\\r"
            case "\t": escaped += "\\t"
            case _ where scalar.isDisplayControl: escaped += "\\u{\(String(scalar.value, radix: 16))}"
            default: escaped.unicodeScalars.append(scalar)
            }
        }
        return escaped
    }

    /// The same JSON text, safe to display. JSON itself requires escapes only for C0 controls.
    package var escapingControlCharactersInJSON: String {
        guard utf8.contains(where: { $0 >= 0x7f }) else { return self }
        return escapingAsJSON(short: []) { $0.value >= 0x7f && $0.isDisplayControl }
    }

    /// The text with the escapes of a JSON string. `JSONEncoder` would leave C1 controls and bidirectional overrides unescaped.
    ///
    /// - Parameters:
    ///   - short: the characters to escape as `\"`, `\\`, `\n`, `\r` or `\t`.
    ///   - long: whether to escape another character as `\uXXXX`. It must be below U+10000.
    package func escapingAsJSON(short: [Unicode.Scalar], long: (Unicode.Scalar) -> Bool) -> String {
        var escaped = ""
        for scalar in unicodeScalars {
            if short.contains(scalar) {
                escaped += scalar.escaped(asASCII: true)
            } else if long(scalar) {
                escaped += "\\u" + String(scalar.value | 0x10000, radix: 16).dropFirst()
            } else {
                escaped.unicodeScalars.append(scalar)
            }
        }
        return escaped
    }
}
