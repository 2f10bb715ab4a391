// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Glibc
import Linux
import NIOCore
import Synchronization
import TLS
import Topology
import Wire

/// Checks the members of a router's pools from this host, until it is closed.
///
/// Checks take the path of clients' connections: from a network namespace behind a port of the router, through the virtual network. The
/// leader gives that port to one host, and to another if that one fails.
package final class RouterMonitor: Sendable {
    /// A member of a pool.
    package struct Target: Sendable, Hashable {
        package var pool: DevicePath
        /// Address and port alone; weight and state don't matter.
        package var member: PoolMember

        init(_ pool: DevicePath, _ member: PoolMember) {
            self.pool = pool
            self.member = PoolMember(member.address, port: member.port)
        }
    }

    /// Returns the health of a member that other hosts found before this one.
    package typealias Known = @Sendable (Target) -> MemberHealth?
    /// Receives the health of a member after each check. `isNews` tells whether the member went up or down.
    package typealias Report = @Sendable (Target, MemberHealth, _ isNews: Bool) -> Void
    /// Whether a member's silence during the last `nanoseconds` has a cause that says nothing about its health.
    package typealias Excuse = @Sendable (Target, _ nanoseconds: UInt64) -> Bool

    private struct Watched {
        var watch: HealthWatch
        var monitor: HealthMonitor
        var timer: RepeatedTask
        /// The end of the first check in the current series of unanswered ones, monotonic nanoseconds.
        var unansweredSince: UInt64?
    }
    /// Used only on the event loop.
    private struct State {
        var watched: [Target: Watched] = [:]
        /// Checks that are due, the oldest first. A cancelled check stays in `due` but not in `isDue`.
        var due: [Target] = []
        var isDue: Set<Target> = []
        var isWaiting = false
        /// The next ping of the router.
        var nextPing: Scheduled<Void>?
    }
    private let namespace: CheckNamespace
    private let state: NIOLoopBoundBox<State>
    private let tls: TLSContext
    private let budget: CheckBudget
    private let known: Known
    private let report: Report
    private let isExcused: Excuse
    private let lastHeard: Atomic<UInt64>
    private let isOpen = Atomic<Bool>(false)
    private var loop: any EventLoop { namespace.loop }

    /// Silence of the router after which the silence of members says nothing about their health, nanoseconds.
    private static let trust: UInt64 = 2_500_000_000
    /// Time after which unanswered checks count despite any excuse, nanoseconds. Frequent stalls would hide a dead member.
    private static let longestExcuse: UInt64 = 10_000_000_000

    /// Opens a network namespace behind a port of the router.
    ///
    /// - Parameter budget: the budget of the router's tenant on this host.
    package init(
        _ router: DevicePath, budget: CheckBudget, known: @escaping Known, isExcused: @escaping Excuse,
        report: @escaping Report
    ) throws {
        tls = try TLSContext(identity: nil, authorities: [], verification: .none, oldest: .tls12)
        namespace = try CheckNamespace(router)
        state = NIOLoopBoundBox.makeBoxSendingValue(State(), eventLoop: namespace.loop)
        self.budget = budget
        self.known = known
        self.isExcused = isExcused
        self.report = report
        lastHeard = Atomic(monotonicNanoseconds())
        loop.execute { [self] in listen() }
    }

    /// Time since the router's last answer, nanoseconds. If it is long, the router's port is missing or can't be reached.
    package var silence: UInt64 {
        let (now, heard) = (monotonicNanoseconds(), lastHeard.load(ordering: .relaxed))
        return now > heard ? now - heard : 0
    }

    /// Whether the router has answered recently.
    package var isHeard: Bool { isOpen.load(ordering: .relaxed) && silence < RouterMonitor.trust }

    package func set(_ pools: [Pool]) {
        loop.execute { [self] in
            var wanted: [Target: HealthMonitor] = [:]
            for pool in pools {
                guard let monitor = pool.monitor else { continue }
                for member in pool.members { wanted[Target(pool.path, member)] = monitor }
            }
            for (target, one) in state.value.watched where wanted[target] != one.monitor {
                one.timer.cancel()
                // Results of the old monitor don't count for the new one. The member keeps its health meanwhile.
                if wanted[target] == nil {
                    state.value.watched[target] = nil
                    state.value.isDue.remove(target)
                }
            }
            for (target, monitor) in wanted where state.value.watched[target]?.monitor != monitor {
                let watch = state.value.watched[target]?.watch ?? HealthWatch(known: known(target))
                state.value.watched[target] = Watched(watch: watch, monitor: monitor, timer: start(target, monitor))
            }
        }
    }

    package func close() {
        loop.execute { [self] in
            for one in state.value.watched.values { one.timer.cancel() }
            state.value.nextPing?.cancel()
            state.value = State()
            isOpen.store(false, ordering: .relaxed)
        }
        namespace.close()
    }

    /// Pings the router repeatedly. While it doesn't answer, the silence of members is this host's own problem.
    private func listen() {
        var monitor = HealthMonitor(.ping)
        monitor.timeout = 500
        let check = HealthCheck(loop: loop, monitor: monitor, tls: tls)
        check.ask(Port.monitorAddresses[0].address, port: 0).whenSuccess { [self] result in
            if result?.isGood == true {
                lastHeard.store(monotonicNanoseconds(), ordering: .relaxed)
                isOpen.store(true, ordering: .relaxed)
            }
            let pause = isOpen.load(ordering: .relaxed) ? TimeAmount.seconds(1) : .milliseconds(50)
            state.value.nextPing = loop.scheduleTask(in: pause) { [self] in listen() }
        }
    }

    private func start(_ target: Target, _ monitor: HealthMonitor) -> RepeatedTask {
        // Spread the first checks over time.
        let delay = TimeAmount.milliseconds(Int64(monitor.delay))
        let first = TimeAmount.milliseconds(Int64.random(in: 0...Int64(min(monitor.delay, 1000))))
        // The timeout is at most as long as the delay, so a check ends before the next one begins.
        return loop.scheduleRepeatedTask(initialDelay: first, delay: delay) { [self] _ in
            guard isOpen.load(ordering: .relaxed), state.value.isDue.insert(target).inserted else { return }
            state.value.due.append(target)
            begin()
        }
    }

    /// Starts the due checks, as far as the budget allows.
    private func begin() {
        var begun = 0
        let now = monotonicNanoseconds()
        for target in state.value.due {
            guard state.value.isDue.contains(target), let monitor = state.value.watched[target]?.monitor else {
                begun += 1
                continue
            }
            guard budget.begin(now: now) else { break }
            begun += 1
            state.value.isDue.remove(target)
            let check = HealthCheck(loop: loop, monitor: monitor, tls: tls)
            let port = monitor.port ?? target.member.port ?? 0
            check.ask(target.member.address, port: port).whenSuccess { [self] result in
                budget.end()
                if let result { take(result, target, monitor, began: now) }
            }
        }
        state.value.due.removeFirst(begun)
        if state.value.due.isEmpty || state.value.isWaiting { return }
        state.value.isWaiting = true
        loop.scheduleTask(in: .milliseconds(5)) { [self] in
            state.value.isWaiting = false
            begin()
        }
    }

    private func take(_ result: MemberResult, _ target: Target, _ monitor: HealthMonitor, began: UInt64) {
        guard state.value.watched[target]?.monitor == monitor else { return }
        if !result.isGood, result.isSilence {
            if silence > RouterMonitor.trust { return }
            let now = monotonicNanoseconds()
            let since = state.value.watched[target]?.unansweredSince ?? now
            state.value.watched[target]?.unansweredSince = since
            if now - since < RouterMonitor.longestExcuse, isExcused(target, now - began) { return }
        } else {
            state.value.watched[target]?.unansweredSince = nil
        }
        let milliseconds = wallMilliseconds()
        let isNews =
            state.value.watched[target]?.watch.take(
                result, rise: monitor.rise, fall: monitor.fall, now: milliseconds)
            ?? false
        if let health = state.value.watched[target]?.watch.health { report(target, health, isNews) }
    }
}
