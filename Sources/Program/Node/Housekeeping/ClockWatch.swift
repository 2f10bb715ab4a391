// SPDX-License-Identifier: Apache-2.0
import Consensus
import Linux
import Store
import Synchronization
import Wire

/// Exchanges the time of day with other nodes. It keeps the ``ClusterClock`` and the alarms as ``ClockSurvey`` decides.
final class ClockWatch: Sendable {
    /// Time after the start for which the node waits for all voters' clocks, seconds.
    private static let patienceSeconds: Int64 = 5
    /// An answer that took longer tells no time, seconds. Its timeout is shorter, but the process may have stood still.
    private static let slowestSeconds: Int64 = 3

    private let clocks = Mutex(ClockSurvey())
    private let started = ClusterClock.uptime
    private let settled = Atomic(false)

    /// Whether the ``ClusterClock`` has had its chance to overrule this host's clock since the start.
    var isSettled: Bool { settled.load(ordering: .acquiring) }

    /// Answers ``PeerMethod/clock``.
    func answer(_ bytes: [UInt8], from node: NodeID) -> [UInt8] {
        let own = Moment(time: wallSeconds())
        if let time = Self.decode(bytes) { clocks.withLock { $0.asked(at: time, by: node, own: own) } }
        return Self.encode(own.time)
    }

    func survey(_ context: NodeContext) async {
        let nodes = context.replica.withState { $0.nodes }
        let voters = nodes.values.filter { $0.role == .voter && $0.id != context.replica.id }.map(\.id)
        let began = ClusterClock.uptime
        let suspects = clocks.withLock { $0.begin(uptime: began) }
        let answers = await context.askOthers(Set(voters + suspects), .clock, Self.encode(wallSeconds()), seconds: 1)
        let own = Moment(time: wallSeconds())
        guard own.uptime - began <= Self.slowestSeconds else { return }
        let survey = clocks.withLock { survey in
            for (node, bytes) in answers {
                if let time = Self.decode(bytes) { survey.answered(time, by: node, uptime: own.uptime) }
            }
            return survey
        }
        context.replica.timeOfDay.follow(survey.agreed(own: own))
        context.alarms.set(.clock, survey.alarms(own: own, host: context.name) { nodes[$0]?.name ?? "node \($0)" })
        if !nodes.isEmpty && voters.allSatisfy(survey.knows) || own.uptime - started >= Self.patienceSeconds {
            settled.store(true, ordering: .releasing)
        }
    }

    private static func encode(_ time: Int64) -> [UInt8] {
        var out = ByteWriter()
        out.number(UInt64(bitPattern: time))
        return out.bytes
    }

    /// `nil` if the bytes have no time.
    private static func decode(_ bytes: [UInt8]) -> Int64? {
        var reader = ByteReader(bytes)
        return (try? reader.number(UInt64.self)).map { Int64(bitPattern: $0) }
    }
}
