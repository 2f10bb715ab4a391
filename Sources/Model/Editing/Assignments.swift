// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Manifest
import Topology

/// Turns the `KEY=VALUE` words of a command line into the values of an ``Edit``.
package enum Assignments {
    /// Values by their paths. An empty value is `null`, and a list may be given by repeating its key.
    package static func fields(_ words: [String], among keys: [Key]) throws -> Value {
        var fields: Value = [:]
        var paths: [FieldPath] = []
        for word in words {
            guard let (spelling, text) = split(word) else {
                throw MachineError(
                    .invalid, word.prefix(40), "is not KEY=VALUE",
                    "the keys are: \(keys.map(\.name).joined(separator: ", "))")
            }
            let path = try FieldPath(spelling, among: keys)
            let earlier = paths.first(where: path.isSamePlace)
            if earlier == nil { paths.append(path) }
            let (name, key) = ((earlier ?? path).text, path.key)
            let value = try value(text, of: key, named: name)
            if fields[name] != nil, key?.shape != .list {
                throw MachineError(.invalid, name, "is given twice", "leave out one of them")
            }
            fields[name] = fields[name].map { .array($0.items + value.items) } ?? value
        }
        return fields
    }

    /// The `KEY=VALUE` words of a list of records form one item. Every other word is an item itself.
    package static func items(_ words: [String], of list: Key?) throws -> [Value] {
        if list?.shape == .map {
            return try words.map { word in
                try split(word).map { [$0: try value($1, of: nil, named: $0)] } ?? .string(word)
            }
        }
        let keys = list?.inner.written(in: .manifest) ?? []
        guard !keys.isEmpty, words.contains(where: { split($0) != nil }) else {
            return try words.flatMap { $0.isEmpty ? [.null] : try value($0, of: list, named: "the item").items }
        }
        var item: Value = [:]
        for member in try fields(words, among: keys).members {
            try FieldPath(member.key, among: keys).update(&item) { _ in member.value }
        }
        return [item]
    }

    private static func split(_ word: String) -> (name: String, text: String)? {
        guard let equals = word.firstIndex(of: "="), word.first != "{", word.first != "[" else { return nil }
        return (String(word[..<equals]), String(word[equals...].dropFirst()))
    }

    /// Text that is a valid value stays as it is. Otherwise brackets mean YAML, and commas a list.
    private static func value(_ text: String, of key: Key?, named name: String) throws -> Value {
        if text.isEmpty { return .null }
        let isValid = key?.accepts(.string(text)) ?? !text.hasPrefix("{")
        if text.hasPrefix("[") || text.hasPrefix("{"), !isValid || key?.shape == .list {
            return try YAMLReader.parse(text, file: name)
        }
        if isValid || !text.contains(",") { return .string(text) }
        return .array(text.split(separator: ",", omittingEmptySubsequences: false).map { .string(String($0)) })
    }
}
