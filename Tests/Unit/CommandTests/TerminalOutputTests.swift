// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Manifest
import Testing
import Topology

@testable import Client
@testable import Command

struct TerminalOutputTests {
    private static let raw = "a\u{1b}[2J\nforged"
    private static let escaped = #"a\u{1b}[2J\nforged"#

    #if compiler(>=6.2)
        /// An exit test, because only a child process has a standard output of its own.
        @Test func `output for people is escaped, and JSON in its own way`() async throws {
            let result = try await #require(
                processExitsWith: .success, observing: [\.standardOutputContent, \.standardErrorContent]
            ) {
                Command.print(TerminalOutputTests.raw)
                note(TerminalOutputTests.raw)
                try OutputOptions.parse(["--json"]).show(["\u{202e}"]) {}
            }
            let output = String(decoding: result.standardOutputContent, as: UTF8.self)
            #expect(output.contains("\(Self.escaped)\n[\n  \"\\u202e\"\n]\n"))
            #expect(String(decoding: result.standardErrorContent, as: UTF8.self).contains(Self.escaped))
        }
    #endif

    @Test func `errors keep their own lines, and values add none`() {
        func shown(_ error: any Error) -> String { ("\(error)" as TerminalText).description }
        let (raw, escaped) = (Self.raw, Self.escaped)
        let problem = Problem(raw, raw, remedy: raw)
        let lines = "\(escaped): \(escaped)\n    \(escaped)"
        #expect(
            shown(APIRefusal(status: 422, type: "", detail: "", problems: [problem, problem])) == "\(lines)\n\(lines)")
        #expect(shown(ManifestError(file: "f", [problem])) == "f: \(lines)\n1 error.")
        #expect(
            shown(APIRefusal(status: 409, type: "", detail: "\(raw)\n    fix", problems: [])) == "\(escaped)\n    fix")
        #expect(shown(Complaint("\(raw)\nsecond")) == "\(escaped)\nsecond")
    }

    @Test func `columns align after escaping`() {
        #expect(Columns.lines([["a\n", "1"], ["b", "2"]]) == [#"a\n  1"#, "b    2"])
    }
}
