// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc

/// `CLOCK_MONOTONIC` in nanoseconds.
@inlinable
public func monotonicNanoseconds() -> UInt64 { cl_monotonic_ns() }

/// Milliseconds since the Unix epoch, by the host's clock, which may be set back.
public func wallMilliseconds() -> UInt64 {
    var now = timespec()
    clock_gettime(CLOCK_REALTIME, &now)
    return UInt64(max(0, Int64(now.tv_sec) + LabClock.offset)) * 1000 + UInt64(now.tv_nsec / 1_000_000)
}

/// Seconds since the Unix epoch, by the host's clock, which may be set back.
public func wallSeconds() -> Int64 { Int64(time(nil)) + LabClock.offset }

/// The clock of a host in a lab. Linux has no namespaces for the time of day, so all hosts of a lab would share one.
///
/// The lab keeps each host's offset in a file of eight bytes. The host's processes map it, and so see a change at once.
package enum LabClock {
    /// The environment variable with the path of the file.
    package static let variable = "SELVAGE_LAB_CLOCK"
    /// The largest offset, seconds: 200 years.
    package static let largestOffset: Int64 = 200 * 365 * 86_400

    /// Address of the mapped offset; 0 outside labs.
    private static let address = UInt(bitPattern: getenv(variable).flatMap { cl_map_word($0) })

    /// Seconds that this host's clock is ahead of the computer's.
    static var offset: Int64 {
        UnsafePointer<Int64>(bitPattern: address).map { min(max(cl_load_word($0), -largestOffset), largestOffset) } ?? 0
    }

    /// Sets the offset of a host in place, and makes its file if there is none.
    package static func set(offset: Int64, in path: String) throws(SystemError) {
        let file = open(path, O_CREAT | O_WRONLY | O_CLOEXEC, 0o600)
        if file < 0 { throw SystemError(errno, "open \(path)") }
        defer { close(file) }
        let written = withUnsafeBytes(of: offset) { pwrite(file, $0.baseAddress, $0.count, 0) }
        if written < 0 { throw SystemError(errno, "write \(path)") }
    }
}
