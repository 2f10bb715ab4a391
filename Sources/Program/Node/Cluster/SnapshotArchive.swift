// SPDX-License-Identifier: Apache-2.0
import FoundationEssentials
import Glibc
import Linux
import Store

/// A directory with one snapshot per day, named `YYYY-MM-DD.snap`. Other files in it are left alone.
struct SnapshotArchive {
    let path: String
    var maxCount: Int
    var maxBytes: UInt64 = 1 << 30
    /// Free space that a snapshot must leave for the Raft log: twice the threshold of the `disk` alarm.
    var reserveBytes: UInt64 = 128 << 20

    /// Replaces the snapshot of a day, then deletes the oldest ones beyond the limits. A failure deletes nothing.
    func store(_ snapshot: [UInt8], day: String) throws {
        try store(snapshot, named: day + ".snap")
        try rotate(newest: day + ".snap")
    }

    /// Replaces one file, and deletes none.
    func store(_ snapshot: [UInt8], named name: String) throws {
        try FileManager.default.createDirectory(
            atPath: path, withIntermediateDirectories: true, attributes: [.posixPermissions: 0o700])
        let (size, free) = (UInt64(snapshot.count), try Files.freeBytes(at: path))
        guard size <= maxBytes else { throw SystemError(EFBIG, "store \(size >> 20) MiB in \(path)") }
        guard free >= size + reserveBytes else {
            throw SystemError(ENOSPC, "keep \(reserveBytes >> 20) MiB free in \(path)")
        }
        // A fixed temporary name, so that crashes on different days leave only one partial file.
        try Files.replace("\(path)/\(name)", snapshot, temporary: path + "/.partial")
    }

    private func rotate(newest: String) throws {
        let names = try FileManager.default.contentsOfDirectory(atPath: path).filter(Self.isSnapshot).sorted(by: >)
        // Future dates come from a wrong clock. They rank last, or they would never be deleted.
        let ranked = names.filter { $0 <= newest } + names.filter { $0 > newest }
        var total: UInt64 = 0
        for (rank, name) in ranked.enumerated() {
            total += Files.size("\(path)/\(name)")
            if rank >= maxCount || total > maxBytes { Files.remove("\(path)/\(name)") }
        }
    }

    private static func isSnapshot(_ name: String) -> Bool {
        String(name.map { $0.isNumber ? "0" : $0 }) == "0000-00-00.snap"
    }
}
