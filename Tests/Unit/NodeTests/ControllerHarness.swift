// SPDX-License-Identifier: Apache-2.0
import Controllers
import Store
import Synchronization
import Testing

/// A clock that only its test advances.
final class ManualClock: ControllerClock {
    private struct State {
        var now = ContinuousClock.now
        var timer: (deadline: ContinuousClock.Instant, body: @Sendable () -> Void)?
    }
    private let state = Mutex(State())

    var now: ContinuousClock.Instant { state.withLock { $0.now } }

    func setTimer(at deadline: ContinuousClock.Instant, _ body: @escaping @Sendable () -> Void) {
        state.withLock { $0.timer = (deadline, body) }
    }

    /// Advances to the timer and fires it, or to `end` if that comes first.
    func step(toward end: ContinuousClock.Instant) {
        let expired = state.withLock { state in
            state.now = min(end, state.timer?.deadline ?? end)
            return state.timer?.deadline == state.now ? state.timer.take() : nil
        }
        expired?.body()
    }
}

/// A controller runtime whose time and leadership a test controls.
final class ControllerHarness: Sendable {
    let clock = ManualClock()
    let alarms: AlarmBoard
    let runtime: ControllerRuntime
    private let origin: ContinuousClock.Instant
    private let recorded = Mutex<[Int]>([])
    private let losesLeadership = Atomic(false)

    init(alarms: AlarmBoard = AlarmBoard()) {
        self.alarms = alarms
        runtime = ControllerRuntime(alarms: alarms, clock: clock)
        origin = clock.now
    }

    var records: [Int] { recorded.withLock { $0 } }
    func record(_ value: Int) { recorded.withLock { $0.append(value) } }
    /// Records the milliseconds since the start.
    func recordTime() { record(Int(((clock.now - origin) / .milliseconds(1)).rounded())) }

    func start(_ controllers: [Controller]) async throws {
        runtime.start(controllers)
        try await settle()
    }

    func lead(term: UInt64?) async throws {
        runtime.setLeadership(term: term)
        try await settle()
    }

    /// The node loses its leadership when a pass next reaches ``checkpoint()``.
    func loseLeadershipAtCheckpoint() { losesLeadership.store(true, ordering: .relaxed) }

    func checkpoint() {
        if losesLeadership.exchange(false, ordering: .relaxed) { runtime.setLeadership(term: nil) }
    }

    /// Passes take no time.
    func advance(by duration: Duration, except stuck: [String] = []) async throws {
        let end = clock.now + duration
        try await settle(except: stuck)
        while clock.now < end {
            clock.step(toward: end)
            try await settle(except: stuck)
        }
    }

    /// Waits until no other passes run. Counts polls, because parallel tests can hold all threads for a long time.
    func settle(except stuck: [String] = []) async throws {
        for _ in 0..<60_000 {
            if runtime.running == stuck { return }
            try await Task.sleep(for: .milliseconds(1))
        }
        try #require(runtime.running == stuck)
    }
}
