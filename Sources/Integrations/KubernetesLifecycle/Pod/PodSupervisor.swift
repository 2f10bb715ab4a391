// SPDX-License-Identifier: Apache-2.0
import CLinux
import Founding
import Glibc
import KubernetesController
import Linux
import Log

/// Process 1 of the chart's pod. It outlives its node, so that the node's stand-in forwards until the next pod's node has
/// started, and it resumes if that pod fails. It restarts a crashed node itself, because kubelet would wait up to five minutes.
package struct PodSupervisor {
    private enum Event: Equatable {
        case exited(status: Int32)
        case successor, terminated, heartbeat, timeout
    }

    private static let heartbeatSeconds: Int32 = 60
    private static let stopSeconds: Int32 = 20
    private static let crashesWithoutPause: Int32 = 5
    private static let longestPauseSeconds: Int32 = 5

    private let apiServer: String
    /// A pipe with a byte for each signal.
    private let signals: Descriptor

    package init(apiServer: String) throws {
        self.apiServer = apiServer
        var ends: [Int32] = [-1, -1]
        try SystemError.check(cl_pipe(&ends), "create a pipe")
        signals = Descriptor(ends[0])
        try Signals.startCatching()
        _ = try NamedThread("sel-signals") { [pipe = ends[1]] in
            var none = sigset_t()
            pthread_sigmask(SIG_SETMASK, &none, nil)
            while true { write(pipe, [UInt8(Signals.next())], 1) }
        }
    }

    /// Tells the supervisor that its node isn't stuck. That needs neither a leader nor the API server.
    static func sendHeartbeat() { kill(getppid(), SIGHUP) }

    /// - Returns: the container's exit status.
    package func run(nodeArguments: [String], cleansUp: Bool) throws -> Int32 {
        ChartPod.setReady(false)
        _ = try ChartPod(apiServer: apiServer)
        try ChartPod.directory.refuseForeignFiles()
        try Self.refusePackagedNode()
        // For commands in `kubectl exec`.
        symlink(ChartPod.socket, "/run/selvage.sock")
        var lease = try HostLease.takeIfFree()
        // A running node has watched its membership, and a handover must be quick.
        var isEnrolled = lease == nil
        if lease == nil {
            lease = try HostLease.take(
                adoptsHelpers: !cleansUp, needsESPPort: cleansUp || nodeArguments.contains("--datapath=userspace"))
            setenv(ChartPod.takeOverVariable, "1", 1)
        }
        var tunnels: HostLease.Helper?
        while true {
            switch try lease.map({ try cleansUp ? cleanUp($0) : serve($0, nodeArguments, &isEnrolled) })
                ?? next(seconds: 1)
            {
            case .exited(let status): return status
            case .terminated: return 0
            case .successor:
                tunnels = lease.take()?.handOver()
                Log.kubernetes.info("handed this host over to another pod: standing by")
                // After a reboot the older pod may start last. The rolling update must still proceed.
                ChartPod.setReady(true)
            case .timeout, .heartbeat:
                lease = try HostLease.takeIfFree()
                guard lease != nil else { continue }
                Log.kubernetes.warning("the replacement pod has exited: resuming")
                DroppedErrors.attempt("encrypted tunnels are set up anew") { try tunnels.take()?.start() }
            }
        }
    }

    /// Stops this pod's node for `selvage cluster recover`. The supervisor starts it again afterwards.
    ///
    /// - Returns: the command's exit status.
    package static func recover(arguments: [String]) throws -> Int32 {
        let lease = try HostLease.take(adoptsHelpers: false, needsESPPort: true)
        defer { withExtendedLifetime(lease) {} }
        try ChartPod.directory.noteReplacement(of: ChartPod.directory.identity().cluster)
        var status: Int32 = 1
        cl_wait(try start(["cluster", "recover"] + arguments), 0, &status)
        return status
    }

    /// Two nodes would remove each other's interfaces and rules, and so would a cleanup.
    private static func refusePackagedNode() throws {
        // An operator may have linked this path to the pods' socket.
        guard let socket = try? realPath("/host/run/selvage.sock"), !socket.hasSuffix(ChartPod.socket),
            (try? UnixSocket.connect(to: socket)) != nil
        else { return }
        throw NodeError(
            "this host already runs a Selvage node, at /run/selvage.sock",
            "remove that node, or serve Kubernetes as a tenant of its cluster")
    }

    private func serve(_ lease: HostLease, _ nodeArguments: [String], _ isEnrolled: inout Bool) throws -> Event {
        let directory = ChartPod.directory
        var (hasServed, crashes) = (false, Int32(0))
        while true {
            if directory.unfinished != nil {
                // The container must keep running, or nobody could enter it.
                Log.kubernetes.error("a recovery was interrupted: run selvage kubernetes recover in this pod again")
                ChartPod.setReady(false)
                return next(lease: lease)
            }
            let isMember = isEnrolled && directory.hasMember
            if !isMember { ChartPod.setReady(false) }
            let node = ["node", "--socket", ChartPod.socket, "--kubernetes-api-server", apiServer] + nodeArguments
            let started = ContinuousClock.now
            let event = try supervise(
                isMember ? node : ["kubernetes", "enroll", apiServer], lease, hasHeartbeat: isMember)
            guard case .exited(let status) = event else { return event }
            hasServed = hasServed || isMember && ChartPod.isReady
            if status == 0 {
                isEnrolled = true
                continue
            }
            // The pod of a failed update must exit, so that the previous pod resumes.
            guard isMember, hasServed else { return event }
            crashes = started.duration(to: .now) > .seconds(60) ? 1 : crashes + 1
            let pause = min(crashes - Self.crashesWithoutPause, Self.longestPauseSeconds)
            Log.kubernetes.error("the node has exited with status \(status): restarting it")
            guard pause > 0 else { continue }
            ChartPod.setReady(false)
            if case let event = next(lease: lease, seconds: pause), event != .timeout { return event }
        }
    }

    private func cleanUp(_ lease: HostLease) throws -> Event {
        try ChartPod.directory.setPodPhase(.leaving)
        for command in [["dismantle", "--socket", ChartPod.socket], ["kubernetes", "cleanup", apiServer]] {
            let event = try supervise(command, lease, hasHeartbeat: false)
            if event != .exited(status: 0) { return event }
        }
        ChartPod.setReady(true)
        return next(lease: lease)
    }

    private static func start(_ arguments: [String]) throws -> Int32 {
        try Spawn(program: realPath("/proc/self/exe"), arguments: ["selvage"] + arguments).start()
    }

    /// Runs a command until it exits or has to stop.
    private func supervise(_ arguments: [String], _ lease: HostLease, hasHeartbeat: Bool) throws -> Event {
        let child = try Self.start(arguments)
        var event = Event.heartbeat
        while event == .heartbeat {
            event = next(child: child, lease: lease, seconds: hasHeartbeat ? Self.heartbeatSeconds : nil)
        }
        if case .exited = event { return event }
        if event == .timeout {
            Log.kubernetes.error("the node has been stuck for \(Self.heartbeatSeconds) s: killing it")
        }
        kill(child, event == .timeout ? SIGKILL : SIGTERM)
        while true {
            switch next(child: child, seconds: Self.stopSeconds) {
            case .exited: return event == .timeout ? .exited(status: 1) : event
            case .timeout: kill(child, SIGKILL)
            case .terminated: event = .terminated
            case .heartbeat, .successor: break
            }
        }
    }

    /// Also reaps orphans, as process 1 must.
    private func next(child: Int32? = nil, lease: HostLease? = nil, seconds: Int32? = nil) -> Event {
        let deadline = seconds.map { ContinuousClock.now + .seconds($0) }
        while true {
            var status: Int32 = 0
            while case let ended = cl_wait(-1, 1, &status), ended > 0 {
                if ended == child { return .exited(status: status) }
            }
            if let deadline, deadline <= .now { return .timeout }
            let ready = waitReadable(
                any: [signals.number, lease?.listener.number ?? -1],
                timeoutMilliseconds: seconds.map { $0 * 1000 } ?? -1)
            if ready[1] { return .successor }
            var signal: UInt8 = 0
            guard ready[0], read(signals.number, &signal, 1) == 1 else { continue }
            if signal == SIGTERM || signal == SIGINT { return .terminated }
            if signal == SIGHUP, child != nil { return .heartbeat }
        }
    }
}
