// SPDX-License-Identifier: Apache-2.0
import Agent
import Fabric
import Simulation
import Wire

/// Match count of a rule on a host.
package struct RuleAnswer: Codable, Sendable {
    /// The rule's list, such as `chain acme/web`, `nat acme/edge` or `group acme/web`.
    package var list: String
    package var rule: String
    package var text: String
    package var packets: UInt64
    package var bytes: UInt64
}

extension RuleAnswer {
    static func all(_ agent: Agent, matching text: String?) -> [RuleAnswer] {
        agent.rules().compactMap { name, amount in
            if let text, !"\(name.list) \(name.rule) \(name.text)".contains(text) { return nil }
            return RuleAnswer(
                list: name.list, rule: name.rule, text: name.text, packets: amount.packets, bytes: amount.bytes)
        }.sorted { ($0.list, $0.rule) < ($1.list, $1.rule) }
    }
}

extension [RuleAnswer] {
    /// One for each rule, in order.
    package var summed: [RuleAnswer] {
        Dictionary(map { ([$0.list, $0.rule, $0.text], $0) }) { a, b in
            RuleAnswer(
                list: a.list, rule: a.rule, text: a.text, packets: a.packets &+ b.packets, bytes: a.bytes &+ b.bytes)
        }.values.sorted { ($0.list, $0.rule) < ($1.list, $1.rule) }
    }
}
