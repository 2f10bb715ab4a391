// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Store

/// Binary files that the command line names, where `-` is standard input or output.
enum FileArgument {
    /// Includes `/dev/stdout`, which an atomic replacement would overwrite.
    static func isStandardOutput(_ path: String) -> Bool { path == "-" || path == "/dev/stdout" }

    static func read(_ path: String, limit: Int) throws -> [UInt8] {
        if path == "-" { return try readAll(from: STDIN_FILENO, name: "standard input", limit: limit) }
        guard let bytes = try Files.read(path, limit: limit) else { throw SystemError(ENOENT, "read \(path)") }
        return bytes
    }

    /// Looks at the first bytes before it reads on, because a snapshot may have gigabytes.
    static func readSnapshot(_ path: String) throws -> [UInt8] {
        let file = path == "-" ? dup(STDIN_FILENO) : open(path, O_RDONLY | O_CLOEXEC)
        if file < 0 { throw SystemError(errno, "read \(path)") }
        defer { close(file) }
        var header: [UInt8] = []
        var byte: UInt8 = 0
        while header.count < SnapshotFile.magic.count, case let count = Glibc.read(file, &byte, 1), count != 0 {
            if count > 0 { header.append(byte) } else if errno != EINTR { throw SystemError(errno, "read \(path)") }
        }
        // The decoder reports it.
        if header != SnapshotFile.magic { return header }
        var bytes = try readAll(
            from: file, name: path == "-" ? "standard input" : path, limit: StoreLimits.snapshotBytes)
        bytes.insert(contentsOf: header, at: 0)
        return bytes
    }

    static func write(_ bytes: [UInt8], to path: String) throws {
        guard isStandardOutput(path) else { return try Files.replace(path, bytes) }
        guard writeOut(bytes) else {
            throw Complaint(
                "can't write to standard output, so the output is incomplete",
                remedy: "check the pipe and the free disk space"
            )
        }
    }
}
