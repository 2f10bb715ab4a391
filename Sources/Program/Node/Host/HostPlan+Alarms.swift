// SPDX-License-Identifier: Apache-2.0
import HostSide
import HostStack
import Machines
import Store

extension HostPlan {
    static let alarmKinds: [Alarm.Kind] = [.legs, .outside, .published, .firewall]

    /// The alarms about all that the plan leaves out, or that couldn't be applied.
    func alarms(after outcome: HostReconciler.Outcome, _ conflicts: [HostConflict]) -> [Alarm] {
        var alarms = issues.map { Alarm(Self.kind(of: $0.subject), about: $0.subject, $0.cause, remedy: $0.remedy) }
        let remedy = "fix the cause; the node keeps retrying"
        for (pair, reason) in outcome.failures {
            alarms.append(
                Alarm(
                    Self.kind(of: pair), about: pair, "\(descriptions[pair] ?? pair) doesn't work: \(reason)",
                    remedy: remedy))
        }
        if let reason = outcome.failure {
            let cause =
                "host attachments, egress and published ports can't be configured: \(printable(reason, limit: 400))"
            alarms.append(Alarm(.legs, cause, remedy: remedy))
        }
        for (index, conflict) in conflicts.enumerated() {
            let earlier = conflicts[..<index].count { $0.table == conflict.table }
            let subject = (conflict.table ?? "routing") + (earlier > 0 ? " \(earlier + 1)" : "")
            alarms.append(
                Alarm(
                    conflict.table == nil ? .outside : .firewall, about: subject, conflict.cause,
                    remedy: conflict.remedy))
        }
        return alarms
    }

    private static func kind(of subject: String) -> Alarm.Kind {
        subject.contains("/") ? .published : subject.hasPrefix(HostLeg.prefix) ? .legs : .outside
    }
}
