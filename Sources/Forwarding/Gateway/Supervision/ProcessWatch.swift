// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc
import Linux

/// Process that outlives this one, and ends the daemons then. The kernel's parent-death signal isn't enough: a daemon that changes its user
/// loses it.
struct ProcessWatch {
    private let pid: Int32
    /// Pipe that the kernel closes when this process ends.
    private let leash: Descriptor

    /// A small shell that waits for the pipe. It ignores signals, because they may be meant for the whole process group.
    /// If the relay fails, it kills the daemons.
    private static let script = """
        trap '' TERM HUP INT
        read -r _
        processes=$1
        shift
        "$@" $processes || kill -KILL $processes
        """

    /// - Parameter shutdownRelay: graceful end of the daemons; `nil`: they are killed.
    init(_ processes: [Int32], shutdownRelay: GracefulShutdownRelay?) throws {
        var ends: [Int32] = [-1, -1]
        try SystemError.check(cl_pipe(&ends), "create a pipe")
        let end = Descriptor(ends[0])
        leash = Descriptor(ends[1])
        let list = processes.map { "\($0)" }.joined(separator: " ")
        pid = try Spawn(
            program: "/bin/sh",
            arguments: ["sh", "-c", Self.script, "selvage-watch", list] + (shutdownRelay?.command ?? ["false"]),
            input: end.number, niceness: routingNiceness
        )
        .start()
    }

    /// Ends the watch. Call it before the daemons end, because others may get their process IDs afterwards.
    func end() { killChild(pid) }
}

/// Kills a child process, and waits for its end.
func killChild(_ pid: Int32) {
    kill(pid, SIGKILL)
    var status: Int32 = 0
    _ = cl_wait(pid, 0, &status)
}
