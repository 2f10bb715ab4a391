// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Datapath
import Simulation
import Wire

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
