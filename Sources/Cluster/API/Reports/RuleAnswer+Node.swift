// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Fabric
import Simulation
import Wire

extension RuleAnswer {
    static func all(_ agent: Agent, matching text: String?) -> [RuleAnswer] {
        agent.rules().compactMap { name, amount in
            if let text, !"\(name.list) \(name.rule) \(name.text)".contains(text) { return nil }
            return RuleAnswer(
                list: name.list, rule: name.rule, text: name.text, packets: amount.packets, bytes: amount.bytes)
        }.sorted { ($0.list, $0.rule) < ($1.list, $1.rule) }
    }
}
