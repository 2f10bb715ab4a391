// SPDX-License-Identifier: Apache-2.0
import ArgumentParser
import Command
import Founding
import Glibc
import Gossip
import Linux
import Log
import Manifest
import Node
import Store
import Synchronization
import Wire

/// `selvage node`: runs the node of this host.
struct NodeCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "node", abstract: "Run this host's node in the foreground.",
        discussion: """
            Run selvage cluster init or selvage cluster join first to create the node's data directory. The node \
            starts forwarding from its stored state, and catches up as soon as it reaches the cluster.

                selvage node --datapath userspace --log-level debug
            """)

    @Option(help: "The node's data directory.")
    var data = NodeDirectory.standard
    @Option(help: "Path of the Unix socket on which the node serves the local API.")
    var socket = ClientOptions.standardSocket
    @Option(help: "The datapath that forwards packets: auto, kernel or userspace.")
    var datapath: NodeConfiguration.DatapathChoice = .auto
    @Option(help: "The number of packet processing threads in the userspace datapath.")
    var threads = 1
    @Flag(
        inversion: .prefixedNo,
        help: "Use segmentation offload (GSO) for VXLAN tunnels in the userspace datapath.")
    var largeSegments = true
    @Option(
        help:
            "Configuration file for a routed underlay. Default: underlay.yaml in the data directory, if it exists."
    )
    var underlay: String?
    @Flag(
        inversion: .prefixedNo,
        help: "Update the cluster automatically when this host's address changes, such as after a new DHCP lease.")
    var followAddress = true
    @Option(
        help: ArgumentHelp(
            """
            The interval between BFD probes on each tunnel. A tunnel is down after three intervals without a probe. \
            Default: the environment variable \(bfdIntervalVariable), or 80.
            """, valueName: "milliseconds"))
    var bfdInterval: Int?
    @Option(help: "The minimum level to log. Use selvage log-level to change it at run time.")
    var logLevel = LogLevel.info
    @Option(help: "Format of the log on standard output.")
    var logFormat = LogFormat.text
    @Option(help: "The number of daily snapshots that a voter keeps in its data directory; 0 disables them.")
    var keepSnapshots = 7
    @Option(help: "A TCP port at which the node serves /metrics over plain HTTP, without authentication.")
    var metricsPort: UInt16?
    @Option(help: .hidden) var kubernetesApiServer: String?
    @Option(help: .hidden) var snapshotSeconds: UInt16?
    @Option(help: .hidden) var certificateSeconds = Founding.certificateLifetime
    @Option(help: .hidden) var tunnelKeyMilliseconds: UInt32?

    mutating func validate() throws {
        if !(1...64).contains(threads) { throw ValidationError("--threads: use 1 to 64") }
        if metricsPort == 0 { throw ValidationError("--metrics-port: use 1 to 65535") }
        if !(0...365).contains(keepSnapshots) { throw ValidationError("--keep-snapshots: use 0 to 365") }
        let intervals = BFDOptions.intervalRangeMilliseconds
        let setting = bfdInterval == nil ? bfdIntervalVariable : "--bfd-interval"
        if bfdInterval == nil, let text = getenv(bfdIntervalVariable), text.pointee != 0 {
            bfdInterval = Int(String(cString: text)) ?? 0
        }
        if let bfdInterval, !intervals.contains(bfdInterval) {
            throw ValidationError("\(setting): use \(intervals.lowerBound) to \(intervals.upperBound) milliseconds")
        }
    }

    func run() async throws {
        // Whoever can write to the node's socket is an operator, so nothing may be created world-writable.
        umask(umask(0o022) | 0o002)
        let service = ServiceManager()
        Log.output.level = logLevel
        service.startLogging(format: logFormat)
        service.startReportingCrashes(format: logFormat, countedIn: NodeDirectory(data).crashesFile)
        try await reporting {
            do { try await serve(service) } catch  where service.isPresent || logFormat == .json {
                let line = Explanation(of: error).line
                Log.node.error("\(line)")
                service.notify("STATUS=" + line)
                // Another directory may be on a disk that is mounted later.
                throw service.isPresent && data == NodeDirectory.standard && !NodeDirectory(data).isInUse
                    ? ExitCode(ServiceManager.notConfigured) : .failure
            }
        }
    }

    private func serve(_ service: ServiceManager) async throws {
        var configuration = NodeConfiguration(directory: NodeDirectory(data), socket: socket)
        configuration.datapath = datapath
        configuration.followsAddress = followAddress
        configuration.kubernetesAPIServer = kubernetesApiServer
        configuration.metricsPort = metricsPort
        configuration.threads = threads
        if let bfdInterval { configuration.probing.interval = UInt64(bfdInterval) * 1_000_000 }
        configuration.joinsSegments = largeSegments
        configuration.certificateLifetime = certificateSeconds
        configuration.keptSnapshots = keepSnapshots
        if let snapshotSeconds { configuration.snapshotPeriod = .seconds(max(1, snapshotSeconds)) }
        if let tunnelKeyMilliseconds {
            configuration.tunnelKeyLifetime = UInt64(max(20, tunnelKeyMilliseconds)) * 1_000_000
        }
        configuration.underlay = try configuration.directory.underlayFile(underlay).map {
            try ManifestReader.readUnderlay(path: $0)
        }
        configuration.outdatedStart = getenv(outdatedStartVariable).flatMap {
            OutdatedStart(refusal: String(cString: $0))
        }
        unsetenv(outdatedStartVariable)
        limitHeaps()
        try Files.limitSyncs()
        try Signals.startCatching()
        let signals = try SerialThread("sel-signals")
        raiseOpenFiles()
        let node = try Node(configuration)
        let (ends, end) = AsyncStream.makeStream(of: StopReason.self)
        node.onRestart { end.yield(.restart($0)) }
        try await node.start()
        Log.node.info("node \(node.name) is ready", metadata: ["version": "\(Founding.version)"])
        service.notify("READY=1\nSTATUS=node \(node.name) is forwarding")
        let signal = EndSignal(on: signals) { end.yield(.signal) }
        let ending = await ends.first { _ in true } ?? .signal
        if case .signal = ending { service.notify("STOPPING=1") }
        DroppedErrors.attempt("the shutdown has no deadline", exitAfterStopDeadline)
        Log.node.info("stopping")
        await node.stop()
        if case .restart(let outdated) = ending, !signal.hasCome { try startAgain(after: outdated) }
    }
}

