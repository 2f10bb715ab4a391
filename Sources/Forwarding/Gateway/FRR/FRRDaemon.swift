// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Topology
import Wire

/// FRRouting for one uplink: zebra for the kernel's routes, bgpd, and other daemons that the configuration needs. When one of them ends,
/// all are ended.
///
/// FRRouting can't store a cost with its kernel routes. So costs are read from bgpd, after each route change and four times a second.
struct FRRDaemon: RoutingDaemon {
    /// Main table: FRRouting treats routes that other programs add there as kernel routes, in both families.
    static let announcedTable: UInt32 = 254

    private var processes: FRRProcesses
    private var configured: FRRConfiguration?
    /// Costs of BGP destinations, including withdrawn ones.
    private var costs: [Prefix: UInt32] = [:]
    /// Version of bgpd's table up to which costs were read, by family. Empty after a start.
    private var versions: [AddressFamily: UInt32] = [:]
    private var nextGlance: UInt64 = 0
    private var bfdPeers: [(peer: BGPPeer, workaround: BFDWorkaround)] = []
    private var lastBFDSecond: UInt64 = 0

    init(files: String, shutdownRelay: GracefulShutdownRelay?) {
        processes = FRRProcesses(files: files, shutdownRelay: shutdownRelay)
    }

    var isRunning: Bool { processes.isRunning }

    mutating func ended() -> Int32? { processes.ended() }

    // MARK: - Configuration

    mutating func configure(_ plan: UplinkPlan) throws -> String? {
        var wanted = FRRConfiguration(plan)
        var trouble = try check(wanted)
        if let words = trouble, wanted.snippet != nil {
            trouble = "the snippet is ignored: \(words)"
            wanted.snippet = nil
            if let words = try check(wanted) { throw GatewayError("the daemon can't be configured: \(words)") }
        } else if let words = trouble {
            throw GatewayError("the daemon can't be configured: \(words)")
        }
        let old = configured
        configured = wanted
        bfdPeers = plan.uplink.peers.filter { $0.frrBFD != nil && FRRInstallation.hasManager }.map { peer in
            bfdPeers.first { $0.peer == peer } ?? (peer, BFDWorkaround())
        }
        guard isRunning, let old else { return trouble }
        guard let changes = wanted.changes(from: old) else {
            // Other lines depend on the changed ones: restart the daemon. The kernel keeps forwarding meanwhile.
            processes.stop(SIGKILL)
            return trouble
        }
        do { try processes.change(changes) } catch let error as GatewayError { return trouble ?? "\(error)" }
        return trouble
    }

    /// Checks a configuration. Returns FRRouting's error message, or `nil` if the configuration is valid.
    private func check(_ configuration: FRRConfiguration) throws -> String? {
        guard let words = try processes.check(configuration.text) else { return nil }
        // Example: "line 34: % Unknown command[4]: garbage". The line is counted from the start of the whole configuration.
        let parts = words.split(separator: ":", maxSplits: 1).map(String.init)
        guard parts.count == 2, parts[0].hasPrefix("line "), let line = Int(parts[0].dropFirst(5)) else { return words }
        let own = configuration.own.count
        return line > own ? "snippet, line \(line - own):\(parts[1])" : words
    }

    // MARK: - Processes

    /// Daemons that a configuration needs, in starting order.
    private static func names(_ configuration: FRRConfiguration) -> [String] {
        let lines = (configuration.snippet ?? "").split(separator: "\n").map {
            $0.split(separator: " ").map(String.init)
        }
        func says(_ words: String...) -> Bool { lines.contains { $0.starts(with: words) } }
        var names = ["zebra"]
        if configuration.isWatching || says("bfd") || lines.contains(where: { $0.contains("bfd") }) {
            names.append("bfdd")
        }
        if says("ip", "route") || says("ipv6", "route") { names.append("staticd") }
        for (word, name) in [
            ("ospf", "ospfd"), ("ospf6", "ospf6d"), ("isis", "isisd"), ("rip", "ripd"), ("ripng", "ripngd"),
            ("babel", "babeld"), ("eigrp", "eigrpd"),
        ] where says("router", word) { names.append(name) }
        if configuration.speaks || says("router", "bgp") { names.append("bgpd") }
        return names
    }

