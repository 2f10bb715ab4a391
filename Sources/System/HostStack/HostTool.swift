// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc
import Linux
import Wire

/// Runs programs such as `nft`. Input and output are files in memory, so a full disk doesn't matter.
package struct HostTool: Sendable {
    /// Seconds after which a run counts as hanging, and after which it is killed.
    package static let slowSeconds: UInt64 = 5
    private static let timeoutSeconds: UInt64 = 60
    /// Bytes of its complaints and of its output that are read.
    private static let complaintBytes = 300
    private static let outputBytes = 64 << 20

    private let keepsWaiting: @Sendable (_ program: String) -> Bool

    /// - Parameter keepsWaiting: asked once a second while a program hangs. It is killed if the answer is no.
    package init(keepsWaiting: @escaping @Sendable (_ program: String) -> Bool = { _ in true }) {
        self.keepsWaiting = keepsWaiting
    }

    /// Waits for the program's end, and returns its output.
    @available(*, noasync)
    @discardableResult
    package func run(_ words: [String], input: String = "") throws -> String {
        let name = words[0]
        guard let program = SystemProgram.path(name) else {
            throw Explanation("\(name) isn't installed (package \(name == "nft" ? "nftables" : "iptables"))")
        }
        let files = try [input, "", ""].map(Self.file)
        defer { withExtendedLifetime(files) {} }
        let spawn = Spawn(
            program: program, arguments: words, input: files[0].number, output: files[1].number, error: files[2].number)
        guard let status = wait(for: try spawn.start(), name) else { throw Explanation("\(name) didn't exit") }
        if status == 0 { return Self.text(of: files[1], atMost: Self.outputBytes) }
        let lines = Self.text(of: files[2], atMost: Self.complaintBytes).split(separator: "\n").prefix(2)
        throw Explanation("\(name) failed: \(lines.joined(separator: "; ").prefix(Self.complaintBytes))")
    }

    /// Whether systemd is shutting the host down or rebooting it.
    @available(*, noasync)
    package static func isSystemStopping() -> Bool {
        guard access("/run/systemd/system", F_OK) == 0 else { return false }
        let state = try? HostTool { _ in false }.run(["systemctl", "show", "--property=SystemState", "--value"])
        return state?.hasPrefix("stopping") == true
    }

    private static func file(_ text: String) throws -> Descriptor {
        let file = Descriptor(try SystemError.check(cl_memory_file(), "create a file in memory"))
        let count = text.utf8.count
        if pwrite(file.number, text, count, 0) != count { throw SystemError(ENOMEM, "write a file in memory") }
        return file
    }

    private static func text(of file: Descriptor, atMost most: Int) -> String {
        var bytes = [UInt8](repeating: 0, count: max(0, min(lseek(file.number, 0, SEEK_END), most)))
        let count = pread(file.number, &bytes, bytes.count, 0)
        return String(decoding: bytes.prefix(max(0, count)), as: UTF8.self)
    }

    /// The status of the process; `nil` if it had to be killed.
    private func wait(for process: Int32, _ name: String) -> Int32? {
        let end = Descriptor(cl_process(process))
        defer { withExtendedLifetime(end) {} }
        var seconds: UInt64 = 0
        var isKilled = false
        while end.number >= 0, !isKilled, !waitReadable(end.number, timeoutMilliseconds: 1000) {
            seconds += 1
            isKilled = seconds >= Self.timeoutSeconds || seconds >= Self.slowSeconds && !keepsWaiting(name)
        }
        if isKilled { kill(process, SIGKILL) }
        var status: Int32 = -1
        while waitpid(process, &status, 0) < 0, errno == EINTR {}
        return isKilled ? nil : status
    }
}
