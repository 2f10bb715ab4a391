// SPDX-License-Identifier: Apache-2.0
import Wire

/// Match count of a rule on a host.
package struct RuleAnswer: Codable, Sendable {
    /// The rule's list, such as `chain acme/web`, `nat acme/edge` or `group acme/web`.
    package var list: String
    package var rule: String
    package var text: String
    package var packets: UInt64
    package var bytes: UInt64

    package init(list: String, rule: String, text: String, packets: UInt64, bytes: UInt64) {
        self.list = list
        self.rule = rule
        self.text = text
        self.packets = packets
        self.bytes = bytes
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
