// SPDX-License-Identifier: Apache-2.0
import Consensus
import NIOCore
import Synchronization

/// Counts the ticks of the consensus.
struct TickClock: Sendable {
    static let tick = TimeAmount.milliseconds(10)
    /// The end of the last counted tick.
    private(set) var counted: NIODeadline
    /// The next time at which ticks are counted, unless an input comes earlier.
    private(set) var due: NIODeadline

    init(now: NIODeadline) { (counted, due) = (now, now) }

    mutating func wait(_ ticks: Int) { due = counted + TickClock.tick * ticks }

    /// Counts the ticks that passed, but none after ``due``. Otherwise a process that was suspended or got no CPU time would
    /// consider all other members silent.
    mutating func pass(now: NIODeadline) -> Int {
        let ticks = Int((min(now, due) - counted).nanoseconds / TickClock.tick.nanoseconds)
        guard ticks > 0 else { return 0 }
        counted = counted + TickClock.tick * ticks
        if now - counted > TickClock.tick { counted = now }
        return ticks
    }
}

/// The time of the consensus. The loop wakes only when a tick may matter. Otherwise an idle node would mostly be busy with ticks.
extension Replica {
    /// Longest time between two checks of pending requests, in ticks.
    private static let longestPause = 10
    /// Time between two writes of the state's rows to its file, in ticks. A node that is killed restarts with a state that much older.
    /// The upper bound holds for more than 1,000 entries a second, where most writes of a row would be outdated at once.
    private var flushTicks: Int { min(max(20, unflushed / 10), 100) }

    func step(_ input: Input) {
        loop.preconditionInEventLoop()
        countTicks()
        take(input)
        if !input.isHeartbeat { wake(in: 1) }
    }

    private func take(_ input: Input) {
        guard stopReason == nil else { return }
        // In a series of changes, a follower for which nobody waits applies the entries of a whole tick together.
        let mayWait = input.isOfSeries && raft.status.role == .follower && submissions.isEmpty && readable.isEmpty
        if !mayWait { applyCommitted() }
        var effects: [Effect] = []
        raft.step(input, &effects)
        stateApplier.logged.store(raft.written, ordering: .releasing)
        for effect in effects {
            perform(effect)
            if !mayWait { applyCommitted() }
        }
    }

    private func applyCommitted() {
        guard !committed.isEmpty else { return }
        let entries = committed
        (committed, unflushed) = ([], unflushed + entries.count)
        stateApplier.apply(entries)
    }

    private func countTicks() {
        let passed = clock.pass(now: .now())
        for _ in 0..<passed { take(.tick) }
        ticksSinceFlush += passed
    }

    func wakeAtNextTick() {
        countTicks()
        wake(in: 1)
    }

    /// Wakes the loop after this many ticks, or earlier if that is already planned.
    func wake(in ticks: Int) {
        let due = clock.counted + TickClock.tick * ticks
        if isRetired || timer != nil && clock.due <= due { return }
        timer?.cancel()
        clock.wait(ticks)
        timer = loop.scheduleTask(deadline: due) { [weak self] in self?.timerFired() }
    }

    private func timerFired() {
        timer = nil
        countTicks()
        if raft.status.leader != nil { leaderSeen = .now() }
        proposeAtTick()
        tickSubmissions()
        tickBarriers()
        reconcileMembers()
        watchIfDue()
        if ticksSinceFlush >= flushTicks, unflushed > 0 {
            (ticksSinceFlush, unflushed) = (0, 0)
            stateApplier.flushLater()
        }
        wake(in: pause)
    }

    /// Ticks until the timer has work again.
    private var pause: Int {
        if isGathering || !waitingBarriers.isEmpty { return 1 }
        // The only member of a cluster owes no heartbeats.
        let isAlone = raft.status.role == .leader && raft.members.all.count == 1
        if isAlone, unflushed == 0, submissions.isEmpty, stateApplier.applied == raft.last.index {
            return configuration.options.electionTicks
        }
        return max(1, min(raft.quietTicks, Replica.longestPause))
    }
}

extension Input {
    /// Whether commits that this input brings are followed by more entries. The commit of a single change comes by a heartbeat.
    fileprivate var isOfSeries: Bool {
        switch self {
        case .written: true
        case .receive(let message): if case .append = message.body { true } else { false }
        default: false
        }
    }

    /// Whether the input only shows that a member is alive.
    fileprivate var isHeartbeat: Bool {
        guard case .receive(let message) = self else { return false }
        return switch message.body {
        case .heartbeat, .heartbeatAnswer: true
        default: false
        }
    }
}
