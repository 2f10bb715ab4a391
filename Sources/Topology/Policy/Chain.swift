// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// A list of rules, in the manner of iptables: the first that decides wins, and its end lets the packet go on.
///
/// Chains filter what comes into a port, bridge or router and what goes out of it, and other chains jump to them.
package struct Chain: Sendable, Equatable {
    /// Its name; chains have a set of names of their own in a tenant.
    package var path: DevicePath
    /// The rules, in order.
    package var rules: [Rule] = []

    /// Rules of one chain, at most.
    package static let rulesPerChain = 4096
    /// Jumps into one another, at most.
    package static let depth = 16

    package init(path: DevicePath) { self.path = path }
}

/// What happens to packets that a condition holds for.
package struct Rule: Sendable, Equatable {
    /// What a rule does.
    package enum Action: Sendable, Equatable {
        /// The packet may go on: the filter is over.
        case accept
        /// The packet is dropped without a word.
        case drop
        /// The packet is dropped, and its sender told: a reset for TCP, otherwise "communication administratively
        /// prohibited" (RFC 1812 section 5.2.7.1, RFC 4443 section 3.1).
        case reject
        /// Back to the chain that jumped here; the end where nobody did.
        case `return`
        /// On to the next rule: the packet is only counted.
        case `continue`
        /// On to the next rule, with a line in the log.
        case log
        /// Through another chain of the tenant, by its own name; behind its end, the next rule.
        case jump(String)
    }

    /// Names the rule in its chain.
    package var id: String
    /// Which packets it is for.
    package var condition: Condition
    /// What happens to them.
    package var action: Action

    package init(id: String, condition: Condition = Condition(), action: Action) {
        self.id = id
        self.condition = condition
        self.action = action
    }
}

/// What filters a device or port: names of chains of the same tenant.
package struct Filters: Sendable, Hashable {
    /// For what comes in; `nil` lets everything in.
    package var inbound: String?
    /// For what goes out; `nil` lets everything out.
    package var outbound: String?

    package init() {}

    /// Whether there is none.
    package var isEmpty: Bool { inbound == nil && outbound == nil }
}

extension Chain: TenantObject {
    package static let kind = ObjectKind(Self.self, code: 6, "chain", rank: 8, table: .init(\.chains))
    package static let spelling = Spelling(body: "rules")
    package static let columns = [Column(counting: "rules")]
    package static let fields: [Field] = [
        Field("rules", \.rules, .records().protecting(unless: "[]"), "The rules, in order").labeled("rule").always()
            .planned { $0.rules.map { ("rule \($0.id)", $0.description) } }
    ]

    package static func details(of chain: Value) -> (columns: [Column], rows: [Value])? {
        ([Column("id", title: "RULE"), Column("action"), Column("match")], chain["rules"]?.items ?? [])
    }

    package func check(in topology: Topology, _ found: inout [Problem]) { topology.check(self, &found) }
}

extension Rule: Record {
    package static let blank = Rule(id: "", action: .drop)
    package static let spelling = Spelling("Rule")
    package static let fields: [Field] = [
        Field("id", \.id, .name, "Name in reports").usually("its position in the list"),
        Field("match", \.condition, Condition.inRule, "The packets that it is for").inline().usually("all"),
        Field("action", \.action, actions, "The fate of these packets").required(),
    ]

    private static let actions = Form<Action>.described(
        "accept, drop, reject, return, continue, log or jump CHAIN",
        .string(pattern: "^(accept|drop|reject|return|continue|log|jump [0-9A-Za-z][0-9A-Za-z._-]{0,62})$"),
        parse: Action.init)
}
