// SPDX-License-Identifier: Apache-2.0
import Agent
import Controllers
import Linux
import Store

/// Tells operators that this node doesn't run in time. Other hosts can only report its silence.
struct StallController: NodeService {
    let agent: Agent
    let alarms: AlarmBoard

    /// The total duration of recent stalls that raises the alarm.
    private static let thresholdNanoseconds: UInt64 = 2_000_000_000

    var controllers: [Controller] {
        [
            Controller("stalls", every: .seconds(1)) { _ in
                let alarm = Self.alarm(
                    for: agent.stalls, isRaised: alarms.isRaised(.stall), now: monotonicNanoseconds())
                alarms.set(.stall, alarm)
            }
        ]
    }

    /// - Parameter isRaised: the alarm then lasts until a whole minute had no stall, so that it doesn't come and go.
    static func alarm(for stalls: StallLog, isRaised: Bool, now: UInt64) -> Alarm? {
        let duration = stalls.duration(within: StallLog.memory, now: now)
        guard duration >= (isRaised ? 1 : thresholdNanoseconds) else { return nil }
        let seconds = max(1, (duration + 500_000_000) / 1_000_000_000)
        return Alarm(
            .stall, "the node was stalled for \(seconds) s within the last minute, which delayed traffic",
            remedy: "check this host for CPU overload, swapping, a CPU limit on the node, or pauses of its VM")
    }
}
