// SPDX-License-Identifier: Apache-2.0
import Wire

extension Value {
    /// The value as one line of YAML.
    package var yaml: String {
        switch content {
        case .string(let text): quoted(text)
        case .array(let items): "[\(items.map(\.yaml).joined(separator: ", "))]"
        case .object(let members) where members.isEmpty: "{}"
        case .object(let members):
            "{ \(members.map { "\(quoted($0.key)): \($0.value.yaml)" }.joined(separator: ", ")) }"
        default: text ?? "null"
        }
    }

    /// The value as indented lines of YAML.
    package var yamlLines: [String] {
        switch content {
        case .array(let items) where !items.isEmpty:
            return items.flatMap { $0.yamlLines.enumerated().map { ($0 == 0 ? "- " : "  ") + $1 } }
        case .object(let members) where !members.isEmpty:
            return members.flatMap { member -> [String] in
                let (key, value) = (quoted(member.key), member.value)
                let isNested = value.isArray ? !value.items.isEmpty : !value.members.isEmpty
                return isNested ? ["\(key):"] + value.yamlLines.map { "  " + $0 } : ["\(key): \(value.yamlLines[0])"]
            }
        case .string(let text):
            // Outside braces, words need no quotes.
            let joined = String(text.map { $0 == " " ? "_" : $0 })
            return [quoted(joined) == joined && text.last != " " ? text : yaml]
        default: return [yaml]
        }
    }
}

/// A name that YAML would take for something else stands in quotes.
package func quoted(_ name: String) -> String {
    let isPlain =
        name.utf8.first.map { (97...122).contains($0) || (65...90).contains($0) } == true
        && !(name.utf8.count <= 5 && reserved.contains(name.lowercased()))
        && name.utf8.allSatisfy {
            (48...57).contains($0) || (65...90).contains($0) || (97...122).contains($0)
                || "-_./".utf8.contains($0)
        }
    return isPlain ? name : inQuotes(name)
}

private let reserved = ["true", "false", "yes", "no", "on", "off", "null", "y", "n"]

/// Text in double quotes, which YAML and JSON read alike.
func inQuotes(_ name: String) -> String {
    if !name.needsEscapes {
        return "\"" + name + "\""
    }
    let escaped = name.escapingAsJSON(short: ["\"", "\\", "\n", "\r", "\t"]) {
        switch $0 {
        case "\0"..<" ", "\u{7f}"..."\u{9f}", "\u{2028}", "\u{2029}", "\u{feff}", "\u{fffd}"..."\u{ffff}": true
        default: false
        }
    }
    return "\"\(escaped)\""
}
