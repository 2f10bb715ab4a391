// SPDX-License-Identifier: Apache-2.0
import Agent
import Datapath
import Simulation
import Topology

/// Ports and counters of a datapath.
package struct DatapathAnswer: Codable, Sendable {
    /// `kernel` or `userspace`.
    package var kind: String
    package var ports: [Port]
    /// Names and values, in display order.
    package var counters: [[String]]
    /// Reasons and numbers of dropped packets, most frequent first.
    package var drops: [[String]]

    /// A port of the datapath.
    package struct Port: Codable, Sendable {
        package var number: UInt32
        /// Name of the interface or tunnel.
        package var name: String
        package var bound: String?
        package var receivedPackets: UInt64
        package var receivedBytes: UInt64
        package var sentPackets: UInt64
        package var sentBytes: UInt64
        package var sendErrors: UInt64
        /// Packets lost because they arrived faster than they were read.
        package var receiveDrops: UInt64
        /// A problem with the interface, if there is one.
        package var warning: String?
    }
}

extension DatapathAnswer {
    init(_ agent: Agent) throws {
        kind = agent.datapath.kind.rawValue
        ports = try agent.ports().map {
            .init(
                number: $0.status.number.value, name: describe($0.status.specification),
                bound: $0.bound?.description, receivedPackets: $0.status.receivedPackets,
                receivedBytes: $0.status.receivedBytes, sentPackets: $0.status.sentPackets,
                sentBytes: $0.status.sentBytes, sendErrors: $0.status.sendErrors,
                receiveDrops: $0.status.receiveDrops, warning: $0.status.warning)
        }
        let statistics = try agent.datapath.statistics()
        let counts = PacketCounts(agent, statistics)
        counters = counts.rows + (statistics.lastRefusal.isEmpty ? [] : [["last refusal", statistics.lastRefusal]])
        drops = counts.threads.drops.sorted { $0.value > $1.value }.map { [$0.key.rawValue, String($0.value)] }
    }
}
