// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux

extension SystemProgram {
    /// Runs a command and discards its output. False if it fails or isn't installed.
    static func succeeds(_ command: [String], showsErrors: Bool = false) -> Bool {
        guard let program = path(command[0]) else { return false }
        let null = open("/dev/null", O_RDWR | O_CLOEXEC)
        defer { close(null) }
        let spawn = Spawn(
            program: program, arguments: command, input: null, output: null, error: showsErrors ? STDERR_FILENO : null)
        return (try? spawn.run()) == 0
    }
}
