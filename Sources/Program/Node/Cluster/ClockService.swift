// SPDX-License-Identifier: Apache-2.0
import Consensus
import Controllers
import Linux
import Store
import Synchronization

/// Exchanges the time of day with other nodes. It keeps the ``ClusterClock`` and the alarms as ``ClockSurvey`` decides.
final class ClockService: NodeService {
    /// Time after the start for which the node waits for all voters' clocks, seconds.
    private static let patienceSeconds: Int64 = 5
    /// An answer that took longer tells no time, seconds. Its timeout is shorter, but the process may have stood still.
    private static let slowestSeconds: Int64 = 3

    private let name: String
    private let replica: Replica
    private let rpc: PeerClient
    private let clocks = Mutex(ClockSurvey())
    private let started = ClusterClock.uptime
    private let settled = Atomic(false)

    init(name: String, replica: Replica, rpc: PeerClient) {
        (self.name, self.replica, self.rpc) = (name, replica, rpc)
    }

    /// Whether the ``ClusterClock`` has had its chance to overrule this host's clock since the start.
    var isSettled: Bool { settled.load(ordering: .acquiring) }

    var controllers: [Controller] { [Controller("clocks", survey)] }

    func register(in router: inout PeerRouter) {
        router.handle(PeerCalls.clock) { [self] time, node in
            let own = Moment(time: wallSeconds())
            if let time { clocks.withLock { $0.asked(at: time, by: node, own: own) } }
            return own.time
        }
    }

    private func survey(_ pass: inout Pass) async {
        pass.pollCluster()
        let nodes = replica.withState { $0.nodes }
        let voters = nodes.values.filter { $0.role == .voter && $0.id != replica.id }.map(\.id)
        let began = ClusterClock.uptime
        let suspects = clocks.withLock { $0.begin(uptime: began) }
        let answers = await rpc.callAll(Set(voters + suspects), PeerCalls.clock, wallSeconds())
        let own = Moment(time: wallSeconds())
        guard own.uptime - began <= Self.slowestSeconds else { return }
        let survey = clocks.withLock { survey in
            for (node, time) in answers { survey.answered(time, by: node, uptime: own.uptime) }
            return survey
        }
        replica.timeOfDay.follow(survey.agreed(own: own))
        replica.alarms.set(.clock, survey.alarms(own: own, host: name) { nodes[$0]?.name ?? "node \($0)" })
        if !nodes.isEmpty && voters.allSatisfy(survey.knows) || own.uptime - started >= Self.patienceSeconds {
            settled.store(true, ordering: .releasing)
        }
    }

}