    mutating func start(in namespace: NetworkNamespace, isRecovering: Bool, log: Int32) throws -> String? {
        guard let configured else { throw GatewayError("the daemon is not configured") }
        versions = [:]
        let own = configured.own.fileText
        try processes.start(Self.names(configured), in: namespace, configuration: own, log: log)
        guard let snippet = configured.snippet else { return nil }
        do {
            try processes.change([snippet])
            return nil
        } catch let error as GatewayError {
            // The snippet's syntax is valid, but the daemon refuses it: continue without it.
            self.configured?.snippet = nil
            try processes.start(Self.names(configured), in: namespace, configuration: own, log: log)
            return "the snippet is ignored: \(error)"
        }
    }

    mutating func stop() { processes.stop(SIGTERM) }

    func removeFiles() { processes.removeFiles() }

    // MARK: - Costs and sessions

    /// Interval between checks for changed costs, nanoseconds. A changed cost alone doesn't change the kernel's route.
    private static let glance: UInt64 = 250_000_000

    mutating func followCosts(isUrgent: Bool, now: UInt64) -> Set<Prefix>? {
        // Without bgpd no cost changes.
        guard processes.runs("bgpd"), isUrgent || now >= nextGlance else { return [] }
        nextGlance = now + Self.glance
        let terminal = FRRTerminal(path: processes.directory.terminal("bgpd"))
        DroppedErrors.attempt("a session without BFD may stay idle") {
            try unblockSessions(terminal, second: now / 1_000_000_000)
        }
        var changed: Set<Prefix> = []
        do {
            for family in [AddressFamily.ipv4, .ipv6] {
                let answer = try terminal.say(
                    "show bgp \(family.keyword) unicast version \(versions[family, default: 0] + 1) json")
                let table = FRRAnswers.costs(answer)
                for (prefix, cost) in table.costs where costs.updateValue(cost, forKey: prefix) != cost {
                    changed.insert(prefix)
                }
                if let version = table.version { versions[family] = version }
            }
        } catch { return nil }
        return changed
    }

    private mutating func unblockSessions(_ terminal: FRRTerminal, second: UInt64) throws {
        guard !bfdPeers.isEmpty, exchange(&lastBFDSecond, with: second) != second else { return }
        for (index, status) in FRRAnswers.peers(try terminal.say("show bgp neighbors json"), bfdPeers.map(\.peer))
            .enumerated()
        {
            let peer = bfdPeers[index].peer
            switch bfdPeers[index].workaround.step(state: status.state, bfd: status.liveness, now: second) {
            case .suspend:
                try terminal.configureBGP("no neighbor \(peer.address) bfd")
                _ = try terminal.say("clear bgp \(peer.address)")
            case .resume: try terminal.configureBGP("neighbor \(peer.address) \(peer.frrBFD ?? "")")
            case nil: break
            }
        }
    }

    func cost(of prefix: Prefix) -> UInt32? { costs[prefix] }

    static func peers(of plan: UplinkPlan, files: String) throws -> [PeerStatus] {
        let terminal = FRRTerminal(path: FRRDirectory(files: files).terminal("bgpd"))
        if plan.uplink.peers.isEmpty { return [] }
        var list = FRRAnswers.peers(try terminal.say("show bgp neighbors json"), plan.uplink.peers)
        for (place, peer) in plan.uplink.peers.enumerated() where list[place].state == "established" {
            let counts = try peer.families.compactMap {
                FRRAnswers.received(
                    try terminal.say("show bgp \($0.keyword) unicast neighbors \(peer.address) prefix-counts json"))
            }
            list[place].received = max(counts.reduce(0, +), list[place].accepted)
        }
        return list
    }
}
