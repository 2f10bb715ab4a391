// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux

/// A process that keeps the BIRD for VIPs running through a restart of the node, but no longer: new connections need the node.
///
/// Nodes hold a shared lock on a file. Once nobody has held it for five seconds, the keeper kills BIRD.
package struct BirdKeeper {
    package static let subcommand = "hold-bgp"
    /// Without the program's name, so that `pkill selvage` spares it.
    private static let processName = "sel-bgp"
    private static let graceNanoseconds: UInt64 = 5_000_000_000

    private let pid: Int32
    /// The path prefix of BIRD's files.
    private let files: String

    /// The keeper of an earlier run.
    init?(running files: String) {
        guard let process = RunningProcess.all.first(where: { Self.isKeeper($0, files) }) else { return nil }
        (pid, self.files) = (process.pid, files)
    }

    init(starting files: String, log: Int32) throws {
        if BirdProcess.program == nil { throw GatewayError(BirdProcess.missing) }
        self.files = files
        pid = try Spawn(
            program: "/proc/self/exe", arguments: [Self.processName, Self.subcommand, files], output: log, error: log,
            ownSession: true
        ).start()
    }

    private static func isKeeper(_ process: RunningProcess, _ files: String) -> Bool {
        process.command == [processName, subcommand, files] && process.shares("net")
    }

    var isRunning: Bool {
        let result = waitpid(pid, nil, WNOHANG)
        return result == 0 || result < 0 && Self.isKeeper(RunningProcess(pid), files)
    }

    /// Ends BIRD, which withdraws its routes.
    func stop() {
        unlink(files + ".lock")
        for _ in 0..<300 {
            if !isRunning { break }
            usleep(10_000)
        }
    }

    /// Keeps BIRD running for as long as the result exists.
    static func hold(_ files: String, creating: Bool) -> Descriptor? {
        let number = open(files + ".lock", O_RDONLY | O_CLOEXEC | (creating ? O_CREAT : 0), 0o600)
        guard number >= 0 else { return nil }
        flock(number, LOCK_SH)
        return Descriptor(number)
    }

    /// The keeper's main function.
    package static func run(files: String) throws {
        write(open("/proc/self/comm", O_WRONLY | O_CLOEXEC), processName, processName.utf8.count)
        let paths = BirdFiles(files)
        // Peers keep the routes of an earlier daemon only if this one says that forwarding went on.
        let bird = try BirdProcess.start(
            paths.configuration, socket: paths.socket, in: nil, isRecovering: true, log: STDERR_FILENO,
            shutdownRelay: nil)
        var lastHeld = monotonicNanoseconds()
        while bird.end() == nil {
            let lock = open(files + ".lock", O_RDONLY)
            guard lock >= 0 else { return bird.stop() }
            if flock(lock, LOCK_EX | LOCK_NB) != 0 { lastHeld = monotonicNanoseconds() }
            close(lock)
            // Without a notification, peers with graceful restart wait longer still.
            if monotonicNanoseconds() > lastHeld + graceNanoseconds { return bird.kill() }
            usleep(200_000)
        }
    }
}
