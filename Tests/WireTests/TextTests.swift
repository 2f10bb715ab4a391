// SPDX-License-Identifier: Apache-2.0
import Testing
import Wire

@Suite struct AppendedTextTests {
    @Test(arguments: [0, 7, -7, 10, 1200, Int.max, Int.min]) func `numbers are written as Swift does`(number: Int) {
        var bytes = Array("n=".utf8)
        bytes.append(decimal: number)
        #expect(bytes == Array("n=\(number)".utf8))
    }

    @Test func `a line has no breaks, and what stood before it stays`() {
        var bytes = Array("\r\n".utf8)
        bytes.append(line: "a\r\nb: ü")
        #expect(bytes == Array("\r\na  b: ü".utf8))
    }

    @Test func `only printable ASCII without quotes and backslashes is plain`() {
        for code in UInt8(0)...255 {
            let text = "a\(Unicode.Scalar(code))"
            let isPlain = (0x20...0x7e).contains(code) && !"\"\\".utf8.contains(code)
            var bytes: [UInt8] = []
            #expect(bytes.append(quotingPlain: text) == isPlain)
            #expect(bytes == (isPlain ? Array("\"\(text)\"".utf8) : []))
        }
    }
}
