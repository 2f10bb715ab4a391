// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Netlink
import Synchronization
import Topology
import Wire

/// Routing daemon of one uplink on this host. A thread configures it, starts it, and restarts it after failures. It ends with this object
/// and with the process, because a host without a node must not attract traffic.
package final class UplinkDaemon: Sendable {
    /// Receives destinations whose route changed.
    package typealias Report = @Sendable ([(prefix: Prefix, route: UplinkRoute)]) -> Void

    /// Returns the routes by this uplink that all hosts currently use.
    package typealias Known = @Sendable () -> [Prefix: UplinkRoute]

    /// Current state, for operators.
    package struct Status: Sendable {
        package var peers: [PeerStatus]
        package var isRunning: Bool
        /// Number of unexpected ends.
        package var failures: Int
        /// Number of learned destinations.
        package var routes: Int
        /// Prefixes that the daemon is to announce.
        package var announced: [Prefix]
        package var problem: String?
    }

    private struct State {
        var plan: UplinkPlan
        var announced: Set<Prefix> = []
        var hasCarrier = true
        var mtu: UInt32?
        var isEnding = false
        // Results of the thread.
        var isRunning = false
        var failures = 0
        var routes = 0
        var problem: String?
        var since = SteadyTimes()
        var orders: UplinkRun.Orders { .init(plan: plan, announced: announced, hasCarrier: hasCarrier, mtu: mtu) }
    }
    private let state: Mutex<State>
    private let waker: Waker
    private let ended = Reply<Bool>()
    private let files: String
    private let relaysShutdown: Bool
    private let known: Known
    private let report: Report
    private let say: @Sendable (String) -> Void
    package let path: PortPath

    /// Starts the daemon.
    ///
    /// - Parameters:
    ///   - directory: directory for its files.
    ///   - relaysShutdown: whether neighbors are notified if this process is killed (``GracefulShutdownRelay``).
    ///   - known: routes of an earlier daemon. They are reported as stale, and later withdrawn unless learned again.
    ///   - report: called on the daemon's thread.
    ///   - say: receives messages for operators.
    package init(
        _ plan: UplinkPlan, directory: String, relaysShutdown: Bool = false, known: @escaping Known = { [:] },
        report: @escaping Report, say: @escaping @Sendable (String) -> Void
    ) throws {
        path = plan.path
        state = Mutex(State(plan: plan))
        waker = try Waker()
        if mkdir(directory, 0o700) < 0, errno != EEXIST { throw SystemError(errno, "make \(directory)") }
        files = "\(try realPath(directory))/\(plan.path.daemonInterface)"
        self.relaysShutdown = relaysShutdown
        self.known = known
        self.report = report
        self.say = say
        _ = try NamedThread("sel-uplink") { [self] in
            run()
            ended.put(true)
        }
    }

    /// Replaces the plan. MAC, addresses, interface and kind of daemon must stay the same.
    package func set(_ plan: UplinkPlan) {
        state.withLock { $0.plan = plan }
        waker.wake()
    }

    /// Sets the prefixes to announce.
    package func announce(_ prefixes: Set<Prefix>) {
        let isNew = state.withLock { state in
            defer { state.announced = prefixes }
            return state.announced != prefixes
        }
        if isNew { waker.wake() }
    }

    /// Copies carrier and MTU of the uplink's interface to the daemon's interface. `mtu` is `nil` if the uplink's interface is missing.
    package func setLink(hasCarrier: Bool, mtu: UInt32?) {
        let isNew = state.withLock { state in
            let before = (state.hasCarrier, state.mtu)
            (state.hasCarrier, state.mtu) = (hasCarrier, mtu ?? state.mtu)
            return before != (state.hasCarrier, state.mtu)
        }
        if isNew { waker.wake() }
    }

    /// Ends the daemon and waits for that.
    package func close() {
        state.withLock { $0.isEnding = true }
        waker.wake()
        _ = ended.take()
    }

    /// Queries the daemon.
    package func status() -> Status {
        let now = state.withLock { $0 }
        var status = Status(
            peers: now.plan.uplink.peers.map { PeerStatus($0) }, isRunning: now.isRunning, failures: now.failures,
            routes: now.routes, announced: now.announced.sorted(), problem: now.problem)
        guard now.isRunning else { return status }
        do { status.peers = try now.plan.peers(files: files) } catch {
            status.problem = status.problem ?? "the daemon does not answer: \(error)"
        }
        var peers = status.peers
        state.withLock { $0.since.steady(&peers) }
        status.peers = peers
        return status
    }

    // MARK: - The thread

    private func run() {
        guard let first = state.withLock({ $0.isEnding ? nil : $0.plan }) else { return }
        var run = UplinkRun(first, files: files, relaysShutdown: relaysShutdown, known: known, report: report, say: say)
        defer { run.removeFiles() }
        while let wanted = state.withLock({ $0.isEnding ? nil : $0.plan }) {
            do {
                try run.begin(wanted)
                while let orders = state.withLock({ $0.isEnding ? nil : $0.orders }) {
                    try run.step(orders)
                    tell(run)
                    run.wait(waker)
                }
            } catch {
                run.problem = "\(error)"
                run.reportAllIfDue()
            }
            run.end()
            tell(run)
            if state.withLock({ $0.isEnding }) { return }
            waker.wait(until: monotonicNanoseconds() + UplinkRun.pauses.upperBound / 4)
        }
    }

    private func tell(_ run: UplinkRun) {
        let isNew = state.withLock { state in
            defer {
                (state.isRunning, state.failures) = (run.isRunning, run.failures)
                (state.routes, state.problem) = (run.routes.count, run.problem)
            }
            return state.problem != run.problem
        }
        if isNew, let problem = run.problem { say("uplink \(path): \(problem)") }
    }
}
