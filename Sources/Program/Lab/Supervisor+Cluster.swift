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

/// The lab's cluster: creates and joins nodes as on real hosts, kills them and starts them again.
extension Supervisor {
    /// Timeout of each step, nanoseconds.
    private static let patience: UInt64 = 60_000_000_000

    // MARK: - Adding hosts

    /// Runs a node on each host of a manifest. The first host founds the cluster; the others join with tokens.
    func growCluster(_ manifest: Manifest) throws {
        let hosts = manifest.lab?.hosts ?? []
        let missing = hosts.filter { !NodeDirectory(directory.nodeData($0)).isInUse }
        var newcomers = missing
        if missing.count == hosts.count, let first = hosts.first {
            let address = try underlayAddress(first)
            _ = try Founding.found(
                Founding.Node(
                    name: first, peerAddress: "\(address):\(LabNodes.peerPort)",
                    apiAddress: "\(address):\(LabNodes.apiPort)", tunnelAddress: address), cluster: directory.name,
                in: NodeDirectory(directory.nodeData(first)),
                encrypts: manifest.topology.zones["default"]?.encrypts == true)
            newcomers.removeFirst()
            try world.withLock { try startNode(first, &$0) }
            try waitUntilReady([first])
        }
        if !newcomers.isEmpty {
            guard let sponsor = firstReady(of: hosts.filter { !newcomers.contains($0) }) else {
                throw LabError("new hosts can't join: no other node is ready", "start one: selvage lab start HOST")
            }
            try join(newcomers, sponsor)
        }
        try world.withLock { world in
            for host in hosts where (world.nodes[host] ?? 0) == 0 { try startNode(host, &world) }
        }
        try waitUntilReady(hosts)
        // Users may kill a node right away, and the cluster should survive that: wait until all nodes have their roles.
        let deadline = monotonicNanoseconds() + Supervisor.patience
        while let first = hosts.first, let cluster = nodes.cluster(first), monotonicNanoseconds() < deadline,
            cluster.isChanging || cluster.nodes.contains(where: { $0.role != $0.wanted })
        {
            usleep(20_000)
        }
        // Wait until hosts exchange flow state, so that all know what one of them learns from the first packets.
        while hosts.contains(where: { !nodes.hasFlowStateOfAll($0) }), monotonicNanoseconds() < deadline {
            usleep(20_000)
        }
    }

    private func underlayAddress(_ host: String) throws -> String {
        let address = world.withLock { $0.manifest?.topology.hosts[host]?.tunnelAddresses["default"] }
        guard let address else {
            throw LabError("\(host): has no address", "this is a bug in Selvage: please report it")
        }
        return address.description
    }

    /// Joins hosts as real ones do: by the command with a token, in the host's namespace.
    private func join(_ hosts: [String], _ sponsor: String) throws {
        var running: [(host: String, pid: Int32)] = []
        for host in hosts {
            let token = try nodes.token(sponsor)
            let address = try underlayAddress(host)
            let pid = try world.withLock { world in
                try spawn(
                    host,
                    [
                        "selvage", "cluster", "join", token, "--name", host, "--address", address, "--peer-port",
                        "\(LabNodes.peerPort)", "--api-port", "\(LabNodes.apiPort)", "--data", directory.nodeData(host),
                    ] + underlayOptions(host, world), &world)
            }
            running.append((host, pid))
        }
        for (host, _) in running {
            let deadline = monotonicNanoseconds() + Supervisor.patience
            while !NodeDirectory(directory.nodeData(host)).isInUse {
                if monotonicNanoseconds() > deadline { throw didNot(host, "join") }
                usleep(5000)
            }
        }
    }

    private func didNot(_ host: String, _ what: String) -> LabError {
        let log = (try? String(contentsOfFile: directory.nodeLog(host), encoding: .utf8)) ?? ""
        return LabError(
            "the node on \(host) did not \(what)",
            log.isEmpty ? "its log is empty" : log.split(separator: "\n").suffix(10).joined(separator: "\n    "))
    }

    private func spawn(_ host: String, _ arguments: [String], _ world: inout World) throws -> Int32 {
        guard let namespace = world.hosts[host] ?? world.clones[host] else {
            throw LabError("\(host): no such host", "")
        }
        let log = Glibc.open(directory.nodeLog(host), O_CREAT | O_WRONLY | O_APPEND | O_CLOEXEC, 0o600)
        if log < 0 { throw SystemError(errno, "open \(directory.nodeLog(host))") }
        defer { close(log) }
        let start: @Sendable () throws -> Int32 = { [self, network = namespace.descriptor.number] in
            var spawn = Spawn(
                program: "/proc/self/exe", arguments: arguments, namespaces: [network], output: log, error: log)
            spawn.variables = [LabClock.variable: directory.clock(host)]
            return try spawn.start()
        }
        return try world.disks[host]?.start(start) ?? start()
    }

