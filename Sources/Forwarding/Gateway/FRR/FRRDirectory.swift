// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Topology
import Wire

/// Directory and user of FRRouting's daemons. They run as a user of their own, who needs access to the directory. They run as root only if
/// root is in the group `frrvty`, as in a lab.
struct FRRDirectory: Sendable {
    let path: String
    /// Arguments that select the user.
    private let identity: [String]
    private let owner: (user: uid_t, group: gid_t)?

    static let missing = "FRRouting is not installed: install the package frr"

    /// - Parameter files: path prefix of the daemons' files.
    init(files: String) {
        if Self.entry("/etc/group", "frrvty")?.last?.split(separator: ",").contains("root") == true {
            path = files + ".frr"
            identity = ["-u", "root", "-g", "root"]
            owner = nil
        } else {
            let name = files.split(separator: "/").last.map(String.init) ?? files
            path = "/run/selvage-frr/\(name)-\(String(stableHash(files), radix: 36))"
            identity = []
            let user = Self.entry("/etc/passwd", "frr").flatMap { $0.count > 3 ? (uid_t($0[2]), gid_t($0[3])) : nil }
            if case (let user?, let group?)? = user { owner = (user, group) } else { owner = nil }
        }
    }

    /// Fields of an entry in a file like `/etc/passwd`.
    private static func entry(_ file: String, _ name: String) -> [String]? {
        let number = open(file, O_RDONLY | O_CLOEXEC)
        if number < 0 { return nil }
        let descriptor = Descriptor(number)
        var bytes: [UInt8] = []
        var buffer = [UInt8](repeating: 0, count: 16_384)
        while case let count = read(descriptor.number, &buffer, buffer.count), count > 0 { bytes += buffer[..<count] }
        let line = bytes.split(separator: 10).map { String(decoding: $0, as: UTF8.self) }
            .first { $0.hasPrefix("\(name):") }
        return line?.split(separator: ":", omittingEmptySubsequences: false).map(String.init)
    }

    /// Makes the directory, and empties an old one.
    func make() throws {
        remove()
        if owner != nil { mkdir("/run/selvage-frr", 0o755) }
        try makeDirectory(path)
        if let owner, chown(path, owner.user, owner.group) < 0 {
            throw SystemError(errno, "change the owner of \(path) to frr")
        }
    }

    func remove() {
        for directory in [path]
            + FRRInstallation.stateDirectories.map({ "\($0)/\(FRRInstallation.pathspace(of: path))" })
        { Self.removeDirectory(directory) }
    }

    /// Removes a directory and the files in it.
    static func removeDirectory(_ directory: String) {
        guard let list = opendir(directory) else { return }
        while let entry = readdir(list) {
            let name = withUnsafeBytes(of: &entry.pointee.d_name) {
                String(decoding: $0.prefix { $0 != 0 }, as: UTF8.self)
            }
            if name != ".", name != ".." { unlink("\(directory)/\(name)") }
        }
        closedir(list)
        rmdir(directory)
    }

    /// Path of a daemon's program; `nil` if it isn't installed.
    static func program(_ name: String) -> String? { SystemProgram.path(frrDaemon: name) }

    /// Path of `vtysh`, which configures all daemons; `nil` if it isn't installed.
    static var shell: String? { SystemProgram.path("vtysh") }

    /// Command line of a daemon.
    func arguments(_ name: String) -> [String] {
        // Daemons that mgmtd configures refuse a file.
        let file = FRRInstallation.hasManager && name != "bgpd" ? [] : ["-f", "/dev/null"]
        var list =
            [
                "-i", "\(path)/\(name).pid", "-z", zebraSocket, "--vty_socket", path,
                "-P", "0",
                "--log", "stdout", "--log-level", "warnings",
            ] + identity
        // Kernel routes stay when zebra ends (`-r`). Its successor removes them after ten seconds unless they are learned again (`-K`).
        // Version 10 ignores that number as a separate argument.
        if name == "zebra" { list += ["-r", "-K10", "-s", "33554432"] }
        return [name] + file + list + FRRInstallation.options(of: name, in: path)
    }

    /// Socket on which zebra receives the other daemons' routes.
    var zebraSocket: String { "\(path)/zserv.api" }
    /// Terminal socket of a daemon.
    func terminal(_ name: String) -> String { "\(path)/\(name).vty" }
}
