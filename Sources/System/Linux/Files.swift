// SPDX-License-Identifier: Apache-2.0
import Glibc
import Synchronization

/// Access to small files. ``replace(_:_:mode:temporary:)`` is atomic.
package enum Files {
    /// Reads a file; `nil` if it doesn't exist. This blocks for as long as the disk does.
    ///
    /// - Parameter limit: bytes. A larger file is an error.
    package static func read(_ path: String, limit: Int = 16 << 20) throws(SystemError) -> [UInt8]? {
        let file = open(path, O_RDONLY | O_CLOEXEC)
        if file < 0 {
            if errno == ENOENT { return nil }
            throw SystemError(errno, "read \(path)")
        }
        defer { close(file) }
        return try readAll(from: file, name: path, limit: limit)
    }

    /// The start of a file as text, without trailing newlines; `nil` if it can't be read. Suits `/proc` and `/sys`.
    ///
    /// - Parameter limit: reading stops after this many bytes, or up to 4 KiB later.
    package static func text(of path: String, limit: Int = 4096) -> String? {
        let file = open(path, O_RDONLY | O_CLOEXEC)
        if file < 0 { return nil }
        defer { close(file) }
        var bytes: [UInt8] = []
        var buffer = [UInt8](repeating: 0, count: 4096)
        while bytes.count < limit, case let count = Glibc.read(file, &buffer, buffer.count), count > 0 {
            bytes += buffer[..<count]
        }
        var text = String(decoding: bytes, as: UTF8.self)
        while text.last?.isNewline == true { text.removeLast() }
        return text
    }

    /// Overwrites a file in place, without a sync. For files that needn't survive a power cut.
    package static func write(_ text: String, to path: String, mode: mode_t = 0o600) throws(SystemError) {
        let file = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, mode)
        if file < 0 { throw SystemError(errno, "write \(path)") }
        defer { close(file) }
        try writeAll(text.utf8, to: file, name: path)
    }

    /// The size of a file in bytes; 0 if it doesn't exist.
    package static func size(_ path: String) -> UInt64 {
        var status = stat()
        return stat(path, &status) == 0 ? UInt64(status.st_size) : 0
    }

    /// The space that unprivileged users can still use on the file system of a path.
    package static func freeBytes(at path: String) throws(SystemError) -> UInt64 {
        var status = statvfs()
        guard statvfs(path, &status) == 0 else { throw SystemError(errno, "find the free space of \(path)") }
        return UInt64(status.f_bavail) * UInt64(status.f_frsize)
    }

    /// Replaces a file atomically and durably. Readers see the old or the new content, and one of them survives a power cut.
    ///
    /// - Parameter mode: permissions; by default only the owner has access.
    package static func replace(_ path: String, _ bytes: [UInt8], mode: mode_t = 0o600, temporary: String? = nil)
        throws(SystemError)
    {
        let temporary = temporary ?? path + ".new"
        let file = open(temporary, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, mode)
        if file < 0 { throw SystemError(errno, "write \(temporary)") }
        do throws(SystemError) {
            try writeAll(bytes, to: file, name: temporary)
            try sync(file, "write \(temporary)")
            close(file)
        } catch {
            close(file)
            unlink(temporary)
            throw error
        }
        try rename(temporary, to: path)
    }

    /// Renames a file durably. Its content must be durable already.
    package static func rename(_ path: String, to other: String) throws(SystemError) {
        if Glibc.rename(path, other) < 0 { throw SystemError(errno, "put \(other) in place") }
        let end = other.lastIndex(of: "/")
        let directory = end.map { String(other[..<$0]) } ?? "."
        let handle = open(directory.isEmpty ? "/" : directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        if handle < 0 { throw SystemError(errno, "put \(other) in place") }
        defer { close(handle) }
        try sync(handle, "put \(other) in place")
    }

    /// Removes a file if it exists.
    package static func remove(_ path: String) { unlink(path) }

    /// Renames a damaged database and its write-ahead log to `PATH.damaged`, in place of an earlier one.
    package static func setAside(database path: String) {
        for suffix in ["", "-wal"] {
            unlink(path + ".damaged" + suffix)
            Glibc.rename(path + suffix, path + ".damaged" + suffix)
        }
    }

    // MARK: - Disks that hang

    /// A call of fsync(2) on another thread.
    private final class Sync: Sendable {
        /// Its `errno`, or 0; `nil` until it has returned.
        let result = Mutex<Int32?>(nil)
        var code: Int32? { result.withLock { $0 } }
    }

    package static let syncSeconds = 3

    /// The thread that syncs, if syncs are limited, and the last call that was given up.
    private static let syncs = Mutex<(thread: SerialThread?, overdue: Sync?)>((nil, nil))

    /// Makes this process give up a sync after ``syncSeconds``, so that a disk that hangs holds no caller.
    package static func limitSyncs() throws(SystemError) {
        let thread = try SerialThread("sel-sync")
        syncs.withLock { $0.thread = thread }
    }

    private static func sync(_ file: Int32, _ action: String) throws(SystemError) {
        let (thread, overdue) = syncs.withLock { $0 }
        guard let thread else {
            if fsync(file) < 0 { throw SystemError(errno, action) }
            return
        }
        if let overdue, overdue.code == nil { throw SystemError(ETIMEDOUT, action) }
        let copy = fcntl(file, F_DUPFD_CLOEXEC, 0)
        if copy < 0 { throw SystemError(errno, action) }
        let call = Sync()
        thread.add {
            let code = fsync(copy) < 0 ? errno : 0
            close(copy)
            call.result.withLock { $0 = code }
        }
        for _ in 0..<syncSeconds * 1000 where call.code == nil { usleep(1000) }
        guard let code = call.code else {
            syncs.withLock { $0.overdue = call }
            throw SystemError(ETIMEDOUT, action)
        }
        if code != 0 { throw SystemError(code, action) }
    }
}
