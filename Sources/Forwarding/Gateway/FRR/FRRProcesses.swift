// SPDX-License-Identifier: Apache-2.0
import CLinux
import Glibc
import Linux

/// Running FRRouting daemons that share a directory. When one ends, all are ended.
struct FRRProcesses {
    let directory: FRRDirectory
    private let files: String
    private var running: [(name: String, pid: Int32)] = []
    private let shutdownRelay: GracefulShutdownRelay?
    /// Ends the daemons if this process is killed.
    private var watch: ProcessWatch?

    /// - Parameters:
    ///   - files: path prefix of the daemons' files.
    ///   - shutdownRelay: graceful end if this process is killed; `nil`: the daemons are killed at once.
    init(files: String, shutdownRelay: GracefulShutdownRelay? = nil) {
        self.files = files
        directory = FRRDirectory(files: files)
        var shutdownRelay = shutdownRelay
        shutdownRelay?.terminal = directory.terminal("bgpd")
        self.shutdownRelay = shutdownRelay
    }

    var isRunning: Bool { !running.isEmpty }

    func runs(_ name: String) -> Bool { running.contains { $0.name == name } }

    /// Starts daemons in this order, and configures them. They end with this process.
    ///
    /// - Parameters:
    ///   - namespace: namespace for the daemons; `nil`: the current one.
    ///   - more: additional arguments, by daemon.
    mutating func start(
        _ names: [String], in namespace: NetworkNamespace?, configuration: String, log: Int32,
        more: [String: [String]] = [:]
    ) throws {
        try directory.make()
        do {
            for name in (FRRInstallation.hasManager && names.contains("zebra") ? ["mgmtd"] : []) + names {
                guard let program = FRRDirectory.program(name) else { throw GatewayError(FRRDirectory.missing) }
                let pid = try Spawn(
                    program: program, arguments: directory.arguments(name) + (more[name] ?? []),
                    namespaces: namespace.map { [$0.descriptor.number] } ?? [], output: log, error: log,
                    niceness: routingNiceness
                )
                .start()
                running.append((name, pid))
                // Watch from the first daemon on, because this process may be killed at any time.
                let next = try ProcessWatch(running.map(\.pid), shutdownRelay: shutdownRelay)
                unwatch()
                watch = next
                if name == "mgmtd" { try wait(for: directory.terminal(name)) }
                if name == "zebra" { try wait(for: directory.zebraSocket) }
            }
            for (name, _) in running { try wait(for: directory.terminal(name)) }
            try apply(configuration)
        } catch {
            stop(SIGKILL)
            throw error
        }
    }

    private mutating func unwatch() {
        watch?.end()
        watch = nil
    }

    /// Waits until a daemon has made its socket.
    private mutating func wait(for socket: String) throws {
        for _ in 0..<500 {
            if access(socket, F_OK) == 0 { return }
            if let (name, status) = reap() { throw GatewayError("\(name) exited at startup with status \(status)") }
            usleep(10_000)
        }
        throw GatewayError("the daemon did not create its socket \(socket)")
    }

    /// Checks whether a daemon ended by itself. Then ends the others, and returns its exit status once.
    mutating func ended() -> Int32? {
        guard let (_, status) = reap() else { return nil }
        // Kill the others before zebra notices the end, and removes the daemon's routes from the kernel.
        stop(SIGKILL)
        return status
    }

    /// Name and exit status of a daemon that has ended.
    private mutating func reap() -> (name: String, status: Int32)? {
        for (name, pid) in running {
            var status: Int32 = 0
            guard cl_wait(pid, 1, &status) != 0 else { continue }
            running.removeAll { $0.name == name }
            // FRRouting writes crash reports there.
            FRRDirectory.removeDirectory("/var/tmp/frr/\(name).\(pid)")
            return (name, status)
        }
        return nil
    }

    /// Time for a graceful end, hundredths of a second.
    private static let patience = 100

    /// Ends the daemons. `SIGTERM` notifies peers. After `SIGKILL`, peers keep the routes for a successor.
    mutating func stop(_ signal: Int32) {
        // Ignore a daemon that doesn't answer: the signal ends it anyway.
        if signal == SIGTERM, runs("bgpd") {
            try? FRRTerminal(path: directory.terminal("bgpd"), patienceSeconds: 1).endSessions()
        }
        unwatch()
        for (_, pid) in running { Glibc.kill(pid, signal) }
        var turn = 0
        while !running.isEmpty {
            while reap() != nil {}
            if turn == Self.patience { for (_, pid) in running { Glibc.kill(pid, SIGKILL) } }
            if !running.isEmpty { usleep(10_000) }
            turn += 1
        }
    }

    // MARK: - Configuration

    /// Checks a configuration. Returns FRRouting's error message, or `nil` if the configuration is valid.
    func check(_ text: String) throws -> String? {
        let (status, words) = try shell(["-C"], text)
        if status == 0 { return nil }
        return Self.messages(in: words).first.map(String.init) ?? "FRRouting rejected it without giving a reason"
    }

    /// Applies configuration lines to the running daemons.
    private func apply(_ text: String) throws {
        let (status, words) = try shell(["--vty_socket", directory.path], text)
        if status == 0 { return }
        let lines = Self.messages(in: words)
        // Prefer the daemon's own message to vtysh's message about the line.
        let reason = lines.first { !$0.hasPrefix("line ") } ?? lines.last ?? "no reason given"
        throw GatewayError("the daemon rejected its configuration: \(reason)")
    }

    /// Changes the configuration of the running daemons. Kills them if that fails, because they may have applied only a part.
    mutating func change(_ lines: [String]) throws {
        if lines.isEmpty { return }
        do { try apply(lines.fileText) } catch {
            stop(SIGKILL)
            throw error
        }
    }

    /// Without the progress lines that vtysh prints from version 9 on.
    private static func messages(in output: String) -> [Substring] {
        output.split(separator: "\n").filter { line in
            !["[", "Waiting for", "Graceful restart conf"].contains { line.hasPrefix($0) }
        }
    }

    private func shell(_ options: [String], _ text: String) throws -> (status: Int32, words: String) {
        guard let shell = FRRDirectory.shell else { throw GatewayError(FRRDirectory.missing) }
        try Files.write(text, to: files + ".new")
        return try ShortProgram.run(shell, ["vtysh"] + options + ["-f", files + ".new"], output: files + ".check")
    }

    func removeFiles() {
        directory.remove()
        for file in [".new", ".check"] { unlink(files + file) }
    }
}