/// For nodes whose options can't be chosen, such as those of a lab.
private let bfdIntervalVariable = "SELVAGE_PROBE_MILLISECONDS"

private enum StopReason {
    case signal
    case restart(OutdatedStart?)
}

extension LogFormat: ExpressibleByArgument {}
extension NodeConfiguration.DatapathChoice: ExpressibleByArgument {}

/// Raises the limit of open files: connections and checks of pool members need more than the default.
private func raiseOpenFiles() {
    var limit = rlimit()
    guard getrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit) == 0 else { return }
    limit.rlim_cur = min(limit.rlim_max, 65_536)
    setrlimit(__rlimit_resource_t(RLIMIT_NOFILE.rawValue), &limit)
}

/// Ends the process if its shutdown hangs, for example on a disk. The next start recovers as it does after a crash.
private func exitAfterStopDeadline() throws {
    let seconds: UInt32 = 30
    _ = try NamedThread("sel-deadline") {
        sleep(seconds)
        // On another thread, because the log may be what hangs.
        _ = try? NamedThread("sel-deadline") {
            Log.node.error("the node didn't stop within \(seconds) s, and exits anyway: check the disk with dmesg -T")
        }
        sleep(1)
        _exit(1)
    }
}

/// Waits for SIGTERM or SIGINT, on a thread of its own because that blocks.
private final class EndSignal: Sendable {
    private let isReceived = Atomic(false)

    var hasCome: Bool { isReceived.load(ordering: .acquiring) }

    init(on thread: SerialThread, then body: @escaping @Sendable () -> Void) {
        thread.add { [self] in
            while ![SIGTERM, SIGINT].contains(Signals.next()) {}
            isReceived.store(true, ordering: .releasing)
            body()
        }
    }
}

/// Passes a refusal to the next start. A file wouldn't do, because the disk may be full.
private let outdatedStartVariable = "SELVAGE_OUTDATED_START"

/// Runs the program again in this process, so that no service manager is needed.
private func startAgain(after outdated: OutdatedStart?) throws {
    if let outdated { setenv(outdatedStartVariable, outdated.refusal, 1) }
    var arguments = CommandLine.arguments.map { strdup($0) } + [nil]
    // The new program inherits the signal mask of this thread, and Swift's pool blocks signals.
    var none = sigset_t()
    sigemptyset(&none)
    pthread_sigmask(SIG_SETMASK, &none, nil)
    // The real path keeps the name of the process. It is gone if the program was replaced meanwhile.
    execv((try? realPath("/proc/self/exe")) ?? "/proc/self/exe", &arguments)
    throw SystemError(errno, "restart the node")
}
