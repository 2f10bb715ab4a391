// SPDX-License-Identifier: Apache-2.0
import CLinux
import FoundationEssentials
import Founding
import Glibc
import Linux
import Manifest
import Topology
import Wire

/// A lab as the command line uses it: from outside its namespaces.
package struct Lab: Sendable {
    package let directory: LabDirectory

    package init(name: String) throws { directory = try LabDirectory(name: name) }

    /// Names of this user's running labs.
    package static func runningNames() throws -> [String] {
        try LabDirectory.all().filter { try LabDirectory(name: $0).supervisor != nil }
    }

    /// The running lab of this name; without a name, the only one that runs.
    package static func running(_ name: String?) throws -> Lab {
        let running = try runningNames()
        if let name {
            guard running.contains(name) else {
                throw LabError(
                    "no lab \(name) is running",
                    running.isEmpty ? "start one: selvage lab up FILE" : "running: \(running.joined(separator: ", "))")
            }
            return try Lab(name: name)
        }
        guard let only = running.first else { throw LabError("no lab is running", "start one: selvage lab up FILE") }
        guard running.count == 1 else {
            throw LabError("several labs are running: \(running.joined(separator: ", "))", "select one with --lab NAME")
        }
        return try Lab(name: only)
    }

    /// Starts a lab and returns when it is ready.
    ///
    /// - Parameter hasDisks: whether each host gets a disk of its own.
    package static func up(file: String?, name: String, hasDisks: Bool) throws -> Lab {
        let text = try file.map { try ManifestFile.text(at: $0) } ?? example
        let file = file ?? "example.yaml"
        let manifest = try ManifestReader.read(text, file: file)
        guard manifest.lab != nil else {
            throw LabError(
                "\(file): has no lab section", "add lab: with hosts and workloads; see cluster-examples/hello.yaml")
        }
        let lab = try Lab(name: name)
        if lab.directory.supervisor != nil {
            throw LabError(
                "lab \(name) is running already",
                "stop it with selvage lab down --lab \(name), or update it with selvage lab apply \(file)")
        }
        lab.directory.remove()
        try lab.directory.create()
        try text.write(
            toFile: lab.directory.manifest, atomically: true, encoding: .utf8)
        do {
            var startup = try lab.begin(file, hasDisks: hasDisks, mapsUser: true)
            if startup == .procMasked, getuid() == 0 {
                startup = try lab.begin(file, hasDisks: hasDisks, mapsUser: false)
            }
            if startup == .procMasked { throw coveredProc }
        } catch {
            lab.down()
            throw error
        }
        lab.holdPackets()
        return lab
    }

    /// The kernel refuses a new /proc in a user namespace if it would uncover something.
    static let coveredProc = LabError(
        "the lab can't mount /proc, because parts of it are masked, as in most containers",
        "run it as root or on the host, or start the container with --security-opt unmask=ALL (podman) or systempaths=unconfined (Docker)"
    )

    private func begin(_ file: String, hasDisks: Bool, mapsUser: Bool) throws -> SupervisorStartup {
        var ends: [Int32] = [0, 0]
        if pipe(&ends) < 0 { throw SystemError(errno, "create a pipe") }
        _ = fcntl(ends[0], F_SETFD, FD_CLOEXEC)
        let log = Glibc.open(directory.log, O_CREAT | O_WRONLY | O_APPEND | O_CLOEXEC, 0o600)
        let null = Glibc.open("/dev/null", O_RDWR | O_CLOEXEC)
        defer {
            close(log)
            close(null)
        }
        let spawn = Spawn(
            program: "/proc/self/exe",
            arguments: [
                "selvage", "lab", "supervise", "--directory", directory.path, "--file", file, "--ready", "\(ends[1])",
            ] + (hasDisks ? ["--disks"] : []),
            input: null, output: log, error: log, ownSession: true, kept: ends[1])
        var stage: Int32 = 0
        var pid = spawn.startInNewNamespaces(mapUser: mapsUser, stage: &stage)
        // Root can do without a user namespace, if the system allows none.
        if pid < 0, stage <= 2, getuid() == 0 { pid = spawn.startInNewNamespaces(mapUser: false, stage: &stage) }
        close(ends[1])
        defer { close(ends[0]) }
        if pid < 0 { throw mapsUser ? Lab.refusal(pid, stage) : Lab.coveredProc }
        try "\(pid) \(LabDirectory.startTime(pid) ?? "")".write(
            toFile: directory.processFile, atomically: true, encoding: .utf8)
        var text = ""
        var buffer = [UInt8](repeating: 0, count: 4096)
        while true {
            let count = read(ends[0], &buffer, buffer.count)
            if count < 0, errno == EINTR { continue }
            if count <= 0 { break }
            text += String(decoding: buffer[..<count], as: UTF8.self)
            if SupervisorStartup(line: text) == .ready { return .ready }
        }
        if let startup = SupervisorStartup(line: text) { return startup }
        throw LabError(
            text.isEmpty ? "the lab did not start" : text.trimmed,
            (try? String(contentsOfFile: directory.log, encoding: .utf8)).flatMap {
                $0.isEmpty ? nil : String($0.suffix(1000))
            } ?? "nothing was left behind")
    }

    /// The reason why the system refused the namespaces, and the command that allows them.
    private static func refusal(_ code: Int32, _ stage: Int32) -> LabError {
        let error = SystemError(
            code, stage == 1 || stage == 2 ? "create a user namespace" : "create the lab's namespaces")
        guard stage <= 3 else { return LabError("\(error)", "this is a bug in Selvage: please report it") }
        for (name, wanted) in [
            ("kernel.unprivileged_userns_clone", "1"), ("kernel.apparmor_restrict_unprivileged_userns", "0"),
        ] {
            let path = "/proc/sys/" + name.replacing(".", with: "/")
            if let value = try? String(contentsOfFile: path, encoding: .utf8).trimmed,
                value != wanted
            {
                return LabError(
                    "\(error): this system restricts unprivileged user namespaces (\(name) is \(value))",
                    "run the lab's commands with sudo; or allow this for all programs: sudo sysctl -w \(name)=\(wanted)"
                )
            }
        }
        if let value = try? String(contentsOfFile: "/proc/sys/user/max_user_namespaces", encoding: .utf8),
            Int(value.filter(\.isNumber)) == 0
        {
            return LabError(
                "\(error): user namespaces are disabled (user.max_user_namespaces is 0)",
                "run the lab's commands with sudo; or allow this for all programs: sudo sysctl -w user.max_user_namespaces=10000"
            )
        }
        return LabError("\(error)", "a container may forbid it: allow it there, or run the lab as root on the host")
    }

    package var isRunning: Bool { directory.supervisor != nil }

    /// Stops the lab in any state and deletes its files. Kills it after 3 s.
    package func down() {
        if let pid = directory.supervisor {
            kill(pid, SIGTERM)
            let deadline = monotonicNanoseconds() + 3_000_000_000
            while directory.supervisor != nil {
                if monotonicNanoseconds() > deadline { kill(pid, SIGKILL) }
                usleep(5000)
            }
        }
        directory.remove()
    }

    package func ask(_ request: LabRequest, timeoutSeconds: Int = 120) throws -> LabResponse {
        let response: LabResponse = try ControlClient.ask(request, at: directory.socket, timeoutSeconds: timeoutSeconds)
        if case .failure(let reason) = response { throw LabError(reason, "nothing else was changed") }
        // The manifest may have added hosts.
        if case .apply = request { holdPackets() }
        return response
    }

    /// Names of the hosts. Reading them from a large manifest would slow down every command.
    package func hosts() throws -> [String] {
        try (try? String(contentsOfFile: directory.hostsFile, encoding: .utf8))?.split(separator: "\n").map(String.init)
            ?? manifest().lab?.hosts ?? []
    }

    /// The manifest in force.
    package func manifest() throws -> Manifest { try ManifestReader.read(path: directory.manifest) }

    /// Runs a program in a machine or on a host, with this terminal; returns its exit status.
    package func execute(in place: String, _ command: [String]) throws -> Int32 {
        guard let pid = directory.supervisor else {
            throw LabError("lab \(directory.name) is not running", "start it with selvage lab up FILE")
        }
        let plan = try manifest().lab ?? LabPlan()
        let path: String
        if let port = PortPath(place), plan.machines[port] != nil {
            path = directory.machineNamespace(port)
        } else if plan.hosts.contains(place) || plan.places.contains(place) {
            path = directory.hostNamespace(place)
        } else {
            let known = plan.machines.keys.sorted().map(\.description) + plan.hosts + plan.places
            throw LabError("\(place): no such workload or host", "choose from \(known.joined(separator: ", "))")
        }
        let world = "/proc/\(pid)"
        var descriptors: [Descriptor] = []
        for file in ["\(world)/ns/user", "\(world)/ns/pid", "\(world)/ns/mnt"] {
            // A lab that root started may have no user namespace of its own.
            if file.hasSuffix("user"), targetOfLink(file) == targetOfLink("/proc/self/ns/user") { continue }
            descriptors.append(Descriptor(try SystemError.check(cl_open_path(file), "enter the lab")))
        }
        descriptors.append(Descriptor(try SystemError.check(cl_open_path("\(world)/root\(path)"), "enter \(place)")))
        let program = Lab.find(command.first ?? "sh")
        signal(SIGINT, SIG_IGN)
        signal(SIGQUIT, SIG_IGN)
        var spawn = Spawn(
            program: program, arguments: command, namespaces: descriptors.map(\.number), entersProcessNamespace: true)
        spawn.directory = FileManager.default.currentDirectoryPath
        if plan.hosts.contains(place) { spawn.variables = [LabClock.variable: directory.clock(place)] }
        let child = try spawn.start()
        var status: Int32 = 0
        cl_wait(child, 0, &status)
        return status
    }

    /// The default command of `exec`: bash if there is one, because dash doesn't find its terminal's process group inside a
    /// lab.
    package static var shell: String { access("/bin/bash", X_OK) == 0 ? "bash" : "sh" }

    private static func find(_ program: String) -> String {
        if program.contains("/") { return program }
        let path = (ProcessInfo.processInfo.environment["PATH"] ?? "") + ":/usr/sbin:/sbin:/usr/bin:/bin"
        for directory in path.split(separator: ":") {
            let candidate = "\(directory)/\(program)"
            if access(candidate, X_OK) == 0 { return candidate }
        }
        return program
    }
}
