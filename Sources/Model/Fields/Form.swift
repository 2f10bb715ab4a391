// SPDX-License-Identifier: Apache-2.0

/// The way that values of one type are written: it reads and checks them, writes them, and describes them.
package struct Form<T>: @unchecked Sendable {  // The closures capture only constants.
    /// The accepted values in words, for remedies and the manual.
    package var syntax: String
    package var schema: Schema
    /// The keys inside, if the values are records.
    package var keys: [Key] = []
    /// See ``Key/entryNames``.
    var entryNames: [String] = []
    /// An unanchored regular expression that all valid scalars match, ignoring case. Editors check manifests with it.
    package private(set) var pattern: String?
    /// Returns `nil` after reporting a mistake.
    package var read: (Value, Scope) -> T?
    package var write: (T, Style) -> Value

    package init(
        _ syntax: String, _ schema: Schema, keys: [Key] = [], read: @escaping (Value, Scope) -> T?,
        write: @escaping (T, Style) -> Value
    ) {
        (self.syntax, self.schema, self.keys, self.read, self.write) = (syntax, schema, keys, read, write)
    }

    /// A single value. `parse` returns `nil` for the usual message, or throws a better ``Mistake``.
    package static func scalar(
        _ syntax: String, _ schema: Schema = .string(), parse: @escaping (String, Scope) throws -> T?,
        write: @escaping (T, Style) -> Value
    ) -> Form {
        func read(_ value: Value, _ scope: Scope) -> T? {
            guard let text = value.text else {
                scope.mistake(value, "\(scope.key) must be one value", "use \(syntax)")
                return nil
            }
            var mistake: Mistake?
            do { if let parsed = try parse(text, scope) { return parsed } } catch { mistake = error as? Mistake }
            for other in scope.reading.dialect == .manifest ? respellings(of: text) : [] {
                if let parsed = try? parse(other, scope) { return parsed }
            }
            let reason = mistake.map { "\"\(text)\" \($0.reason)" } ?? "is \"\(text)\""
            scope.mistake(value, "\(scope.key) \(reason)", mistake?.remedy ?? "use \(syntax)")
            return nil
        }
        return Form(syntax, schema, read: read, write: write).matching(schema.textPattern)
    }

    /// See ``Key/normalize``.
    var normalize: @Sendable (Value, Scope) -> Value? { { read($0, $1).map { write($0, .manifest) } } }

    package func matching(_ pattern: String?) -> Form {
        var form = self
        form.pattern = pattern
        return form
    }

    /// A single value that is written as text.
    package static func text(
        _ syntax: String, _ schema: Schema = .string(), parse: @escaping (String) throws -> T?,
        write: @escaping (T) -> String
    ) -> Form {
        scalar(syntax, schema, parse: { text, _ in try parse(text) }, write: { value, _ in .string(write(value)) })
    }

    /// A single value that is written as its description.
    package static func described(
        _ syntax: String, _ schema: Schema = .string(), parse: @escaping (String) throws -> T?
    ) -> Form
    where T: CustomStringConvertible {
        text(syntax, schema, parse: parse) { $0.description }
    }

    package static func number(_ range: ClosedRange<T>) -> Form where T: FixedWidthInteger {
        scalar(
            "\(range.lowerBound) to \(range.upperBound)", .integer(Int(range.lowerBound)...Int(range.upperBound)),
            parse: { text, _ in T(text).flatMap { range.contains($0) ? $0 : nil } },
            write: { number, _ in .integer(Int(number)) })
    }

    /// One of two or more words.
    package static func words(_ words: [(String, T)]) -> Form where T: Equatable {
        let (names, values) = (words.map { $0.0 }, words.map { $0.1 })
        return text(
            names.dropLast().joined(separator: ", ") + " or \(names.last ?? "")", .string(values: names),
            parse: { text in names.firstIndex(of: text).map { values[$0] } },
            write: { value in
                for index in names.indices where values[index] == value { return names[index] }
                return ""
            })
    }

    /// The same form for another type.
    package func map<U>(read convert: @escaping (T) -> U, write back: @escaping (U) -> T) -> Form<U> {
        Form<U>(syntax, schema, keys: keys, read: { read($0, $1).map(convert) }, write: { write(back($0), $1) })
            .matching(pattern)
    }

    /// The same form with another description.
    package func showing(_ syntax: String? = nil, schema: Schema? = nil) -> Form {
        Form(syntax ?? self.syntax, schema ?? self.schema, keys: keys, read: read, write: write).matching(pattern)
    }

    /// Also accepts a word that stands for a special value.
    package func or(_ word: String, _ special: T) -> Form where T: Equatable {
        Form(
            "\(syntax), or \(word)", schema, read: { $0.text?.lowercased() == word ? special : read($0, $1) },
            write: { $0 == special ? .string(word) : write($0, $1) }
        ).matching(pattern.map { "\($0)|\(word)" })
    }

    /// Refuses the values for which `isWrong` holds.
    package func refusing(_ reason: String, _ remedy: String, if isWrong: @escaping (Value) -> Bool) -> Form {
        var form = self
        form.read = { value, scope in
            guard isWrong(value) else { return read(value, scope) }
            scope.mistake(value, "\(scope.key) \(reason)", remedy)
            return nil
        }
        return form
    }

    package var nonEmpty: Form { refusing("is empty", "name at least one value") { $0.items.isEmpty } }

    /// Refuses a missing value, as left by lines that are commented out, where that would open a machine to everybody.
    package func protecting(unless explicit: String) -> Form {
        refusing("is empty, which would allow all traffic", "fill it in, or write \(explicit) if that is meant") {
            $0.isNull
        }
    }
}

/// Options for writing values.
package struct Style: Sendable {
    package let dialect: Dialect
    package let hidesSecrets: Bool
    package static let manifest = Style(.manifest)
    package static let api = Style(.api)

    package init(_ dialect: Dialect, hidesSecrets: Bool = false) {
        (self.dialect, self.hidesSecrets) = (dialect, hidesSecrets)
    }
}

extension Form where T: CaseIterable & RawRepresentable<String> & Equatable {
    /// A case of an enum.
    package static var choice: Form { words(T.allCases.map { ($0.rawValue, $0) }) }
}

extension Form<Bool> {
    package static let flag = scalar(
        "true or false", .boolean,
        parse: { text, _ in
            ["true", "yes", "on", "up"].contains(text)
                ? true : ["false", "no", "off", "down"].contains(text) ? false : nil
        }, write: { flag, _ in .boolean(flag) })
}

extension Form<String> {
    package static let string = checked("text") { _ in true }
    package static let line = checked("one line of up to 256 bytes") {
        $0.utf8.count <= 256 && !$0.utf8.contains { $0 < 32 }
    }
    package static let name = checked("a name", isValidName).showing(schema: .name(1)).matching(
        Schema.name(1).textPattern)

    package static func checked(_ syntax: String, _ isValid: @escaping (String) -> Bool) -> Form {
        described(syntax) { isValid($0) ? $0 : nil }
    }
}

extension Schema {
    /// The default of ``Form/pattern``.
    var textPattern: String? {
        switch self {
        case .boolean: "true|false|yes|no|on|off|up|down"
        case .integer: "[+]?[0-9]+"
        case .string(_, let words, _, let pattern): words?.joined(separator: "|") ?? pattern
        default: nil
        }
    }
}
