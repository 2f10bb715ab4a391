// SPDX-License-Identifier: Apache-2.0
import Fields

extension ManifestWriter {
    /// An export with its rules spelled as in the manual: `{ protocol: tcp, port: 80 }`. Nodes write `port: ["80"]`, because
    /// programs rely on that shape.
    package static func compacting(_ export: String) -> String {
        export.split(separator: "\n", omittingEmptySubsequences: false).map { line -> String in
            let item = line.drop { $0 == " " }
            guard item.hasPrefix("- {"),
                item.utf8.contains(where: { $0 == UInt8(ascii: "[") || $0 == UInt8(ascii: "\"") }),
                let rule = try? YAMLReader.parse(String(item.dropFirst(2)), file: "export")
            else { return String(line) }
            var short = rule
            short.members = rule.members.map { ruleKeys.contains($0.key) ? .init($0.key, compacting($0.value)) : $0 }
            // Other records stay as they are: the reader doesn't tell numbers from quoted texts.
            return short == rule ? String(line) : line.dropLast(item.count) + "- " + short.yaml
        }.joined(separator: "\n")
    }

    private static let ruleKeys: Set<String> = [
        "protocol", "port", "icmp", "network", "group", "addressGroup", "sourcePort", "destinationPort",
    ]

    private static func compacting(_ value: Value) -> Value {
        guard !value.isObject, !value.items.isEmpty else { return value }
        let items = value.items.map { item in
            item.text.flatMap { text in Int(text).flatMap { String($0) == text ? Value.integer($0) : nil } } ?? item
        }
        return items.count == 1 ? items[0] : .array(items)
    }
}
