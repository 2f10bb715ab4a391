// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc

/// The crashes of earlier runs. Each appended one byte to a file, which is all that a crashed process can safely do.
package struct CrashRecord: Sendable, Equatable {
    package let count: Int
    /// Seconds since 1970; 0 if there was no crash.
    package let lastTime: Int64

    package init(count: Int = 0, lastTime: Int64 = 0) {
        self.count = count
        self.lastTime = lastTime
    }

    package init(file: String) {
        var status = stat()
        let exists = stat(file, &status) == 0
        self.init(count: exists ? Int(status.st_size) : 0, lastTime: exists ? Int64(status.st_mtim.tv_sec) : 0)
    }

    /// From now on, a fatal signal writes a line to standard output, and is counted in `file`. Call this once.
    ///
    /// - Parameter format: the line, where `%T` is the time, `%S` the signal, `%N` the thread's name, `%B` the build ID,
    ///   and `%A` the addresses on the stack.
    package static func startRecording(in file: String, format: String) { cl_report_crashes(format, file) }
}
