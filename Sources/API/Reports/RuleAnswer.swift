// SPDX-License-Identifier: Apache-2.0
import Agent
import Fabric
import Simulation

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
        agent.rules().compactMap { report in
            let name = report.name
            if let text, !"\(name.list) \(name.rule) \(name.text)".contains(text) { return nil }
            return RuleAnswer(
                list: name.list, rule: name.rule, text: name.text, packets: report.packets, bytes: report.bytes)
        }
    }
}
