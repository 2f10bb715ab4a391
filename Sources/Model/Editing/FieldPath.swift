// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import Manifest
import Topology

/// A place in an object's fields: `subnet`, `dns.ttl`, `labels.app`, or `in.2.port` for an item by id or position.
/// A list with one item needs no position, as in `dhcp.range`.
package struct FieldPath {
    private enum Step: Equatable {
        case member(String)
        case item(String?)
    }

    let text: String
    /// The object's own key that the path begins with.
    let root: Key
    /// `nil` for an entry of a map.
    package private(set) var key: Key?
    private var steps: [Step] = []

    package init(_ text: String, among keys: [Key]) throws {
        var words = text.split(separator: ".", maxSplits: 16, omittingEmptySubsequences: false).map(String.init)[...]
        func next(among keys: [Key]) throws -> Key {
            let word = words.popFirst() ?? ""
            let name = KeyAliases.key(for: word, among: keys.map(\.name)) ?? word
            if let key = keys.first(where: { $0.name == name })
                ?? keys.first(where: { $0.apiName == word || $0.aliases.contains(word) })
            {
                return key
            }
            throw MachineError(
                .invalid, text, "there is no such key",
                keys.isEmpty ? "leave out .\(word)" : suggestion(word, keys.map(\.name)))
        }
        var current = try next(among: keys)
        (self.text, root, steps) = (text, current, [.member(current.name)])
        while let word = words.first {
            if current.shape == .map {
                // Names may have dots, so the name ends before the first key of its record.
                let inner = current.inner.written(in: .manifest)
                let end = words.dropFirst().firstIndex { word in inner.contains { $0.name == word } } ?? words.endIndex
                let name = words[..<end].joined(separator: ".")
                steps.append(.member(KeyAliases.key(for: name, among: current.entryNames) ?? name))
                words = words[end...]
                if words.isEmpty { return }
                current = try next(among: inner)
                steps.append(.member(current.name))
                continue
            }
            let inner = current.inner.written(in: .manifest)
            if current.shape == .list {
                steps.append(.item(words.count == 1 || inner.contains { $0.name == word } ? nil : words.removeFirst()))
            }
            current = try next(among: inner)
            steps.append(.member(current.name))
        }
        key = current
    }

    func isSamePlace(as other: FieldPath) -> Bool { steps == other.steps }

    var depth: Int { steps.count }
    var isRoot: Bool { depth == 1 }

    /// Replaces the value at this place, where `nil` is the default. Creates the records on the way if needed.
    func update(_ fields: inout Value, _ change: (Value?) throws -> Value?) throws {
        fields = try updated(fields, steps[...], change) ?? [:]
    }

    private func updated(_ value: Value?, _ steps: ArraySlice<Step>, _ change: (Value?) throws -> Value?) throws
        -> Value?
    {
        switch steps.first {
        case nil: return try change(value)
        case .member(let name):
            var record = value ?? [:]
            let inner = try updated(record[name], steps.dropFirst(), change)
            if inner == record[name] { return value }
            record[name] = inner
            return record
        case .item(let id):
            var items = value?.items ?? []
            if id == nil, items.count <= 1 { return try updated(items.first, steps.dropFirst(), change) }
            guard let index = id.flatMap(items.index(ofID:)) else {
                throw MachineError(
                    .invalid, text, id.map { "the list has no item \($0)" } ?? "the list has \(items.count) items",
                    "choose one by id or position, as in \(root.name).1.\(key?.name ?? "KEY")")
            }
            items[index] = try updated(items[index], steps.dropFirst(), change) ?? [:]
            return .array(items)
        }
    }
}

extension [Value] {
    /// An item without an `id` has its position as one.
    func id(at index: Int) -> String { self[index]["id"]?.text ?? String(index + 1) }

    func index(ofID id: String) -> Int? {
        indices.first { self.id(at: $0) == id } ?? indices.first { String($0 + 1) == id }
    }
}
