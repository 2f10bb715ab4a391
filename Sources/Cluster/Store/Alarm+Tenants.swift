// SPDX-License-Identifier: Apache-2.0
import Topology

extension Alarm.Kind {
    /// The tenant that may see an alarm with this subject. Only kinds whose words name nothing of other tenants have one.
    package func tenant(of subject: String) -> String? {
        switch self {
        case .pool, .duplicateAddress: String(subject.prefix { $0 != "/" })
        case .bgp: PortPath(String(subject.prefix { $0 != " " }))?.device.tenant
        case .expectation: subject.split(separator: " ").last.map(String.init)
        default: nil
        }
    }
}

extension AlarmBoard {
    /// Those alarms of one kind that a board keeps. Tenants take turns, and each keeps at least one, so that none can hide
    /// another's outage.
    package static func kept(of alarms: some Sequence<Alarm>) -> [Alarm] {
        var counts: [String?: Int] = [:]
        let ranked = alarms.sorted { ($0.subject, $0.cause) < ($1.subject, $1.cause) }.map { alarm in
            let tenant = alarm.kind.tenant(of: alarm.subject)
            counts[tenant, default: 0] += 1
            return (turn: counts[tenant, default: 0], alarm: alarm)
        }
        return ranked.sorted { $0.turn < $1.turn }.prefix(max(mostOfKind, counts.count)).map(\.alarm)
    }
}
