// SPDX-License-Identifier: Apache-2.0
import Store
import Wire

/// The counters of one controller.
package struct ControllerMetrics: Sendable {
    package let name: String
    package var passes: UInt64 = 0
    package var failures: UInt64 = 0
    /// Includes the time that passes waited for threads, disks and peers.
    package var duration = Duration.zero
}

/// Decides when one controller runs, and whether it has an alarm. The runtime's lock guards it.
final class ControllerState: @unchecked Sendable {
    /// Interval of ``check()``.
    static let checkPeriod = Duration.seconds(2)
    /// Consecutive failures that raise the alarm. With the default backoff they take 1.4 s.
    private static let failuresForAlarm = 4

    let controller: Controller
    private(set) var work: Controller.Work
    private(set) var metrics: ControllerMetrics
    private(set) var isRunning = false
    var task: Task<Void, Never>?
    var isTriggered: Bool
    var skipsCooldown = false
    /// Whether the running pass began under a leadership that has ended.
    var isDeposed = false
    var isCancelled = false

    private var due: ContinuousClock.Instant?
    private var cooldownEnd: ContinuousClock.Instant?
    private lazy var backoff = Backoff(controller.backoff)
    private var failure: (count: Int, text: String)?
    /// Checks since the pass began. Unlike time, they don't advance while the process is suspended.
    private var checks = 0

    init(_ controller: Controller, now: ContinuousClock.Instant) {
        isTriggered = controller.initialDelay == nil
        due = controller.initialDelay.map { now + $0 }
        self.controller = controller
        work = controller.work
        metrics = ControllerMetrics(name: controller.name)
    }

    /// The time of the next pass; `nil` if that depends on an event.
    func nextPass(now: ContinuousClock.Instant, isLeader: Bool) -> ContinuousClock.Instant? {
        if case .leader = controller.scope, !isLeader { return nil }
        guard !isRunning, !isCancelled, let wanted = isTriggered ? now : due else { return nil }
        return skipsCooldown ? wanted : max(wanted, cooldownEnd ?? wanted)
    }

    func begin(_ clock: any ControllerClock, isLeader: Bool) -> Pass {
        defer { (isRunning, isTriggered, skipsCooldown, checks) = (true, false, false, 0) }
        return Pass(
            clock: clock, started: clock.now, number: metrics.passes, isTriggered: isTriggered || backoff.isActive,
            isLeader: isLeader, period: controller.period, cooldown: controller.cooldown)
    }

    /// Returns the error if it begins a series of failures.
    ///
    /// - Parameter origin: the time that periods are aligned to.
    func end(_ pass: Pass, _ work: Controller.Work, error: (any Error)?, origin: ContinuousClock.Instant) -> (
        any Error
    )? {
        let now = pass.now
        (self.work, isRunning, task) = (work, false, nil)
        metrics.passes += 1
        metrics.duration += now - pass.started
        cooldownEnd = now + pass.cooldown.duration(afterPassOf: now - pass.started)
        guard let error, !isDeposed else {
            let periodic = pass.period.map { now.nextMultiple(of: $0, since: origin) }
            due = [periodic, pass.deadline].compactMap(\.self).min()
            backoff.reset()
            failure = nil
            return nil
        }
        due = now + backoff.next()
        if error is StoreRefusal || error is CancellationError {
            failure = nil
            return nil
        }
        metrics.failures += 1
        failure = ((failure?.count ?? 0) + 1, "\(error)".split(whereSeparator: \.isWhitespace).joined(separator: " "))
        return failure?.count == 1 ? error : nil
    }

    /// Forgets what belongs to a leadership that has ended.
    func resign() {
        isDeposed = false
        cooldownEnd = nil
        backoff.reset()
        failure = nil
        if case .leader = controller.scope { work = controller.work }
    }

    func check() -> Alarm? {
        let name = controller.name
        checks += 1
        if isRunning, Self.checkPeriod * checks > controller.stallTimeout {
            return Alarm(
                .job, about: name, "the node's controller \(name) is stuck",
                remedy: "check the disk of the data directory; if it works, run systemctl restart selvage")
        }
        guard let failure, failure.count >= Self.failuresForAlarm else { return nil }
        return Alarm(
            .job, about: name, "the node's controller \(name) fails: \(failure.text)",
            remedy: "fix the cause; the node keeps retrying")
    }
}

extension ContinuousClock.Instant {
    func nextMultiple(of period: Duration, since origin: Self) -> Self {
        origin + period * Int((self - origin).attoseconds / period.attoseconds + 1)
    }
}
