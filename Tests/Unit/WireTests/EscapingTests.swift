// SPDX-License-Identifier: Apache-2.0
import Testing
import Wire

struct EscapingTests {
    @Test func `control characters become visible escapes`() {
        let text = "a\r\n\tb\0\u{1b}\u{1f}\u{7f}\u{9f}\u{2028}\u{2029}\u{202e}\u{2066}\u{2069}"
        let expected = #"a\r\n\tb\u{0}\u{1b}\u{1f}\u{7f}\u{9f}\u{2028}\u{2029}\u{202e}\u{2066}\u{2069}"#
        #expect(text.escapingControlCharacters == expected)
        for plain in [expected, "", " ~\u{a0}Jörg 网络 שלום \u{2027}\u{202f}"] {
            #expect(plain.escapingControlCharacters == plain)
        }
    }

    @Test func `JSON text gets escapes only for the controls that its encoder leaves`() {
        let json = "{\n\t\"a\": \"\\\"\\n\u{7f}\u{9b}\u{202e}ü😀\"}"
        #expect(json.escapingControlCharactersInJSON == "{\n\t\"a\": \"\\\"\\n\\u007f\\u009b\\u202eü😀\"}")
    }
}
