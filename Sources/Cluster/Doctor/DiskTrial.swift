// SPDX-License-Identifier: Apache-2.0
import Diagnosis
import Glibc
import Linux

extension DiskFacts {
    /// Writes of a trial: that many, unless they take longer than ``trialNanoseconds`` together.
    private static let trialWrites = 9
    private static let trialNanoseconds: UInt64 = 500_000_000

    /// Measures the file system that has a directory, or that will have it. Blocks as long as the disk does.
    init(measuring directory: String) {
        var path = directory
        while access(path, F_OK) != 0, errno == ENOENT, path != ".", path != "/" {
            path = path.lastIndex(of: "/").map { $0 == path.startIndex ? "/" : String(path[..<$0]) } ?? "."
        }
        self.init(path: path)
        var status = statvfs()
        if statvfs(path, &status) == 0 {
            freeBytes = UInt64(status.f_bavail) &* UInt64(status.f_frsize)
            freeFiles = status.f_files == 0 ? nil : UInt64(status.f_favail)
        }
        do { syncMilliseconds = try Self.timeWrites(in: path) } catch {
            failure = error.description
            lacksRights = error.code == EACCES && geteuid() != 0
        }
    }

    /// Appends pages to a file without a name, as the log does. Returns the median time of one, milliseconds.
    private static func timeWrites(in directory: String) throws(SystemError) -> Double {
        var name = Array("\(directory)/.selvage-doctor-XXXXXX".utf8CString)
        let file = mkstemp(&name)
        if file < 0 { throw SystemError(errno, "create a file in \(directory)") }
        defer { close(file) }
        unlink(name)
        let page = [UInt8](repeating: 0x5e, count: 4096)
        var times: [UInt64] = []
        while times.count < trialWrites, times.reduce(0, +) < trialNanoseconds {
            let began = monotonicNanoseconds()
            if write(file, page, page.count) < 0 || fdatasync(file) < 0 {
                throw SystemError(errno, "write a file in \(directory)")
            }
            times.append(monotonicNanoseconds() - began)
        }
        return Double(times.sorted()[(times.count - 1) / 2]) / 1e6
    }
}
