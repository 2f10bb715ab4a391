// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Store

/// Binary files that the command line names, where `-` is standard input or output.
enum FileArgument {
    /// Includes `/dev/stdout`, which an atomic replacement would overwrite.
    static func isStandardOutput(_ path: String) -> Bool { path == "-" || path == "/dev/stdout" }

    static func read(_ path: String) throws -> [UInt8] {
        let limit = StoreLimits.snapshotBytes
        if path == "-" { return try readAll(from: STDIN_FILENO, name: "standard input", limit: limit) }
        guard let bytes = try Files.read(path, limit: limit) else { throw SystemError(ENOENT, "read \(path)") }
        return bytes
    }

    static func write(_ bytes: [UInt8], to path: String) throws {
        guard isStandardOutput(path) else { return try Files.replace(path, bytes) }
        guard writeOut(bytes) else {
            throw Complaint(
                "can't write to standard output, so the output is incomplete\n    check the pipe and the free disk space"
            )
        }
    }
}
