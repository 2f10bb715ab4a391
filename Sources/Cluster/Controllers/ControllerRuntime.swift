// SPDX-License-Identifier: Apache-2.0
import Linux
import Log
import Store
import Synchronization

/// Runs the ``Controller``s of a node. A controller that fails or is stuck delays only those that share its thread.
///
/// Any thread may call any method, also before ``start(_:)``. ``fire(_:)`` takes a lock, but does no I/O.
package final class ControllerRuntime: Sendable {
    private struct State {
        var controllers: [ControllerState] = []
        var subscribers: [Trigger: [ControllerState]] = [:]
        var leaderTerm: UInt64?
        var timer: ContinuousClock.Instant?
        var nextCheck: ContinuousClock.Instant
        var isCancelled = false
    }

    private let alarms: AlarmBoard
    private let clock: any ControllerClock
    private let origin: ContinuousClock.Instant
    private let state: Mutex<State>
    private let failures = RateLimitedLogger(Log.controller, linesPerKey: 3)

    package init(alarms: AlarmBoard, clock: any ControllerClock) {
        self.alarms = alarms
        self.clock = clock
        origin = clock.now
        state = Mutex(State(nextCheck: origin))
    }

    package var metrics: [ControllerMetrics] { state.withLock { $0.controllers.map(\.metrics) } }

    /// The names of the controllers that are in a pass.
    package var running: [String] { state.withLock { $0.controllers.filter(\.isRunning).map(\.controller.name) } }

    package func start(_ controllers: [Controller]) {
        precondition(Set(controllers.map(\.name)).count == controllers.count, "controller names must be unique")
        state.withLock { state in
            state.controllers = controllers.map { ControllerState($0, now: clock.now) }
            for entry in state.controllers {
                for trigger in entry.controller.triggers { state.subscribers[trigger, default: []].append(entry) }
            }
        }
        tick()
    }

    package func fire(_ trigger: Trigger) {
        state.withLock { state in
            for entry in state.subscribers[trigger] ?? [] where !entry.isTriggered {
                entry.isTriggered = true
                schedule(entry, &state)
            }
        }
    }

    /// Lets the next pass of a controller begin without a cooldown, because a client waits for it.
    package func skipCooldown(of name: String) {
        state.withLock { state in
            guard let entry = state.controllers.first(where: { $0.controller.name == name }) else { return }
            entry.skipsCooldown = true
            schedule(entry, &state)
        }
    }

    /// - Parameter term: the Raft term in which this node leads; `nil` if it doesn't.
    package func setLeadership(term: UInt64?) {
        let obsolete: [Alarm.Kind] = state.withLock { state in
            let previous = exchange(&state.leaderTerm, with: term)
            guard previous != term else { return [] }
            for entry in state.controllers where entry.controller.scope != .everyNode {
                entry.isTriggered = true
                entry.isDeposed = entry.isDeposed || previous != nil
                if entry.isDeposed { entry.task?.cancel() }
                schedule(entry, &state)
            }
            return previous == nil ? [] : state.controllers.compactMap(\.controller.scope.alarmKind)
        }
        // Outside the lock, because it writes to the log.
        for kind in obsolete { alarms.set(kind, []) }
    }

    /// Cancels the running passes, and starts no more. A job that is added to a controller's thread afterwards runs after its last pass.
    ///
    /// - Parameter survivor: a controller that keeps running until the next call.
    package func cancel(except survivor: String? = nil) {
        state.withLock { state in
            state.isCancelled = survivor == nil
            for entry in state.controllers where entry.controller.name != survivor {
                entry.isCancelled = true
                entry.task?.cancel()
            }
        }
    }

    /// Waits for the passes that run in tasks. The owner of a thread waits for the passes there by finishing it.
    package func join() async {
        for task in state.withLock({ $0.controllers.compactMap(\.task) }) { await task.value }
    }

    private func tick() {
        let raised: [Alarm]? = state.withLock { state in
            if state.isCancelled { return nil }
            let now = clock.now
            let isCheckDue = now >= state.nextCheck
            let raised = isCheckDue ? state.controllers.compactMap { $0.check() } : nil
            if isCheckDue { state.nextCheck = now.nextMultiple(of: ControllerState.checkPeriod, since: origin) }
            var earliest = state.nextCheck
            for entry in state.controllers {
                earliest = min(earliest, startIfDue(entry, now: now, isLeader: state.leaderTerm != nil) ?? earliest)
            }
            setTimer(at: earliest, &state)
            return raised
        }
        if let raised { alarms.set(.job, raised) }
    }

    private func schedule(_ entry: ControllerState, _ state: inout State) {
        if entry.isDeposed, !entry.isRunning { entry.resign() }
        guard !state.isCancelled, let next = startIfDue(entry, now: clock.now, isLeader: state.leaderTerm != nil) else {
            return
        }
        if state.timer.map({ next < $0 }) ?? true { setTimer(at: next, &state) }
    }

    private func setTimer(at deadline: ContinuousClock.Instant, _ state: inout State) {
        state.timer = deadline
        clock.setTimer(at: deadline) { [weak self] in self?.tick() }
    }

    /// Returns the time of the next pass if that is in the future.
    private func startIfDue(_ entry: ControllerState, now: ContinuousClock.Instant, isLeader: Bool) -> ContinuousClock
        .Instant?
    {
        guard let next = entry.nextPass(now: now, isLeader: isLeader) else { return nil }
        if next > now { return next }
        let (pass, work) = (entry.begin(clock, isLeader: isLeader), entry.work)
        switch work {
        case .task(let reconciler):
            entry.task = Task.detached { [self] in
                var (pass, reconciler) = (pass, reconciler)
                var failure: (any Error)?
                do { try await reconciler.reconcile(&pass) } catch { failure = error }
                end(entry, pass, .task(reconciler), failure)
            }
        case .blocking(let thread, let body):
            do {
                try thread.offer { [self] in
                    var pass = pass
                    var failure: (any Error)?
                    do { if !state.withLock({ _ in entry.isCancelled }) { try body(&pass) } } catch { failure = error }
                    end(entry, pass, work, failure)
                }
            } catch { entry.task = Task.detached { [self] in end(entry, pass, work, error) } }
        }
        return nil
    }

    private func end(_ entry: ControllerState, _ pass: Pass, _ work: Controller.Work, _ error: (any Error)?) {
        // The pass may have raised an alarm after the leadership ended.
        if let kind = entry.controller.scope.alarmKind, state.withLock({ _ in entry.isDeposed }) {
            alarms.set(kind, [])
        }
        let newFailure = state.withLock { state in
            defer { schedule(entry, &state) }
            return entry.end(pass, work, error: entry.isCancelled ? nil : error, origin: origin)
        }
        guard let newFailure else { return }
        let name = entry.controller.name
        failures.warning("\(newFailure)", key: name, metadata: ["controller": "\(name)"])
    }
}
