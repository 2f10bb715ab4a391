// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Log
import Netlink
import Topology
import Wire

/// State and steps of an ``UnderlayDaemon``'s thread.
struct UnderlayRun: Sendable {
    private let plan: UnderlayPlan
    private let daemon: UnderlayProcess
    /// The first pause is shorter than the neighbors' detection time.
    private var supervisor = DaemonSupervisor(pauseMilliseconds: 10...10_000)
    private var isRunning = true
    /// Network card and own address for each peer.
    private var cards: [IPAddress: BirdPeers.LocalEnd] = [:]
    /// Whether the daemon has read the current configuration.
    private var isConfigured = false
    /// Reason for the configuration not being updated.
    private var configurationFailure: String?
    /// Part of the configuration that isn't in use, with the reason.
    private var omittedPart: String?

    /// Interval between checks of the network cards' addresses, nanoseconds.
    private static let glance: UInt64 = 1_000_000_000

    /// Gives the host its addresses, and starts the daemon or reconfigures a running one.
    init(_ plan: UnderlayPlan, _ daemon: UnderlayProcess) throws {
        (self.plan, self.daemon) = (plan, daemon)
        // An earlier daemon may have left routes in the kernel.
        let isRecovering = access(daemon.bird.configuration, F_OK) == 0
        try daemon.addAddresses(plan.loopbacks)
        // Spread flows over equal routes by ports, too, and not by addresses alone.
        if plan.speaker.maxPaths > 1 {
            for family in ["ipv4", "ipv6"] { setSysctl("net/\(family)/fib_multipath_hash_policy", "1") }
        }
        if daemon.runs {
            // On a full disk the daemon keeps its configuration, and later steps try again.
            do { try write(UnderlayProcess.cards(plan.peers, known: cards)) } catch let error as SystemError {
                configurationFailure = "\(error)"
            }
            reconfigure()
            supervisor.started(now: monotonicNanoseconds())
        } else {
            try start(isRecovering: isRecovering)
        }
        // Remove old addresses last, because they were announced until now.
        try daemon.removeAddresses(except: plan.loopbacks)
    }

    var status: DaemonStatus {
        DaemonStatus(
            isRunning: isRunning, failures: supervisor.failures,
            problem: supervisor.startFailure ?? configurationFailure ?? omittedPart,
            announced: plan.loopbacks.map { Prefix($0, length: $0.family.width) },
            peers: plan.peers.filter { cards[$0.address] == nil }
                .map { PeerStatus($0, problem: "no NIC has an address in the peer's subnet") })
    }

    mutating func step() {
        let (wasRunning, now) = (isRunning, monotonicNanoseconds())
        isRunning = daemon.runs
        if isRunning {
            // A start that took too long may have succeeded after all.
            if !wasRunning { supervisor.started(now: now) }
            followCards()
        } else if wasRunning {
            Log.gateway.warning("the host's routing daemon exited: restarting it")
            supervisor.ended(now: now)
        } else if supervisor.mayStart(now: now) {
            do { try start(isRecovering: true) } catch {
                supervisor.failedToStart("\(error)", now: monotonicNanoseconds())
            }
        }
    }

    /// Waits until the next step is due, or the daemon ends.
    func wait(_ waker: Waker) {
        guard isRunning else { return waker.wait(until: supervisor.due) }
        // Poll more often without a process descriptor, which reports the daemon's end at once.
        let process = daemon.process
        let until = monotonicNanoseconds() + (process == nil ? Self.glance / 10 : Self.glance)
        waker.wait(until: until, or: process?.number ?? -1)
    }

    private mutating func start(isRecovering: Bool) throws {
        try write(UnderlayProcess.cards(plan.peers, known: cards))
        try daemon.start(isRecovering: isRecovering)
        supervisor.started(now: monotonicNanoseconds())
        (isRunning, isConfigured) = (true, true)
    }

    /// Writes the configuration. A card that just lost its address stays in it: the address may return, and the daemon notices both.
    private mutating func write(_ found: [IPAddress: BirdPeers.LocalEnd]) throws {
        let known = cards.merging(found) { $1 }
        omittedPart = try daemon.bird.write(plan.snippet) {
            UnderlayConfiguration(plan: plan, files: daemon.files, cards: known, snippet: $0).text
        }
        (cards, isConfigured) = (known, false)
    }

    /// Makes the daemon read the configuration. If it is busy, the next step tries again.
    private mutating func reconfigure() {
        do { omittedPart = try daemon.control.configure() ?? omittedPart } catch { return }
        isConfigured = true
    }

    /// Updates the configuration when network cards changed.
    private mutating func followCards() {
        do {
            let found = try UnderlayProcess.cards(plan.peers, known: cards)
            if found.contains(where: { cards[$0.key] != $0.value }) { try write(found) }
            configurationFailure = nil
            if !isConfigured { reconfigure() }
        } catch { configurationFailure = "\(error)" }
    }
}
