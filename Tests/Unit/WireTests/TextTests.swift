// SPDX-License-Identifier: Apache-2.0
import Testing
import Wire

@Suite struct TextBufferTests {
    /// The bytes of a buffer that has to grow for each of them.
    private func written(_ start: String, _ write: (inout TextBuffer) -> Void) -> [UInt8] {
        var text = TextBuffer(capacity: 0)
        text.append(start)
        write(&text)
        return text.bytes
    }

    @Test(arguments: [0, 7, -7, 10, 1200, Int.max, Int.min]) func `numbers are written as Swift does`(number: Int) {
        #expect(written("n=") { $0.append(decimal: number) } == Array("n=\(number)".utf8))
    }

    @Test func `a line has no breaks, and what stood before it stays`() {
        #expect(written("\r\n") { $0.append(line: "a\r\nb: ü") } == Array("\r\na  b: ü".utf8))
    }

    @Test func `only printable ASCII without quotes and backslashes is plain`() {
        for code in UInt8(0)...255 {
            let text = "a\(Unicode.Scalar(code))"
            let isPlain = (0x20...0x7e).contains(code) && !"\"\\".utf8.contains(code)
            var isQuoted = false
            let bytes = written("[") { isQuoted = $0.append(quotingPlain: text) }
            #expect(isQuoted == isPlain && bytes == Array((isPlain ? "[\"\(text)\"" : "[").utf8))
        }
    }
}
