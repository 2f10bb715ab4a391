// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc
import Linux
import Machines
import Store

/// Runs the program `nft`.
enum NFTCommand {
    /// Seconds after which a run counts as hanging, and after which it is killed.
    static let slowSeconds: UInt64 = 5
    static let timeoutSeconds: UInt64 = 60
    /// Bytes of its complaints that are kept.
    private static let keptBytes = 2000

    /// Waits for its end.
    ///
    /// - Parameter keepsWaiting: asked once a second while it hangs. It is killed if the answer is no.
    /// - Throws: ``MachineError`` with what it printed.
    @available(*, noasync)
    static func run(_ arguments: [String], keepsWaiting: () -> Bool = { true }) throws {
        let places: [String] = ["/usr/sbin/nft", "/sbin/nft"]
        guard let program = places.first(where: { access($0, X_OK) == 0 }) else {
            throw MachineError(.invalid, "nft", "isn't installed", "apt install nftables")
        }
        let command = printable("nft \(arguments.joined(separator: " "))", limit: 200)
        let (process, complaints) = try start(program, arguments)
        guard let printed = read(complaints, keepsWaiting) else {
            kill(process, SIGKILL)
            _ = wait(for: process)
            throw MachineError(.invalid, command, "didn't end", "look for a program that keeps nftables busy")
        }
        if wait(for: process) == 0 { return }
        let lines = String(decoding: printed, as: UTF8.self).split(separator: "\n").joined(separator: "; ")
        let reason = lines.isEmpty ? "failed" : "failed: \(printable(lines, limit: keptBytes))"
        throw MachineError(.invalid, command, reason, "run it to see more")
    }

    /// Returns the process, and a pipe with its standard error.
    private static func start(_ program: String, _ arguments: [String]) throws -> (Int32, Descriptor) {
        var ends: [Int32] = [-1, -1]
        try SystemError.check(cl_pipe(&ends), "make a pipe")
        let reading = Descriptor(ends[0])
        let writing = Descriptor(ends[1])
        let discard = Descriptor(open("/dev/null", O_WRONLY | O_CLOEXEC))
        defer { withExtendedLifetime((discard, writing)) {} }
        let spawn = Spawn(
            program: program, arguments: ["nft"] + arguments, output: discard.number, error: writing.number)
        return (try spawn.start(), reading)
    }

    /// Reads a pipe until the program closes it by ending. Returns `nil` if that takes too long.
    private static func read(_ pipe: Descriptor, _ keepsWaiting: () -> Bool) -> [UInt8]? {
        let began = monotonicNanoseconds()
        var kept: [UInt8] = []
        var buffer = [UInt8](repeating: 0, count: 4096)
        while true {
            if waitReadable(pipe.number, timeoutMilliseconds: 1000) {
                let count = Glibc.read(pipe.number, &buffer, buffer.count)
                if count == 0 { return kept }
                kept += buffer.prefix(min(max(count, 0), keptBytes - kept.count))
            }
            let seconds = (monotonicNanoseconds() - began) / 1_000_000_000
            if seconds >= timeoutSeconds || seconds >= slowSeconds && !keepsWaiting() { return nil }
        }
    }

    private static func wait(for process: Int32) -> Int32 {
        var status: Int32 = -1
        while waitpid(process, &status, 0) < 0, errno == EINTR {}
        return status
    }
}
