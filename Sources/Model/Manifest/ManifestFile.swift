// SPDX-License-Identifier: Apache-2.0
import Fields
import Glibc
import Topology

/// Manifests in files, in the encodings that editors and shells save.
package enum ManifestFile {
    /// Reads a file or a pipe; `-` is standard input.
    package static func text(at path: String) throws(ManifestError) -> String {
        func unreadable() -> ManifestError {
            let remedy = errno == EISDIR ? "name a file in it" : "check that it exists and that you may read it"
            return ManifestError(path, "the file cannot be read: \(String(cString: strerror(errno)))", remedy)
        }
        let file = path == "-" || path == "/dev/stdin" ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC)
        if file < 0 { throw unreadable() }
        defer { close(file) }
        var (bytes, buffer) = ([UInt8](), [UInt8](repeating: 0, count: 1 << 16))
        // A character takes up to four times the bytes of UTF-8.
        while bytes.count <= 4 * ManifestLimits.bytes + 4, case let count = read(file, &buffer, buffer.count),
            count != 0
        {
            if count > 0 { bytes += buffer[..<count] } else if errno != EINTR { throw unreadable() }
        }
        let text = text(of: bytes)
        if text.utf8.count > ManifestLimits.bytes { throw .tooLarge(path) }
        return text
    }

    /// Decodes UTF-8, UTF-16 or UTF-32, told apart as in YAML 1.2, section 5.2.
    ///
    /// Bytes of other encodings become U+FFFD. Comments may have that; values are refused, because a guess could change a password.
    package static func text(of bytes: [UInt8]) -> String {
        func units<Unit: FixedWidthInteger>(isBigEndian: Bool) -> [Unit] {
            bytes.withUnsafeBytes {
                $0.bindMemory(to: Unit.self).map { isBigEndian ? Unit(bigEndian: $0) : Unit(littleEndian: $0) }
            }
        }
        let head = Array(bytes.prefix(4)) + [1, 1, 1, 1]
        var text =
            switch (head[0], head[1], head[2], head[3]) {
            case (0, 0, _, _), (_, _, 0, 0): String(decoding: units(isBigEndian: head[0] == 0), as: UTF32.self)
            case (0xfe, 0xff, _, _), (0, _, _, _): String(decoding: units(isBigEndian: true), as: UTF16.self)
            case (0xff, 0xfe, _, _), (_, 0, _, _): String(decoding: units(isBigEndian: false), as: UTF16.self)
            default: String(decoding: bytes, as: UTF8.self)
            }
        if text.unicodeScalars.first == "\u{feff}" { text.unicodeScalars.removeFirst() }
        // DOS ends files with Ctrl-Z.
        if text.utf8.last == 0x1a { text.removeLast() }
        return text
    }
}

extension ManifestReader {
    package static func read(path: String) throws(ManifestError) -> Manifest {
        try read(try ManifestFile.text(at: path), file: path)
    }

    /// Whether a text is meant as an underlay file rather than as a manifest, whatever its mistakes.
    package static func isUnderlay(_ text: String) -> Bool {
        guard let root = try? YAMLReader.parse(text, file: "") else { return false }
        return root["tenants"] == nil && ["loopback", "as", "peers"].contains { root[$0] != nil }
    }

    /// Reads a host's underlay file.
    package static func readUnderlay(path: String) throws(ManifestError) -> UnderlayPlan {
        try readUnderlay(try ManifestFile.text(at: path), file: path)
    }
}
