// SPDX-License-Identifier: Apache-2.0
import Linux
import Netlink
import Topology
import Wire

/// State and steps of an ``EVPNGateway``'s thread.
///
/// The front daemon, a bgpd in the host's namespace, has the sessions with EVPN peers. It uses no zebra, so it touches neither interfaces
/// nor routes of the host. Behind it are the leaves (``EVPNLeaf``): namespaces with their own zebra and bgpd. The front daemon reflects
/// routes between peers and leaves. This needs no VRFs. A failure of one part leaves the others running.
struct EVPNRun {
    private let files: String
    private var front: EVPNDaemons
    /// Leaves of routed networks by router port, and at `nil` the leaf of all bridged networks.
    private var leaves: [PortPath?: EVPNLeaf] = [:]
    private var log: DaemonLog?
    private var local: IPv4Address?
    /// Time of the next look at the sessions.
    private var nextGlance: UInt64 = 0
    /// Time of the next step after a failure.
    private var retry: UInt64 = 0
    private(set) var status = DaemonStatus()

    /// Pause after a step that failed, nanoseconds.
    private static let retryPause: UInt64 = 300_000_000
    /// Interval between looks at the sessions, nanoseconds.
    private static let glance: UInt64 = 250_000_000
    /// Age at which a session is expected to have delivered all routes, milliseconds.
    private static let settled = 2000

    init(files: String) {
        self.files = files
        front = EVPNDaemons(
            processes: FRRProcesses(files: files), supervisor: DaemonSupervisor(pauseMilliseconds: 300...10_000))
    }

    /// Terminal of the front daemon.
    static func terminal(_ files: String) -> FRRTerminal {
        FRRTerminal(path: FRRDirectory(files: files).terminal("bgpd"))
    }

    mutating func step(_ plan: EVPNPlan) {
        let now = monotonicNanoseconds()
        if now < retry { return }
        var trouble: String?
        func attempt(_ body: () throws -> Void) {
            do { try body() } catch { trouble = trouble ?? "\(error)" }
        }
        if log == nil { attempt { try begin(plan) } }
        // The local tunnel address changed: restart everything.
        if let local, local != plan.local { clear() }
        local = plan.local
        attempt { try followFront(plan) }
        // Remove old networks first, because new ones may use the same identifiers.
        for path in leaves.keys {
            let networks = path.map { plan.routed[$0].map { [$0.network] } ?? [] } ?? plan.bridged
            leaves[path]?.keep(only: networks)
            if networks.isEmpty { removeLeaf(path) }
        }
        if !plan.bridged.isEmpty {
            attempt { try followLeaf(nil, plan.bridged, EVPNConfiguration.bridged(plan), plan) }
        }
        for (path, wanted) in plan.routed.sorted(by: { $0.key < $1.key }) {
            attempt { try followLeaf(path, [wanted.network], EVPNConfiguration.routed(plan, path, wanted), plan) }
        }
        if now >= nextGlance { attempt { try followSessions(plan, now) } }
        (status.isRunning, status.problem) = (front.processes.isRunning, front.supervisor.startFailure ?? trouble)
        if trouble != nil { retry = now + Self.retryPause }
    }

    // MARK: - The front daemon

    private mutating func begin(_ plan: EVPNPlan) throws {
        log = try DaemonLog(files: files)
        // Remove interfaces of an earlier run. They lead nowhere, and the kernel removes them late.
        let route = try RouteNetlink()
        let networks = plan.bridged + plan.routed.values.map(\.network)
        for name in try route.links().map(\.name)
        where name.hasPrefix(EVPNLeaf.cables) || name == EVPNLeaf.bridge
            || networks.contains(where: { $0.interface == name })
        { try? route.remove(name) }
    }

    private func makeBridge() throws {
        if interfaceExists(EVPNLeaf.bridge) { return }
        let route = try RouteNetlink()
        do {
            try route.addBridge(EVPNLeaf.bridge)
            setSysctl("net/ipv6/conf/\(EVPNLeaf.bridge)/disable_ipv6", "1")
            try route.addAddress(
                InterfaceAddress(IPAddress(EVPNConfiguration.front), length: EVPNConfiguration.inner.length),
                to: EVPNLeaf.bridge)
            try route.setUp(EVPNLeaf.bridge)
            for leaf in leaves.values { try leaf.attach() }
        } catch {
            // Remove the incomplete bridge, or the next step would take it for a complete one.
            try? route.remove(EVPNLeaf.bridge)
            throw error
        }
    }

    private mutating func followFront(_ plan: EVPNPlan) throws {
        try makeBridge()
        // `-Z`: no zebra. `-l`: listen only at these addresses, because other BGP daemons may use the host's other addresses.
        let more = ["bgpd": ["-Z", "-l", "\(EVPNConfiguration.front)", "-l", "\(plan.local)"]]
        let hasEnded = try front.step(EVPNConfiguration.front(plan)) { [log] in
            try $0.start(["bgpd"], in: nil, configuration: $1, log: log?.descriptor.number ?? -1, more: more)
        }
        if hasEnded { status.failures += 1 }
    }

    // MARK: - Leaves

    /// Lowest unused number for the leaf of a routed network.
    private func free() throws -> Int {
        let taken = Set(leaves.values.map(\.number))
        guard let number = (2...253).first(where: { !taken.contains($0) }) else {
            throw GatewayError("a host can have at most 252 routed EVPN networks")
        }
        return number
    }

    private mutating func followLeaf(
        _ path: PortPath?, _ networks: [EVPNPlan.Network], _ configuration: FRRConfiguration, _ plan: EVPNPlan
    ) throws {
        if leaves[path] == nil {
            let number = path == nil ? 1 : try free()
            leaves[path] = try EVPNLeaf(number: number, files: "\(files)-\(number)", routes: path != nil)
        }
        if try leaves[path]?.step(configuration, log: log?.descriptor.number ?? -1) == true { status.failures += 1 }
        try leaves[path]?.make(networks, local: plan.local)
    }

    private mutating func removeLeaf(_ path: PortPath?) {
        leaves[path]?.end()
        leaves[path] = nil
    }

    /// Gives networks a carrier while the front daemon has settled sessions with a peer and with their leaf.
    private mutating func followSessions(_ plan: EVPNPlan, _ now: UInt64) throws {
        nextGlance = now + Self.glance
        var up: [String: Int] = [:]
        if front.processes.isRunning {
            // A daemon that doesn't answer may be busy: keep the last state.
            guard let answer = try? Self.terminal(files).say("show bgp l2vpn evpn summary json") else { return }
            up = FRRAnswers.established(answer).filter { $0.value >= Self.settled }
        }
        let isHeard = plan.peers.contains { up[$0.address.description] != nil }
        var failure: (any Error)?
        for (path, leaf) in leaves {
            let isReady = isHeard && up[EVPNConfiguration.leaf(leaf.number).description] != nil
            do {
                if isReady { try leaf.requireLayer3() }
                try leaves[path]?.set(isReady: isReady)
            } catch { failure = failure ?? error }
        }
        log?.trim()
        if let failure { throw failure }
    }

    func forgetStations(at interfaces: Set<String>) { leaves[nil]?.forgetStations(at: interfaces) }

    // MARK: - The end

    private mutating func clear() {
        front.stop()
        for path in leaves.keys { removeLeaf(path) }
    }

    mutating func end() {
        clear()
        if interfaceExists(EVPNLeaf.bridge) { try? RouteNetlink().remove(EVPNLeaf.bridge) }
    }
}
