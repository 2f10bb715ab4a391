// SPDX-License-Identifier: Apache-2.0
import Client
import Lab
import Manifest
import Wire

/// Multi-line text that is safe to display. Line breaks in the literal stay, and interpolated values are escaped, so a
/// value can neither control the terminal nor forge a line.
struct TerminalText: ExpressibleByStringInterpolation, CustomStringConvertible {
    let description: String

    init(stringLiteral text: String) { description = text }
    init(stringInterpolation: StringInterpolation) { description = stringInterpolation.text }

    struct StringInterpolation: StringInterpolationProtocol {
        fileprivate var text = ""

        init(literalCapacity: Int, interpolationCount: Int) {}

        mutating func appendLiteral(_ literal: String) { text += literal }

        mutating func appendInterpolation(_ value: Any) {
            guard let error = value as? any Error else { return text += "\(value)".escapingControlCharacters }
            let separator = Self.lineSeparator(of: error)
            text += "\(error)".split(separator: separator, omittingEmptySubsequences: false)
                .map { String($0).escapingControlCharacters }.joined(separator: separator)
        }

        /// Errors that lay out several lines themselves keep them. All others keep only their indented remedy.
        private static func lineSeparator(of error: any Error) -> String {
            switch error {
            case is Complaint, is ManifestError, is LabError: "\n"
            case let refusal as APIRefusal where !refusal.problems.isEmpty: "\n"
            default: "\n    "
            }
        }
    }
}
