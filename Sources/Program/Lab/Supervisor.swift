// SPDX-License-Identifier: Apache-2.0
import Answers
import CLinux
import FoundationEssentials
import Founding
import Glibc
import Linux
import Manifest
import Netlink
import Synchronization
import Topology
import Wire

/// Process 1 of a lab, which has user, mount, network, process, IPC and name namespaces of its own. It creates hosts, machines
/// and the underlay between them, runs a node for each host, and answers requests. When it ends for any reason, the kernel ends
/// every process of the lab, and the namespaces disappear with them.
package final class Supervisor: Sendable {
    let directory: LabDirectory

    struct World {
        var file = ""
        var manifest: Manifest?
        var hosts: [String: NetworkNamespace] = [:]
        var machines: [PortPath: (namespace: NetworkNamespace, plan: LabPlan.Machine)] = [:]
        /// Process IDs of the nodes by host; 0: the node has ended.
        var nodes: [String: Int32] = [:]
        /// Namespaces that are neither hosts nor machines, by name: routers, the server behind them, stations of `lans`.
        var otherNamespaces: [String: NetworkNamespace] = [:]
        /// Process IDs of the daemons there.
        var outsideProcesses: [String: [Int32]] = [:]
        /// Groups of hosts that a partition of all zones separates from each other; empty: no such partition.
        var groups: [[String]] = []
        var cuts: Set<Cut> = []
        /// By host; empty unless hosts have disks of their own.
        var disks: [String: LabDisk] = [:]
        /// Computers that run a copy of a host's disk, by their name in ``nodes``.
        var clones: [String: NetworkNamespace] = [:]
    }
    let world = Mutex(World())
    let nodes: LabNodes
    private let hasDisks: Bool

    private init(_ directory: LabDirectory, hasDisks: Bool) {
        self.hasDisks = hasDisks
        self.directory = directory
        nodes = LabNodes(directory: directory)
    }

    /// Runs a lab until a signal ends it. The caller must be process 1 of new namespaces.
    ///
    /// - Parameters:
    ///   - directory: path of the lab's files.
    ///   - file: path of the manifest as the user typed it.
    ///   - hasDisks: whether each host gets a ``LabDisk``.
    ///   - ready: descriptor that receives one line: `ready`, or the error.
    package static func run(directory: String, file: String, hasDisks: Bool, ready: Int32) -> Int32 {
        let supervisor = Supervisor(LabDirectory(path: directory), hasDisks: hasDisks)
        func say(_ line: String) -> Bool {
            let bytes = Array((line + "\n").utf8)
            return write(ready, bytes, bytes.count) == bytes.count
        }
        do {
            try Signals.startCatching()
            try SystemError.check(cl_mount_private(), "make the mounts of the lab private")
            // Swift's thread pool looks its threads up in /proc, and crashes in that of another PID namespace.
            if cl_mount_proc() < 0 {
                _ = say(SupervisorStartup.procMasked.rawValue)
                return 1
            }
            keepNiceness()
            try supervisor.build(file)
            let server = try ControlServer<LabRequest, LabResponse>(path: supervisor.directory.socket) { request in
                supervisor.answer(request)
            }
            // The command that started the lab is gone, so end the lab, too.
            guard say(SupervisorStartup.ready.rawValue) else { return 1 }
            close(ready)
            supervisor.waitForEnd()
            server.stop()
            return 0
        } catch {
            _ = say("\(error)")
            return 1
        }
    }

    /// Makes `nice selvage lab up` count. The lab is a session of its own, and most kernels share processors among sessions first,
    /// whatever the nice values of their processes are (sched(7), "The autogroup feature").
    private static func keepNiceness() {
        let niceness = getpriority(Int32(PRIO_PROCESS.rawValue), 0)
        if niceness > 0 { try? "\(niceness)".write(toFile: "/proc/self/autogroup", atomically: false, encoding: .utf8) }
    }

    private func waitForEnd() {
        while true {
            guard Signals.next() == SIGCHLD else { return }
            var status: Int32 = 0
            while true {
                let pid = cl_wait(-1, 1, &status)
                if pid <= 0 { break }
                world.withLock { world in
                    for (host, node) in world.nodes where node == pid {
                        world.nodes[host] = 0
                        log("the node on \(host) exited with status \(status); its log is \(directory.nodeLog(host))")
                    }
                }
            }
        }
    }

    private func log(_ line: String) { try? writeAll((line + "\n").utf8, to: STDERR_FILENO, name: "the log") }

    // MARK: - Building

    private func build(_ file: String) throws {
        let route = try RouteNetlink()
        try route.setUp("lo")
        let manifest = try ManifestReader.read(path: directory.manifest)
        try world.withLock { world in
            world.file = file
            try letRootRunFRR()
            try conform(&world, to: manifest)
            try addOutside(&world, manifest)
            try addLANs(&world, manifest)
        }
        try growCluster(manifest)
        try putInForce(manifest)
    }

    /// Creates hosts and machines that only the manifest has, and removes those that it lacks.
    private func conform(_ world: inout World, to manifest: Manifest) throws {
        let plan = manifest.lab ?? LabPlan()
        for (path, machine) in world.machines where plan.machines[path] != machine.plan {
            try removeMachine(path, machine.plan.host, machine.plan.interfaces, &world)
        }
        for host in world.hosts.keys where !plan.hosts.contains(host) { try removeHost(host, &world) }
        world.manifest = manifest
        try addFabric(&world, plan)
        for host in plan.hosts {
            if let namespace = world.hosts[host] {
                try addCables(host, world, namespace)
            } else {
                try addHost(host, &world)
            }
        }
        try runFabric(&world, manifest)
        for (path, machine) in plan.machines.sorted(by: { $0.key < $1.key }) where world.machines[path] == nil {
            try addMachine(path, machine, manifest.topology, &world)
        }
    }

    private func addHost(_ host: String, _ world: inout World) throws {
        let namespace = try NetworkNamespace.create(at: directory.hostNamespace(host))
        world.hosts[host] = namespace
        try addCables(host, world, namespace)
        try mountDevices(host, namespace)
        try LabClock.set(offset: 0, in: directory.clock(host))
        if hasDisks { world.disks[host] = try LabDisk(at: directory.nodeData(host)) }
    }

    /// Disables duplicate address detection, because a lab's addresses are unique, and router solicitations.
    static func quietIPv6(on interface: String) {
        for (name, value) in [("accept_dad", "0"), ("router_solicitations", "0")] {
            setSysctl("net/ipv6/conf/\(interface)/\(name)", value)
        }
    }

    /// Disables IPv6 on an interface that only carries frames, so that the kernel sends none of its own.
    static func disableIPv6(on interface: String) {
        setSysctl("net/ipv6/conf/\(interface)/disable_ipv6", "1")
    }

    private func removeHost(_ host: String, _ world: inout World) throws {
        // The node restarts its host's routing daemon. So wait for the node's end before killing the daemon.
        let isRouted = world.manifest?.lab?.fabric.isEmpty == false
        if let node = world.nodes.removeValue(forKey: host), node > 0 {
            Glibc.kill(node, isRouted ? SIGKILL : SIGTERM)
            for _ in 0..<200 {
                if !isRouted || RunningProcess(node).name == nil { break }
                usleep(5000)
            }
        }
        try filter(by: world.cuts.filter { $0.from != host && $0.to != host }, &world)
        world.hosts[host] = nil
        world.disks.removeValue(forKey: host)?.unmount()
        removeCables(host)
        removeFabricCables(host, world)
        unmountDevices(host)
        remove(directory.hostNamespace(host))
    }

    func remove(_ mounted: String) {
        umount2(mounted, Int32(MNT_DETACH))
        unlink(mounted)
    }

    // MARK: - Answers

    private func attempt(_ body: () throws -> Void) -> LabResponse {
        do {
            try body()
            return .done
        } catch { return .failure("\(error)") }
    }

    private func answer(_ request: LabRequest) -> LabResponse {
        switch request {
        case .status: return .status(status())
        case .check: return .check(check())
        case .apply(let text, let file): return apply(text, file)
        case .start(let host): return attempt { try start(host) }
        case .kill(let host): return attempt { try kill(host) }
        case .partition(let groups, let zone): return attempt { try partition(groups, zone: zone) }
        case .heal: return attempt { try heal() }
        case .cut(let cuts): return attempt { try begin(cuts) }
        case .endCuts(let cuts): return attempt { try end(cuts) }
        case .clock(let hosts, let offset): return attempt { try setClock(of: hosts, offset: offset) }
        case .disk(let host, let what): return attempt { try change(diskOf: host, what) }
        }
    }

    private func apply(_ text: String, _ file: String) -> LabResponse {
        do {
            let manifest = try ManifestReader.read(text, file: file)
            guard manifest.lab != nil else {
                throw LabError("\(file): has no lab section", "add lab: with hosts and workloads")
            }
            let fabric = world.withLock { $0.manifest?.lab?.fabric }
            guard manifest.lab?.fabric == fabric else {
                throw LabError(
                    "\(file): the fabric routers differ from those in the running lab",
                    "restart the lab: selvage lab down, then selvage lab up \(file)")
            }
            // Validate first: a manifest that the cluster refuses must not change machines.
            try nodes.apply(text, file: file, asking: try readyHost(), dryRun: true)
            try text.write(toFile: directory.manifest, atomically: true, encoding: .utf8)
            let gone = world.withLock { world in world.hosts.keys.filter { manifest.lab?.hosts.contains($0) == false } }
            try world.withLock { world in
                world.file = file
                try conform(&world, to: manifest)
            }
            try growCluster(manifest)
            for host in gone { try leave(host) }
            try putInForce(manifest)
            return .done
        } catch {
            return .failure("\(error)")
        }
    }

    private func status() -> LabStatus {
        let (file, manifest, running, groups) = world.withLock { ($0.file, $0.manifest, $0.nodes, $0.groups) }
        let plan = manifest?.lab ?? LabPlan()
        let cuts = world.withLock { $0.cuts }.map(\.description).sorted()
        return LabStatus(
            name: directory.name, manifest: file,
            hosts: plan.hosts.map { host in
                let isRunning = (running[host] ?? 0) > 0
                let status = isRunning ? nodes.status(host) : nil
                let own = (isRunning ? nodes.cluster(host) : nil)?.nodes.first { $0.name == host }
                let silence =
                    isRunning
                    ? "the node isn't responding: this computer may be overloaded"
                    : "the node is not running: selvage lab start \(host)"
                return .init(
                    name: host,
                    address: manifest?.topology.hosts[host]?.tunnelAddresses["default"]?.description ?? "",
                    datapath: status?.datapath, revision: status?.revision,
                    role: own.map { $0.isLeader ? "leader" : $0.role }, group: groups.first { $0.contains(host) },
                    processID: running[host] ?? 0,
                    problems: status.map { status in
                        (status.staleSeconds.map { ["no leader for \(Int($0)) s: its topology may be stale"] } ?? [])
                            + status.problems
                            + status.ports.compactMap { port in port.problem.map { "\(port.port): \($0)" } }
                    } ?? [silence])
            },
            machines: plan.machines.sorted { $0.key < $1.key }.map { path, machine in
                var addresses = machine.addresses.map(\.description)
                for (vlan, list) in machine.vlans.sorted(by: { $0.key < $1.key }) {
                    for address in list { addresses.append("vlan \(vlan) \(address)") }
                }
                return LabStatus.Machine(
                    port: path.description, host: machine.host, addresses: addresses, mac: machine.mac.description)
            }, expectations: plan.expectations.count, cuts: cuts.isEmpty ? nil : cuts)
    }

    // MARK: - Checks

    private func check() -> [CheckResult] {
        let (manifest, machines) = world.withLock { world in
            var machines = world.machines.mapValues(\.namespace)
            machines[LabPlan.outside] = world.otherNamespaces[Supervisor.outsideServerName]
            for name in (world.manifest?.lab?.stations ?? [:]).keys {
                machines[LabPlan.station(name)] = world.otherNamespaces[name]
            }
            return (world.manifest, machines)
        }
        guard let plan = manifest?.lab else { return [] }
        // Two checks can't share a listener. So checks run in waves of up to 16 with distinct targets.
        var results = [CheckResult?](repeating: nil, count: plan.expectations.count)
        var left = Array(plan.expectations.enumerated())
        while !left.isEmpty {
            var busy: Set<String> = []
            var wave: [(offset: Int, element: Expectation)] = []
            left.removeAll { item in
                guard busy.insert("\(item.element.to) \(item.element.probe)").inserted, wave.count < 16 else {
                    return false
                }
                wave.append(item)
                return true
            }
            let replies = wave.map { item in
                let reply = BlockingPromise<CheckResult>()
                let run: @Sendable () -> Void = { [self] in reply.put(check(item.element, plan, machines)) }
                if (try? NamedThread("sel-check", run)) == nil { run() }
                return (item.offset, reply)
            }
            for (offset, reply) in replies { results[offset] = reply.take() }
        }
        return results.compactMap(\.self)
    }

    private func check(
        _ expectation: Expectation, _ plan: LabPlan, _ machines: [PortPath: NetworkNamespace]
    ) -> CheckResult {
        var result = CheckResult(
            from: LabPlan.name(of: expectation.from), to: expectation.to.description,
            probe: expectation.probe.description + (expectation.family == .ipv6 ? " ipv6" : ""),
            expected: expectation.reaches, reached: false, milliseconds: nil, note: "")
        guard let source = machines[expectation.from] else {
            result.note = "there is no workload \(expectation.from)"
            return result
        }
        let address: IPAddress?
        var target: NetworkNamespace?
        var hosts = [plan.machines[expectation.from]?.host].compactMap(\.self)
        switch expectation.to {
        case .address(let literal): address = literal
        case .machine(let path):
            target = machines[path]
            let machine = plan.machines[path]
            let all = (machine?.addresses ?? []) + (machine?.vlans.sorted { $0.key < $1.key }.flatMap(\.value) ?? [])
            address = all.map(\.address).first { expectation.family == nil || $0.family == expectation.family }
            if let host = machine?.host, hosts.last != host { hosts.append(host) }
        }
        if let answerer = expectation.answerer {
            target = machines[answerer]
            if let host = plan.machines[answerer]?.host, hosts.last != host { hosts.append(host) }
        }
        guard let address else {
            result.note = "the workload has no such address"
            return result
        }
        result.packet = expectation.probe.packet(to: address)
        var prober = Prober(source: source, target: target, address: address, probe: expectation.probe)
        prober.listening = expectation.listening
        prober.seenAs = expectation.seenAs
        do {
            let milliseconds = try prober.run(patienceMilliseconds: expectation.reaches ? 4000 : 900)
            result.reached = milliseconds != nil
            result.milliseconds = milliseconds
            if milliseconds != nil { result.note = hosts.joined(separator: " -> ") }
        } catch let error as Prober.UnexpectedSource {
            result.note = "seen as \(error.seen)"
        } catch {
            result.note = "\(error)"
        }
        return result
    }
}
