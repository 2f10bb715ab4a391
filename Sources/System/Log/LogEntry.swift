// SPDX-License-Identifier: Apache-2.0
import Wire

/// The formats of `--log-format`.
package enum LogFormat: String, CaseIterable, Sendable {
    case text, json
}

/// One line of the log. No message or field value can end the line or control a terminal, in either format.
struct LogEntry {
    private let level: Logger.Level
    private let component: String
    private let message: String
    private let fields: [(key: String, value: String)]

    init(level: Logger.Level, component: String, message: String, fields: [String: String]) {
        self.level = level
        self.component = component
        self.message = message
        self.fields = fields.sorted { $0.key < $1.key }
    }

    /// See sd-daemon(3).
    var journalPrefix: String {
        switch level {
        case .trace, .debug: "<7>"
        case .info, .notice: "<6>"
        case .warning: "<4>"
        case .error, .critical: "<3>"
        }
    }

    /// `LEVEL COMPONENT: MESSAGE KEY=VALUE...`
    var text: String {
        var line = "\(level) \(component): \(Self.unwrapped(message).escapingControlCharacters)"
        for (key, value) in fields {
            let needsQuotes = value.unicodeScalars.contains {
                $0.isDisplayControl || " \"=\\".unicodeScalars.contains($0)
            }
            line += " \(key)=\(needsQuotes || value.isEmpty ? Self.quoted(Self.unwrapped(value)) : value)"
        }
        return line
    }

    func json(time: String) -> String {
        let head = [("time", time), ("level", "\(level)"), ("component", component), ("message", message)]
        return Self.object(head + fields.filter { field in !head.contains { $0.0 == field.key } })
    }

    var fieldsJSON: String { Self.object(fields) }

    /// Errors have their remedy on an indented second line.
    private static func unwrapped(_ text: String) -> String {
        text.utf8.contains(UInt8(ascii: "\n")) ? text.split(separator: "\n    ").joined(separator: "; ") : text
    }

    private static func object(_ members: [(String, String)]) -> String {
        "{" + members.map { "\(quoted($0)):\(quoted($1))" }.joined(separator: ",") + "}"
    }

    private static func quoted(_ text: String) -> String {
        "\"" + text.escapingAsJSON(short: ["\"", "\\", "\n"], long: \.isDisplayControl) + "\""
    }
}
