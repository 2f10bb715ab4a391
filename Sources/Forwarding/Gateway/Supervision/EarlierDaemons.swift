// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux

/// Daemons that an earlier run of the node left. They may still be closing their sessions (``GracefulShutdownRelay``),
/// with the interface name and the files that the next daemon will use.
enum EarlierDaemons {
    /// Time until they are killed, and further time until they must be gone, hundredths of a second.
    private static let (patience, grace) = (300, 50)

    /// Waits until they have ended. Kills them if that takes too long.
    ///
    /// - Parameter files: absolute path prefixes of their files.
    static func awaitEnd(_ files: [String]) {
        let left = RunningProcess.all.filter { isOne($0, files) }
        for turn in 0..<patience + grace {
            let there = left.filter { isOne($0, files) }
            if there.isEmpty { return }
            if turn == patience { for process in there { kill(process.pid, SIGKILL) } }
            usleep(10_000)
        }
    }

    private static func isOne(_ process: RunningProcess, _ files: [String]) -> Bool {
        guard let name = process.name, name == "bird" || FRRDirectory.program(name) != nil else { return false }
        // A node in a container may use the same paths in another mount namespace.
        return process.command.contains { word in files.contains { word.hasPrefix($0) } } && process.shares("mnt")
    }
}
