// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Wire

/// Prints one line, with control characters escaped.
///
/// This shadows `Swift.print` in the whole module, so output is safe by default: much of it is text that tenants wrote.
func print(_ items: Any..., separator: String = " ", terminator: String = "\n") {
    Swift.print(items.map { "\($0)" }.joined(separator: separator).escapingControlCharacters, terminator: terminator)
}

func print(lines text: TerminalText) { Swift.print(text) }

/// Prints JSON or YAML, which have their own escaping and must stay parseable.
func printVerbatim(_ text: String, terminator: String = "\n") { Swift.print(text, terminator: terminator) }

/// Prints one line to standard error, with control characters escaped.
func note(_ line: String) { note(lines: "\(line)") }

func note(lines text: TerminalText, terminator: String = "\n") {
    _ = writeOut(Array((text.description.hidingSecrets + terminator).utf8), to: STDERR_FILENO)
}

/// Writes without a buffer and without escaping. Returns false if that fails, as when the reader of a pipe has ended.
func writeOut(_ bytes: [UInt8], to descriptor: Int32 = STDOUT_FILENO) -> Bool {
    (try? writeAll(bytes, to: descriptor, name: "the output")) != nil
}
