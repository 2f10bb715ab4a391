// SPDX-License-Identifier: Apache-2.0
import CLinux
import FoundationEssentials
import Glibc

/// Decodes the files that users write. Foundation accepts UTF-8, and UTF-16 with a byte order mark.
package enum TextFile {
    /// The remedy for a file that ``decode(_:)`` refuses.
    package static let remedy = "save it as UTF-8, without NUL or Ctrl-Z characters"

    /// The text of a file, a pipe or a request body, without its byte order mark; `nil` if it has another encoding.
    package static func decode(_ bytes: [UInt8]) throws(SystemError) -> String? {
        // Foundation 6.3 traps on some four-byte files that start this way.
        if bytes.starts(with: [0, 0]) { return nil }
        // Foundation interprets byte order marks only in regular files.
        let file = Descriptor(try SystemError.check(cl_memory_file(), "create a file in memory"))
        defer { withExtendedLifetime(file) {} }
        try writeAll(bytes, to: file.number, name: "a file in memory")
        let path = "/proc/thread-self/fd/\(file.number)"
        do {
            var encoding = String.Encoding.utf8
            let text = try String(contentsOfFile: path, usedEncoding: &encoding)
            // UTF-16 without a byte order mark is often valid UTF-8, but has NULs. DOS ends files with Ctrl-Z.
            return encoding == .utf32 || text.utf8.contains { $0 == 0 || $0 == 0x1a } ? nil : text
        } catch let error as CocoaError where error.code == .fileReadCorruptFile {
            return nil
        } catch {
            let code = ((error as? CocoaError)?.underlying as? POSIXError)?.code ?? .EIO
            throw SystemError(code.rawValue, "read \(path)")
        }
    }
}
