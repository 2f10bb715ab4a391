// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Datapath
import Simulation
import Topology

extension DatapathAnswer {
    init(_ agent: Agent) throws {
        let ports: [Port] = try agent.ports().map {
            .init(
                number: $0.status.number.value, name: describe($0.status.specification),
                bound: $0.bound?.description, receivedPackets: $0.status.receivedPackets,
                receivedBytes: $0.status.receivedBytes, sentPackets: $0.status.sentPackets,
                sentBytes: $0.status.sentBytes, sendErrors: $0.status.sendErrors,
                receiveDrops: $0.status.receiveDrops, warning: $0.status.warning)
        }
        let statistics = try agent.datapath.statistics()
        let counts = PacketCounts(agent, statistics)
        let counters = counts.rows + (statistics.lastRefusal.isEmpty ? [] : [["last refusal", statistics.lastRefusal]])
        let drops = counts.threads.drops.sorted { $0.value > $1.value }.map { [$0.key.rawValue, String($0.value)] }
        self.init(kind: agent.datapath.kind.rawValue, ports: ports, counters: counters, drops: drops)
    }
}
