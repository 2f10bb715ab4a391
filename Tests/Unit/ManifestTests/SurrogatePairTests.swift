// SPDX-License-Identifier: Apache-2.0
import Fields
import Manifest
import Testing

struct SurrogatePairTests {
    @Test func `JSON may escape a character as a surrogate pair`() throws {
        let json = #"{"a": "\ud83d\ude80 \uD83D\uDE80", "b": "\\ud83d\\ude80"}"#
        let value = try YAMLReader.parse("# two documents\n\(json)\n---\nc: '\\ud83d\\ude80'\n", file: "f")
        #expect(["a", "b", "c"].map { value[$0]?.text } == ["🚀 🚀", #"\ud83d\ude80"#, #"\ud83d\ude80"#])
    }

    @Test(arguments: [#"{"a": "\ud83d"}"#, #"a: "\ud83d\ude80""#])
    func `another surrogate is refused as one`(text: String) {
        let error = #expect(throws: ManifestError.self) { try YAMLReader.parse(text, file: "f") }
        #expect(error.map { "\($0)" }?.contains("surrogate pair") == true)
    }
}
