// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc
import Linux

/// Makes a directory that only daemons of the same user can read, unless it exists.
func makeDirectory(_ path: String) throws {
    if mkdir(path, 0o700) < 0, errno != EEXIST { throw SystemError(errno, "create \(path)") }
}

/// File that receives the output of daemons.
struct DaemonLog {
    let descriptor: Descriptor
    private static let longestBytes = 4 << 20

    /// - Parameter files: path prefix of the daemons' files.
    init(files: String) throws {
        let number = Glibc.open(files + ".log", O_CREAT | O_WRONLY | O_APPEND | O_CLOEXEC, 0o600)
        if number < 0 { throw SystemError(errno, "open \(files).log") }
        descriptor = Descriptor(number)
    }

    /// Empties a log that has grown too long. Daemons append, so they go on at its start.
    func trim() {
        var status = stat()
        if fstat(descriptor.number, &status) == 0, status.st_size > Self.longestBytes {
            ftruncate(descriptor.number, 0)
        }
    }
}

/// Niceness added for routing daemons. They need little CPU time, but BFD has to answer within a fraction of a second on a busy host, too.
/// Open vSwitch's daemon has the same default. Labs lack the permission for it.
let routingNiceness: Int32 = -10

/// Runs programs that end soon.
enum ShortProgram {
    /// Time limit, nanoseconds.
    private static let patience: UInt64 = 10_000_000_000

    /// Runs a program to its end. Returns its exit status and the first 16 KiB of its output.
    ///
    /// - Parameters:
    ///   - output: file for the output.
    ///   - niceness: added to the nice value. Daemons that the program starts inherit it.
    static func run(
        _ program: String, _ arguments: [String], output: String, niceness: Int32 = 0
    ) throws -> (status: Int32, words: String) {
        let words = open(output, O_CREAT | O_RDWR | O_TRUNC | O_CLOEXEC, 0o600)
        if words < 0 { throw SystemError(errno, "write \(output)") }
        let descriptor = Descriptor(words)
        let pid = try Spawn(
            program: program, arguments: arguments, output: descriptor.number, error: descriptor.number,
            niceness: niceness
        )
        .start()
        var status: Int32 = 0
        let deadline = monotonicNanoseconds() + patience
        while cl_wait(pid, 1, &status) == 0 {
            if monotonicNanoseconds() > deadline {
                killChild(pid)
                throw GatewayError("\(program) took too long and was killed")
            }
            usleep(2000)
        }
        var buffer = [UInt8](repeating: 0, count: 16_384)
        let count = pread(descriptor.number, &buffer, buffer.count, 0)
        return (status, String(decoding: buffer.prefix(max(0, count)), as: UTF8.self))
    }
}
