// SPDX-License-Identifier: Apache-2.0
import Fields
import FoundationEssentials
import TestSupport
import Testing

@Suite struct JSONTests {
    private func parse(_ text: String) throws -> Value { try Value(json: Array(text.utf8)) }

    @Test func `damaged JSON is refused, or read as Foundation reads it`() throws {
        var random = SeededRandom(seed: SeededRandom.seed)
        let source = Array(#"{"a":[10,-2.5e1,0.25,true,null],"b":{"c":"x\n\u00fc\ud83d\ude00ü\\\"\/"}, "d":[]}"#.utf8)
        var accepted = 0
        for round in 0..<scaled(5000) {
            var bytes = source
            for _ in 0..<round % 4 {
                bytes[Int.random(in: bytes.indices, using: &random)] =
                    source[Int.random(in: source.indices, using: &random)]
            }
            if round % 7 == 6 { bytes.removeLast(Int.random(in: bytes.indices, using: &random)) }
            guard let value = try? Value(json: bytes) else { continue }
            accepted += 1
            #expect(try JSONDecoder().decode(Value.self, from: Data(value.json)) == value)
            if let theirs = try? JSONDecoder().decode(Value.self, from: Data(bytes)) { #expect(theirs == value) }
        }
        #expect(accepted > scaled(1000))
    }

    @Test(arguments: [
        #"{"a":1,"b":2,"\u0061":3}"#, "", "01", "+1", "0x1", "nan", "1 2", "[,]", #""\ud83d""#, #""\u+123""#, "\"\\",
        String(repeating: "[", count: 999),
    ])
    func `what isn't JSON is refused`(_ text: String) { #expect(throws: JSONError.self) { try parse(text) } }

    @Test func `a patch merges objects, replaces lists, and removes by null`() throws {
        let merged = try parse(#"{"a":{"b":1,"c":2},"l":[1,2],"x":1}"#).merging(
            parse(#"{"a":{"b":null,"d":{"e":null}},"l":[3]}"#))
        #expect(try merged == parse(#"{"a":{"c":2,"d":{}},"l":[3],"x":1}"#))
    }

    @Test func `JSON and YAML keep their escapes`() {
        let value = Value.string("\"\\/\n\r\t\0\u{7f}\u{9b}\u{2028}\u{feff}\u{fffd}\u{202e}ü😀")
        let escapes = ["0000", "007f", "009b", "2028", "feff", "fffd"].map { "\\u" + $0 }.joined()
        let expected = #""\"\\/\n\r\t"# + escapes + "\u{202e}ü😀\""
        #expect(value.yaml == expected && value.json == Array(expected.utf8))
    }
}
