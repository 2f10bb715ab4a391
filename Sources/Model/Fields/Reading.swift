// SPDX-License-Identifier: Apache-2.0

/// The two languages that objects are written in. They differ in a few names and shapes, which programs rely on.
package enum Dialect: Sendable, CaseIterable {
    case manifest
    /// JSON of `/v1`.
    case api
}

/// The reading of one document. It collects mistakes with their positions, so that the author sees all of them at once.
package final class Reading {
    package let dialect: Dialect
    /// The objects that short names and addresses are resolved against. Higher layers define its type.
    package var context: AnyObject?
    package private(set) var mistakes: [(position: Value.Position, object: String, reason: String, remedy: String)] = []
    /// Positions of objects by their names in messages, for mistakes that are found after reading.
    private var positions = [String: Value.Position]()

    package init(_ dialect: Dialect) { self.dialect = dialect }

    /// Reports a mistake at a value. Without a value it stands at the object, or at the nearest noted object around it.
    package func mistake(_ value: Value?, _ object: String, _ reason: String, _ remedy: String) {
        var (position, words) = (value?.position, object.split(separator: " "))
        while position == nil, !words.isEmpty {
            position = positions[words.joined(separator: " ")]
            words.removeLast()
        }
        mistakes.append((position ?? .unknown, object, reason, remedy))
    }

    /// Notes where an object stands.
    package func note(_ object: String, at value: Value) {
        if value.position.line > 0, positions[object] == nil { positions[object] = value.position }
    }

    /// The members of an object, with aliases resolved. Reports other values except null, and keys that aren't `known`.
    package func members(_ value: Value?, _ object: String, known: [String]? = nil) -> [Value.Member] {
        guard let value, !value.isNull else { return [] }
        if !value.isObject {
            mistake(value, object, "expected \"name: value\" lines", "write it as a mapping")
        }
        guard let known else { return value.members }
        let aliased = dialect == .manifest ? known : []
        return value.resolvingAliases(among: aliased).members.filter { member in
            if known.contains(member.key) { return true }
            if let key = KeyAliases.key(for: member.key, among: aliased) {
                mistake(member.name, object, "has both \(key) and its alias \(member.key)", "remove one of them")
                return false
            }
            mistake(
                member.name, object, "\"\(member.key)\" is not known here",
                mistakes.count < 1000 ? suggestion(member.key, known) : "remove it")
            return false
        }
    }

    /// Reads the value of a key, if there is one.
    package func read<T>(_ form: Form<T>, _ value: Value?, _ object: String, _ key: String) -> T? {
        value.flatMap { form.read($0, Scope(self, object, key: key)) }
    }

    /// Whether a text is a valid name. Reports it otherwise.
    package func name(_ text: String, _ value: Value, _ kind: String) -> Bool {
        if isValidName(text) { return true }
        mistake(
            value, text, "is not a valid \(kind) name",
            nameRule)
        return false
    }
}

/// The surroundings of a value that is being read.
package struct Scope {
    package let reading: Reading
    /// The record's name in messages, such as `acme/gw nat rule 2`.
    package var object: String
    package var key: String
    /// Path of the outermost object, such as `acme/gw`. Relative names start there.
    package var path: String
    /// The record around this one, with the fields that are declared before this one.
    package var parent: Any?

    package init(_ reading: Reading, _ object: String, key: String = "", path: String = "") {
        (self.reading, self.object, self.key, self.path) = (reading, object, key, path)
    }

    package func report(_ error: Mistake, in record: Value) {
        mistake(error.key.flatMap { record[$0] } ?? record, error.reason, error.remedy)
    }

    package var tenant: String { String(path.prefix { $0 != "/" }) }

    package func mistake(_ value: Value, _ reason: String, _ remedy: String) {
        reading.mistake(value, object, reason, remedy)
    }
}

/// A value that can't be read, or fields that contradict each other.
package struct Mistake: Error {
    let reason: String
    let remedy: String
    /// The key where the mistake is reported; `nil`: the record as a whole.
    let key: String?

    package init(_ reason: String, _ remedy: String, at key: String? = nil) {
        (self.reason, self.remedy, self.key) = (reason, remedy, key)
    }
}
