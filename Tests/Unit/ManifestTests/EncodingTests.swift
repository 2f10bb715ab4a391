// SPDX-License-Identifier: Apache-2.0
import Foundation
import Manifest
import Testing

@Suite struct EncodingTests {
    private static let text = "# Büro 😀\r\ntenants: { t: {} }\r\n"
    private static let mark = "\u{feff}"

    private static func bytes(_ text: String, _ encoding: String.Encoding) -> [UInt8] {
        Array(text.data(using: encoding) ?? Data())
    }

    private static let readable: [[UInt8]] = [
        Array(text.utf8), Array((mark + text).utf8), [0xff, 0xfe] + bytes(text, .utf16LittleEndian),
        [0xfe, 0xff] + bytes(text, .utf16BigEndian),
    ]

    private static let unreadable: [[UInt8]] = [
        bytes("# Büro\ntenants: {}\n", .isoLatin1), bytes("tenants: { büro: {} }", .isoLatin1),
        bytes("tenants: {}\n", .utf16LittleEndian), bytes("tenants: {}\n", .utf16BigEndian),
        bytes(text, .utf16LittleEndian), bytes("tenants: {}\n", .utf32LittleEndian), bytes(text, .utf32BigEndian),
        [0xff, 0xfe, 0, 0] + bytes(text, .utf32LittleEndian), [0, 0, 0xfe, 0xff] + bytes(text, .utf32BigEndian),
        Array((text + "\u{1a}").utf8),
        // Cut off inside a code unit, inside a surrogate pair, and inside a UTF-8 sequence.
        [0xff, 0xfe, 0x61, 0, 0x62], [0xff, 0xfe, 0x61, 0, 0x3d, 0xd8], [0x61, 0xc3],
        // Foundation traps on these bytes.
        [0, 0, 0, 0xfe],
    ]

    @Test(arguments: readable)
    func `UTF-8 and UTF-16 with a byte order mark are read`(_ bytes: [UInt8]) throws {
        #expect(try ManifestFile.text(of: bytes, file: "m") == Self.text)
    }

    @Test(arguments: unreadable)
    func `any other encoding is refused with the remedy`(_ bytes: [UInt8]) {
        let error = #expect(throws: ManifestError.self) { try ManifestFile.text(of: bytes, file: "m") }
        #expect(error?.description.hasPrefix("m: the file isn't UTF-8 text\n    save it as UTF-8") == true)
    }

    @Test(arguments: [[], [0xef, 0xbb, 0xbf], [0xff, 0xfe]] as [[UInt8]])
    func `a file without characters is empty`(_ bytes: [UInt8]) throws {
        #expect(try ManifestFile.text(of: bytes, file: "m") == "")
    }

    @Test func `a pipe is decoded like a file`() throws {
        let pipe = Pipe()
        try pipe.fileHandleForWriting.write(contentsOf: Self.readable[2])
        try pipe.fileHandleForWriting.close()
        #expect(try ManifestFile.text(at: "/proc/self/fd/\(pipe.fileHandleForReading.fileDescriptor)") == Self.text)
    }

    @Test func `an endless file is too large`() {
        let error = #expect(throws: ManifestError.self) { try ManifestFile.text(at: "/dev/zero") }
        #expect(error?.description.contains("has more than") == true)
    }
}
