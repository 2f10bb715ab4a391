// SPDX-License-Identifier: Apache-2.0
import FoundationEssentials
import Glibc
import Linux
import Wire

/// Writes and removes an installation's files.
struct FileTree {
    /// Put before each path; empty for this host.
    let root: String

    /// Directories that belong to the system, and stay even if they are empty.
    private static let systemDirectories: Set = [
        "usr", "etc", "bin", "lib", "libexec", "share", "system", "init.d", "abstractions",
    ]

    func exists(_ path: String) -> Bool {
        var status = stat()
        return lstat(root + path, &status) == 0
    }

    func isCurrent(_ file: InstalledFile) -> Bool {
        let path = root + file.path
        if case .link(let target) = file.content { return targetOfLink(path) == target }
        if file.content == .program, access(path, X_OK) < 0 { return false }
        guard targetOfLink(path) == nil, let found = FileManager.default.contents(atPath: path) else { return false }
        return found == (try? Self.bytes(of: file.content))
    }

    /// Whether another program has a plugin's name, as MidoNet's own `mm-ctl` does.
    func isForeign(_ file: InstalledFile) -> Bool {
        guard case .link = file.content, exists(file.path) else { return false }
        return targetOfLink(root + file.path)?.hasSuffix("selvage") != true
    }

    func areSame(_ first: String, _ second: String) -> Bool {
        ((try? realPath(root + first)) ?? first) == ((try? realPath(root + second)) ?? second)
    }

    /// Writes all files beside their destinations before it renames any, so a full disk leaves the old installation whole.
    func write(_ files: [InstalledFile]) throws {
        func draft(_ file: InstalledFile) -> String { root + file.path + ".selvage-new~" }
        let mask = umask(0o022)
        defer { umask(mask) }
        do {
            for file in files {
                var status = stat()
                if lstat(root + file.path, &status) == 0, status.st_mode & S_IFMT == S_IFDIR {
                    throw SystemError(EISDIR, "write \(root + file.path)")
                }
                try Self.makeDirectory(Self.parent(of: root + file.path))
                unlink(draft(file))
                try Self.create(draft(file), file.content, "write \(root + file.path)")
            }
        } catch {
            for file in files {
                unlink(draft(file))
                removeEmptyDirectories(above: file.path)
            }
            throw Explanation("\(error)", "nothing was changed; fix that, or choose another --prefix")
        }
        for file in files where rename(draft(file), root + file.path) < 0 {
            throw SystemError(errno, "replace \(root + file.path)")
        }
    }

    func remove(_ file: InstalledFile) throws {
        if unlink(root + file.path) < 0, errno != ENOENT { throw SystemError(errno, "remove \(root + file.path)") }
        removeEmptyDirectories(above: file.path)
    }

    private func removeEmptyDirectories(above path: String) {
        var parts = path.split(separator: "/").dropLast().map(String.init)
        let isInSystem = ["usr", "etc"].contains(parts.first)
        while parts.count > 1, !(isInSystem && Self.systemDirectories.contains(parts[parts.count - 1])),
            rmdir(root + "/" + parts.joined(separator: "/")) == 0
        { parts.removeLast() }
    }

    private static func parent(of path: String) -> String {
        String(path[..<(path.lastIndex(of: "/") ?? path.startIndex)])
    }

    private static func makeDirectory(_ path: String) throws {
        if path.isEmpty || access(path, F_OK) == 0 { return }
        try makeDirectory(parent(of: path))
        if mkdir(path, 0o755) < 0, errno != EEXIST { throw SystemError(errno, "create \(path)") }
    }

    private static func bytes(of content: InstalledFile.Content) throws -> Data {
        if case .text(let text, _) = content { return Data(text.utf8) }
        return try Data(contentsOf: URL(fileURLWithPath: "/proc/self/exe"))
    }

    private static func create(_ path: String, _ content: InstalledFile.Content, _ action: String) throws {
        if case .link(let target) = content {
            if symlink(target, path) < 0 { throw SystemError(errno, action) }
            return
        }
        let mode: mode_t = if case .text(_, let mode) = content { mode } else { 0o755 }
        let file = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, mode)
        if file < 0 { throw SystemError(errno, action) }
        defer { close(file) }
        var rest = try bytes(of: content)
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { Glibc.write(file, $0.baseAddress, $0.count) }
            if count < 0 { throw SystemError(errno, action) }
            rest = rest.dropFirst(count)
        }
        if fsync(file) < 0 { throw SystemError(errno, action) }
    }
}
