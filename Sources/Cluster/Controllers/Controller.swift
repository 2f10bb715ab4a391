// SPDX-License-Identifier: Apache-2.0
import Linux
import Store

/// An event that makes controllers run. It carries no data: a pass reads the current state.
package struct Trigger: Hashable, Sendable {
    private let name: String

    package init(_ name: String) { self.name = name }
}

/// The logic of a controller that keeps state between passes. Passes never overlap, so the state needs no lock.
package protocol Reconciler: Sendable {
    mutating func reconcile(_ pass: inout Pass) async throws
}

/// Background work of a node, run by ``ControllerRuntime`` in passes: one at the start, one after its triggers, and one each
/// period. Triggers that fire during a pass cause exactly one more pass.
///
/// A pass that throws is retried with ``backoff``. Repeated failures raise an alarm, unless the error is a ``StoreRefusal``:
/// a missing leader or peer has its own alarm.
package struct Controller: Sendable {
    /// Where a controller runs.
    package enum Scope: Sendable, Equatable {
        case everyNode
        /// Only on the Raft leader. When the node loses leadership, the pass is cancelled, the reconciler returns to its initial
        /// state, and the alarms of the given kind are cleared.
        ///
        /// A follower forwards writes to the new leader, so a pass must check for cancellation before it writes.
        case leader(clearing: Alarm.Kind? = nil)
        /// The same, but other nodes run passes too, and all keep their state. For timers that a new leader must continue. Only a
        /// pass with ``Pass/isLeader`` may act.
        case leaderWithStandby(clearing: Alarm.Kind? = nil)

        var alarmKind: Alarm.Kind? {
            switch self {
            case .everyNode: nil
            case .leader(let kind), .leaderWithStandby(let kind): kind
            }
        }
    }

    /// The minimum time between the end of a pass and the next pass.
    package enum Cooldown: Sendable {
        case fixed(Duration)
        /// Nine times the duration of the pass, within 5 to 50 ms. During a burst of changes, packets and Raft need the CPU too.
        case proportional

        func duration(afterPassOf duration: Duration) -> Duration {
            switch self {
            case .fixed(let fixed): fixed
            case .proportional: min(max(duration * 9, .milliseconds(5)), .milliseconds(50))
            }
        }
    }

    enum Work: Sendable {
        case task(any Reconciler)
        case blocking(SerialThread, @Sendable (inout Pass) throws -> Void)
    }

    private struct Stateless: Reconciler {
        let body: @Sendable (inout Pass) async throws -> Void

        func reconcile(_ pass: inout Pass) async throws { try await body(&pass) }
    }

    /// The label of its metrics, and the subject of its alarm.
    package let name: String
    let triggers: [Trigger]
    let period: Duration?
    let scope: Scope
    let work: Work
    private(set) var cooldown = Cooldown.fixed(.zero)
    private(set) var backoff = Duration.milliseconds(200)...Duration.seconds(2)
    private(set) var initialDelay: Duration?
    private(set) var stallTimeout = Duration.seconds(120)

    package init(
        _ name: String, on triggers: [Trigger] = [], every period: Duration? = nil, scope: Scope = .everyNode,
        reconciler: some Reconciler
    ) {
        (self.name, self.triggers, self.period, self.scope, work) = (name, triggers, period, scope, .task(reconciler))
    }

    /// - Parameter body: runs in a task, and must not block.
    package init(
        _ name: String, on triggers: [Trigger] = [], every period: Duration? = nil, scope: Scope = .everyNode,
        _ body: @escaping @Sendable (inout Pass) async throws -> Void
    ) {
        self.init(name, on: triggers, every: period, scope: scope, reconciler: Stateless(body: body))
    }

    /// - Parameter body: runs on `thread`, and may block. It can't be cancelled.
    package init(
        _ name: String, on triggers: [Trigger] = [], every period: Duration? = nil, thread: SerialThread,
        _ body: @escaping @Sendable (inout Pass) throws -> Void
    ) {
        (self.name, self.triggers, self.period, scope, work) = (
            name, triggers, period, .everyNode, .blocking(thread, body)
        )
    }

    /// - Parameters:
    ///   - backoff: the first and the longest delay after a failed pass. It doubles with each failure; a trigger ends it early.
    ///   - stallTimeout: the duration of a pass that raises an alarm.
    ///   - initialDelay: the time until the first pass, unless a trigger comes first.
    package func with(
        cooldown: Cooldown? = nil, backoff: ClosedRange<Duration>? = nil, stallTimeout: Duration? = nil,
        initialDelay: Duration? = nil
    )
        -> Self
    {
        var copy = self
        copy.cooldown = cooldown ?? self.cooldown
        copy.backoff = backoff ?? self.backoff
        copy.stallTimeout = stallTimeout ?? self.stallTimeout
        copy.initialDelay = initialDelay ?? self.initialDelay
        return copy
    }
}

/// One run of a controller. Its variables schedule the next pass, and begin with the controller's settings each time.
package struct Pass: Sendable {
    let clock: any ControllerClock
    package let started: ContinuousClock.Instant
    /// Counts from 0.
    package let number: UInt64
    /// False if only time has passed since the last successful pass.
    package let isTriggered: Bool
    package let isLeader: Bool
    /// The next pass comes at the next multiple of this period, so that controllers share their wake-ups.
    package var period: Duration?
    /// The next pass comes at this time, unless period or triggers come first.
    package var deadline: ContinuousClock.Instant?
    package var cooldown: Controller.Cooldown

    package var now: ContinuousClock.Instant { clock.now }
}
