// SPDX-License-Identifier: Apache-2.0
import Agent
import Datapath
import Simulation
import Wire

/// An installed flow.
package struct FlowAnswer: Codable, Sendable {
    /// Pairs of field and value.
    package var match: [[String]]
    /// The ingress port, or `tunnel`.
    package var ingress: String
    /// Description of the flow's actions.
    package var actions: String
    /// The reason why packets are dropped. `nil` if they aren't.
    package var reason: String?
    package var packets: UInt64
    package var bytes: UInt64
    /// Seconds since the flow was installed.
    package var ageSeconds: Double
    /// Seconds since the last packet. `nil`: none yet.
    package var idleSeconds: Double?
    /// Whether the flow was installed in advance, for packets from tunnels.
    package var isStanding: Bool
}

extension FlowAnswer {
    static func all(_ agent: Agent) -> [FlowAnswer] {
        let ports = (try? agent.ports()) ?? []
        let names = Dictionary(ports.map { ($0.status.number.value, $0.label) }, uniquingKeysWith: { a, _ in a })
        return agent.flows().map { flow in
            FlowAnswer(
                match: flow.mask.describe(flow.key).map { [$0.field, $0.value] }, ingress: flow.ingress,
                actions: describe(flow.actions) { names[$0.value] ?? "port \($0)" }, reason: flow.drop?.rawValue,
                packets: flow.statistics.packets,
                bytes: flow.statistics.bytes, ageSeconds: Double(flow.ageNanoseconds) / 1e9,
                idleSeconds: flow.idleNanoseconds.map { Double($0) / 1e9 }, isStanding: flow.isStanding)
        }
        .sorted { ($0.ingress, $1.packets) < ($1.ingress, $0.packets) }
    }
}
