// SPDX-License-Identifier: Apache-2.0
import Glibc

/// A process of this host, as described by the kernel (proc(5)).
package struct RunningProcess: Sendable {
    /// The process ID. A later process may have the same one.
    package let pid: Int32

    package init(_ pid: Int32) { self.pid = pid }

    package static var all: [RunningProcess] { numbers(in: "/proc").map { RunningProcess($0) } }

    /// The process that owns a netlink socket in this thread's network namespace; `nil` if it has ended.
    ///
    /// - Parameter protocol: such as `NETLINK_GENERIC`.
    package static func withNetlinkPort(_ port: UInt32, protocol: Int32) -> RunningProcess? {
        let table = Files.text(of: "/proc/thread-self/net/netlink", limit: 1 << 20) ?? ""
        guard let inode = inode(ofPort: port, protocol: `protocol`, in: table) else { return nil }
        return all.first { process in
            numbers(in: "/proc/\(process.pid)/fd").contains {
                targetOfLink("/proc/\(process.pid)/fd/\($0)") == "socket:[\(inode)]"
            }
        }
    }

    /// Finds a socket in the kernel's table. Its columns begin with address, protocol and port; the tenth is the inode.
    package static func inode(ofPort port: UInt32, protocol: Int32, in table: String) -> String? {
        for line in table.split(separator: "\n") {
            let columns = line.split(separator: " ")
            if columns.count >= 10, columns[1] == "\(`protocol`)", columns[2] == "\(port)" { return String(columns[9]) }
        }
        return nil
    }

    /// The inodes of its sockets.
    package var sockets: [UInt32] {
        Self.numbers(in: "/proc/\(pid)/fd").compactMap { number in
            guard let target = targetOfLink("/proc/\(pid)/fd/\(number)"), target.hasPrefix("socket:[") else {
                return nil
            }
            return UInt32(target.dropFirst("socket:[".count).dropLast())
        }
    }

    /// Numeric names in a directory.
    private static func numbers(in path: String) -> [Int32] {
        guard let directory = opendir(path) else { return [] }
        defer { closedir(directory) }
        var list: [Int32] = []
        while let entry = readdir(directory) {
            let name = withUnsafePointer(to: &entry.pointee.d_name) {
                $0.withMemoryRebound(to: CChar.self, capacity: 256) { String(cString: $0) }
            }
            if let number = Int32(name) { list.append(number) }
        }
        return list
    }

    /// Name of the program that it runs, at most 15 bytes; `nil` if there is no such process, or only a zombie.
    package var name: String? {
        guard let text = Files.text(of: "/proc/\(pid)/stat"), let start = text.firstIndex(of: "("),
            let end = text.lastIndex(of: ")"), start < end
        else { return nil }
        // "42 (a name) S ...": the name may contain any character.
        let state = text[text.index(after: end)...].split(separator: " ").first
        return state == "Z" || state == "X" ? nil : String(text[text.index(after: start)..<end])
    }

    /// The user who started it; `nil` if there is no such process.
    package var realUser: UInt32? {
        let line = Files.text(of: "/proc/\(pid)/status")?.split(separator: "\n").first { $0.hasPrefix("Uid:") }
        return line?.split(separator: "\t").dropFirst().first.flatMap { UInt32($0) }
    }

    /// Arguments that it was started with; empty if they can't be read.
    package var command: [String] {
        (Files.text(of: "/proc/\(pid)/cmdline", limit: 65_536) ?? "").split(separator: "\0").map(String.init)
    }

    /// Whether it is in the same namespace as this thread; false if that can't be read.
    ///
    /// - Parameter kind: as in `/proc/PID/ns`: `net`, `mnt`.
    package func shares(_ kind: String) -> Bool {
        guard let own = targetOfLink("/proc/thread-self/ns/\(kind)") else { return false }
        return targetOfLink("/proc/\(pid)/ns/\(kind)") == own
    }
}
