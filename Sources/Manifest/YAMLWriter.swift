// SPDX-License-Identifier: Apache-2.0
import Fields

extension Value {
    /// The value as one line of YAML.
    var yaml: String {
        switch content {
        case .string(let text): quoted(text)
        case .array(let items): "[\(items.map(\.yaml).joined(separator: ", "))]"
        case .object(let members) where members.isEmpty: "{}"
        case .object(let members):
            "{ \(members.map { "\(quoted($0.key)): \($0.value.yaml)" }.joined(separator: ", ")) }"
        default: text ?? "null"
        }
    }
}

/// A name that YAML would take for something else stands in quotes.
func quoted(_ name: String) -> String {
    let isPlain =
        name.utf8.first.map { (97...122).contains($0) || (65...90).contains($0) } == true
        && !["true", "false", "yes", "no", "on", "off", "null", "y", "n"].contains(name.lowercased())
        && name.utf8.allSatisfy {
            (48...57).contains($0) || (65...90).contains($0) || (97...122).contains($0)
                || [UInt8(ascii: "-"), UInt8(ascii: "_"), UInt8(ascii: "."), UInt8(ascii: "/")].contains($0)
        }
    return isPlain ? name : inQuotes(name)
}

private func inQuotes(_ name: String) -> String {
    var escaped = ""
    // Iterate over scalars: CR LF is one Character but two scalars.
    for scalar in name.unicodeScalars {
        switch scalar {
        case "\\": escaped += "\\\\"
        case "\"": escaped += "\\\""
        case "\n": escaped += "\\n"
        case "\r": escaped += "\\r"
        case "\t": escaped += "\\t"
        case _ where scalar.value < 0x20 || scalar.value == 0x7f:
            escaped += "\\x" + (scalar.value < 16 ? "0" : "") + String(scalar.value, radix: 16)
        default: escaped.unicodeScalars.append(scalar)
        }
    }
    return "\"\(escaped)\""
}