    func startNode(_ host: String, _ world: inout World) throws {
        let engine = world.manifest?.lab?.userspaceHosts.contains(host) == true ? ["--datapath", "userspace"] : []
        world.nodes[host] = try spawn(
            host,
            [
                "selvage", "node", "--data", directory.nodeData(host), "--socket", directory.nodeSocket(host),
            ] + engine + underlayOptions(host, world), &world)
    }

    private func waitUntilReady(_ hosts: [String]) throws {
        for host in hosts {
            let deadline = monotonicNanoseconds() + Supervisor.patience
            while let reason = nodes.whyNotReady(host) {
                if !isRunning(host) { throw didNot(host, "start") }
                if monotonicNanoseconds() > deadline { throw didNot(host, "become ready: \(reason)") }
                usleep(10_000)
            }
        }
    }

    private func isRunning(_ host: String) -> Bool {
        let pid = world.withLock { $0.nodes[host] ?? 0 }
        return pid > 0 && Glibc.kill(pid, 0) == 0 && LabDirectory.startTime(pid) != nil
    }

    /// A host whose node runs and knows a leader.
    func readyHost() throws -> String {
        let hosts = world.withLock { $0.manifest?.lab?.hosts ?? [] }
        guard let host = firstReady(of: hosts) else {
            throw LabError(
                "no node of the lab has a leader",
                "start stopped nodes with selvage lab start HOST, and remove partitions with selvage lab heal")
        }
        return host
    }

    /// The first of these hosts whose node runs and knows a leader. Waits up to 3 s for an election, because the leader may
    /// just have been removed or cut off.
    private func firstReady(of hosts: [String]) -> String? {
        let deadline = monotonicNanoseconds() + 3_000_000_000
        while true {
            let running = hosts.filter(isRunning)
            if let host = running.first(where: { nodes.whyNotReady($0) == nil }) { return host }
            if running.isEmpty || monotonicNanoseconds() > deadline { return nil }
            usleep(20_000)
        }
    }

    /// Applies a manifest to the cluster.
    func putInForce(_ manifest: Manifest) throws {
        try manifest.lab?.hosts.joined(separator: "\n").write(
            toFile: directory.hostsFile, atomically: true, encoding: .utf8)
        let text = try String(contentsOfFile: directory.manifest, encoding: .utf8)
        try nodes.apply(text, file: manifest.file, asking: try readyHost())
    }

    /// Removes a host from the cluster. The manifest no longer has it.
    func leave(_ host: String) throws {
        try nodes.remove(host, asking: try readyHost())
        try? FileManager.default.removeItem(atPath: directory.nodeData(host))
    }

    // MARK: - Failures

    func requireHost(_ host: String) throws {
        let hosts = world.withLock { $0.manifest?.lab?.hosts ?? [] }
        guard hosts.contains(host) else {
            throw LabError("\(host): no such host", "choose from \(hosts.joined(separator: ", "))")
        }
    }

    /// Starts a host's node, or the daemons of a router outside, if they aren't running.
    func start(_ host: String) throws {
        let isOutside = try world.withLock { world in
            guard world.otherNamespaces[host] != nil, let manifest = world.manifest else { return false }
            if world.outsideProcesses[host] == nil { try startOutside(host, &world, manifest) }
            return true
        }
        if isOutside { return }
        try requireHost(host)
        var hasStarted = false
        // Without a quorum a node never gets ready, but it answers.
        let deadline = monotonicNanoseconds() + Supervisor.patience
        while nodes.status(host) == nil {
            if hasStarted && !isRunning(host) || monotonicNanoseconds() > deadline { throw didNot(host, "start") }
            // A node that was told to stop may take a moment to end.
            try world.withLock { world in
                guard !hasStarted, (world.nodes[host] ?? 0) == 0 else { return }
                try startNode(host, &world)
                hasStarted = true
            }
            usleep(10_000)
        }
    }

    /// Kills a host's node, or the daemons of a router outside.
    func kill(_ host: String) throws {
        if world.withLock({ killOutside(host, &$0) }) { return }
        try requireHost(host)
        guard nodeProcess(host) != nil else {
            throw LabError("the node on \(host) is not running", "start it with selvage lab start \(host)")
        }
        killNode(host)
    }

    /// The process ID of a host's node; `nil` if it doesn't run.
    func nodeProcess(_ host: String) -> Int32? { world.withLock { $0.nodes[host] }.flatMap { $0 > 0 ? $0 : nil } }

    /// Kills a node if it runs, and waits for its end.
    func killNode(_ host: String) {
        guard let pid = nodeProcess(host) else { return }
        Glibc.kill(pid, SIGKILL)
        while nodeProcess(host) == pid { usleep(2000) }
    }
}
