// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology
import Wire

/// All errors of a manifest.
package struct ManifestError: Error, Encodable, CustomStringConvertible {
    /// One mistake.
    package struct Item: Error, Encodable, Equatable {
        /// Line, from 1; 0 when the mistake has no place.
        package var line: Int
        /// Column, from 1.
        package var column: Int
        /// The object, by its path.
        package var object: String
        package var reason: String
        package var remedy: String
        /// Whether the YAML parser reported it.
        var isSyntaxError = false
        /// Set if the manifest consists of several files.
        package var file: String?

        private enum CodingKeys: String, CodingKey {
            case line, column, object, reason, remedy, file
        }
    }

    /// File name as given.
    package var file: String
    /// The mistakes, in order of place.
    package var items: [Item]

    /// `file:line:column: object: reason`, the remedy beneath, and the count at the end.
    package var description: String {
        var text = ""
        for item in items {
            let file = item.file ?? file
            let place = item.line > 0 ? "\(file):\(item.line):\(item.column): " : "\(file): "
            let reason = item.object.isEmpty ? item.reason : "\(item.object): \(item.reason)"
            text += "\((place + reason).escapingControlCharacters)\n    \(item.remedy.escapingControlCharacters)\n"
        }
        return text + (items.count == 1 ? "1 error." : "\(items.count) errors.")
    }
}

extension ManifestError {
    package init(file: String, _ problems: [Problem]) {
        self.init(file: file, items: problems.map { Item($0.reason, $0.remedy, of: $0.object) })
    }

    /// An error of the file as a whole.
    init(_ file: String, _ reason: String, _ remedy: String) { self.init(file: file, items: [Item(reason, remedy)]) }

    static func tooLarge(_ file: String) -> ManifestError {
        ManifestError(
            file, "the file has more than \(ManifestLimits.bytes) bytes",
            "use a file for each tenant; selvage export --tenant NAME writes one")
    }
}

extension ManifestError.Item {
    init(_ reason: String, _ remedy: String, of object: String = "", at position: Value.Position = .unknown) {
        self.init(
            line: Int(position.line), column: Int(position.column), object: object, reason: reason, remedy: remedy)
    }
}

extension Reading {
    func mistake(_ problem: Problem) { mistake(nil, problem.object, problem.reason, problem.remedy) }

    /// Throws the mistakes so far, if there are any.
    package func check(_ file: String, _ text: String) throws(ManifestError) {
        if mistakes.isEmpty { return }
        let items = mistakes.map {
            ManifestError.Item($0.reason, $0.remedy, of: $0.object, at: $0.position)
        }
        throw ManifestError(
            file: file,
            items: Array(items.sorted { ($0.line, $0.column) < ($1.line, $1.column) }.prefix(ManifestLimits.mistakes))
        ).explained(by: text)
    }
}

extension ManifestError {
    /// Adds causes that are hard to see in the lines of the mistakes.
    func explained(by text: String) -> ManifestError {
        let lines = text.split(omittingEmptySubsequences: false) { $0.isNewline }
        var error = self
        for (index, item) in items.enumerated() where lines.indices.contains(item.line - 1) {
            let isSyntax = item.isSyntaxError
            func code(_ number: Int) -> Substring { lines[number - 1].prefix(1000).prefix { $0 != "#" } }
            func oddity(_ number: Int) -> Unicode.Scalar? {
                code(number).unicodeScalars.first { !$0.isASCII }
            }
            // The parser may notice a mistake only some lines later.
            let (line, near) = (code(item.line), max(1, item.line - (isSyntax ? 5 : 0))...item.line)
            if isSyntax, line.prefix(while: \.isWhitespace).contains("\t") {
                error.items[index].remedy = "a tab indents line \(item.line): use spaces"
            } else if isSyntax, text.contains("```") {
                error.items[index].remedy = "the file has Markdown: keep only the lines between the ```"
            } else if let number = near.last(where: { oddity($0) != nil }), let odd = oddity(number) {
                let name = odd.properties.name?.lowercased() ?? "special character"
                error.items[index].remedy +=
                    "; line \(number) has a \(name), U+\(String(odd.value | 0x10000, radix: 16, uppercase: true).suffix(odd.value > 0xffff ? 6 : 4))"
            } else if isSyntax, line.contains("*") {
                error.items[index].remedy = "put text that begins with * in quotes, as in \"*.example.org\""
            } else if isSyntax, line.contains("::") {
                error.items[index].remedy = "put IPv6 addresses in quotes"
            }
        }
        return error.locatingFiles(in: lines)
    }
}
