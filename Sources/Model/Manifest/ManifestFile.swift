// SPDX-License-Identifier: Apache-2.0
import Fields
import Glibc
import Linux
import Topology

/// Reads manifests and the other text files that users give.
package enum ManifestFile {
    /// Reads a file or a pipe; `-` is standard input.
    package static func text(at path: String) throws(ManifestError) -> String {
        let bytes: [UInt8]
        do throws(SystemError) {
            let file = path == "-" || path == "/dev/stdin" ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC)
            if file < 0 { throw SystemError(errno, "open \(path)") }
            defer { close(file) }
            // UTF-16 takes up to twice the bytes of UTF-8, plus its byte order mark.
            bytes = try readAll(from: file, name: path, limit: 2 * ManifestLimits.bytes + 2)
        } catch {
            if error.code == EFBIG { throw .tooLarge(path) }
            let remedy = error.code == EISDIR ? "name a file in it" : "check that it exists and that you may read it"
            throw ManifestError(path, "the file cannot be read: \(String(cString: strerror(error.code)))", remedy)
        }
        return try text(of: bytes, file: path)
    }

    /// Decodes the contents of a file.
    package static func text(of bytes: [UInt8], file: String) throws(ManifestError) -> String {
        let text: String?
        do { text = try TextFile.decode(bytes) } catch {
            throw ManifestError(file, "\(error)", "check that /proc is mounted, and the limit on open files")
        }
        guard let text else { throw ManifestError(file, "the file isn't UTF-8 text", TextFile.remedy) }
        if text.utf8.count > ManifestLimits.bytes { throw .tooLarge(file) }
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
