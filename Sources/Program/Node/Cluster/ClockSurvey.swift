// SPDX-License-Identifier: Apache-2.0
import API
import Answers
import Consensus
import Store

/// The clocks of other nodes, the time that they agree on, and the alarms about those that differ.
///
/// Every node asks the voters, and sends its own time along. A request may have waited anywhere, so its time counts only
/// if it agrees. Otherwise the voter asks back. So voters know all clocks without asking all nodes.
package struct ClockSurvey: Sendable {
    /// Age up to which a reading counts, seconds. It outlasts two surveys without an answer.
    package static let lifetimeSeconds: Int64 = 7
    /// Nodes that one survey asks back, at most.
    package static let mostSuspects = 16
    /// Times beyond this, some 30,000 years, are refused so that no sum overflows.
    private static let largest: Int64 = 1 << 40
    private static let remedy = "correct the clock that is wrong, and enable NTP: timedatectl set-ntp true"

    /// Each node's time, and the own uptime at which it was read.
    private var readings: [NodeID: Moment] = [:]
    /// Uptime at which each node last sent a time that differs.
    private var suspects: [NodeID: Int64] = [:]

    package init() {}

    /// Notes the time in a prompt answer.
    package mutating func answered(_ time: Int64, by node: NodeID, uptime: Int64) {
        guard time.magnitude < Self.largest else { return }
        readings[node] = Moment(time: time, uptime: uptime)
    }

    /// Notes the time in a request.
    ///
    /// - Parameter own: by the clock of this host, as in all methods.
    package mutating func asked(at time: Int64, by node: NodeID, own: Moment) {
        if time.magnitude < Self.largest, ClusterClock.agree(time, own.time) {
            answered(time, by: node, uptime: own.uptime)
        } else {
            suspects[node] = own.uptime
        }
    }

    /// Forgets what is too old. Returns the nodes to ask besides the voters.
    package mutating func begin(uptime: Int64) -> [NodeID] {
        readings = readings.filter { uptime - $0.value.uptime <= Self.lifetimeSeconds }
        suspects = suspects.filter { uptime - $0.value <= Self.lifetimeSeconds }
        return Array(suspects.keys.sorted().prefix(Self.mostSuspects))
    }

    package func knows(_ node: NodeID) -> Bool { readings[node] != nil }

    /// The median of the clocks that may be right, and of two the one nearer to the own; `nil` if no other one may be.
    package func agreed(own: Moment) -> Int64? {
        let others = times(at: own.uptime).map(\.time).filter { $0 >= ClusterClock.earliest }
        guard !others.isEmpty else { return nil }
        let all = (own.time >= ClusterClock.earliest ? others + [own.time] : others).sorted()
        let middle = [all[(all.count - 1) / 2], all[all.count / 2]]
        return middle.min { abs($0 - own.time) < abs($1 - own.time) }
    }

    /// One alarm if the own clock is outvoted, otherwise one for each clock that differs from it.
    package func alarms(own: Moment, host: String, name: (NodeID) -> String) -> [Alarm] {
        func alarm(_ other: (node: NodeID, time: Int64), about subject: String) -> Alarm {
            Alarm(
                .clock, about: subject,
                "clocks differ by \(abs(other.time - own.time)) s: \(host) has \(rfc3339(own.time)), "
                    + "\(name(other.node)) has \(rfc3339(other.time))", remedy: Self.remedy)
        }
        let differing = times(at: own.uptime).filter { !ClusterClock.agree($0.time, own.time) }
        let agreed = agreed(own: own)
        if let other = differing.first(where: { $0.time == agreed }) { return [alarm(other, about: host)] }
        var alarms = differing.map { alarm($0, about: name($0.node)) }
        if own.time < ClusterClock.earliest {
            let cause = "the clock of \(host) shows \(rfc3339(own.time)), which is before this program existed"
            alarms.append(Alarm(.clock, about: host, cause, remedy: Self.remedy))
        }
        return alarms
    }

    private func times(at uptime: Int64) -> [(node: NodeID, time: Int64)] {
        readings.sorted { $0.key < $1.key }.map { ($0.key, $0.value.time + uptime - $0.value.uptime) }
    }
}
