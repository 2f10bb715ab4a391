// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc
import Linux
import Synchronization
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
    do { try writeAll(bytes, to: descriptor, name: "the output") } catch {
        if descriptor == STDOUT_FILENO { StandardOutput.hasFailed.store(true, ordering: .relaxed) }
        return false
    }
    return true
}

/// Makes every command fail if its output is incomplete.
enum StandardOutput {
    fileprivate static let hasFailed = Atomic(false)

    static func checkAtExit() {
        atexit {
            guard cl_flush_stdout() != 0 || StandardOutput.hasFailed.load(ordering: .relaxed) else { return }
            // A reader such as `head` may stop early.
            var status = stat()
            if fstat(STDOUT_FILENO, &status) == 0, [S_IFIFO, S_IFSOCK].contains(status.st_mode & S_IFMT) { return }
            note(lines: "can't write to standard output, so the output is incomplete\n    check the free disk space")
            _exit(CommandLine.arguments.dropFirst().first == "diff" ? ExitStatus.trouble : ExitStatus.failed)
        }
    }
}
