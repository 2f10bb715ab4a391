// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// A list of rules, as in iptables: the first verdict wins, and a packet without one passes.
///
/// Chains filter the inbound and outbound traffic of ports, bridges and routers. Other chains can jump to them.
package struct Chain: Sendable, Equatable {
    /// Unique among the tenant's chains.
    package var path: DevicePath
    package var ownership = Ownership()
    package var rules: [Rule] = []

    package static let rulesPerChain = 4096
    /// Maximum nesting of jumps.
    package static let depth = 16

    package init(path: DevicePath) { self.path = path }
}

/// A condition, and the action for matching packets.
package struct Rule: Sendable, Equatable {
    /// The effect of a rule.
    package enum Action: Sendable, Equatable {
        /// Passes the packet and ends the filter.
        case accept
        /// Drops the packet silently.
        case drop
        /// Drops the packet and notifies the sender: a reset for TCP, otherwise "communication administratively
        /// prohibited" (RFC 1812 section 5.2.7.1, RFC 4443 section 3.1).
        case reject
        /// Returns to the calling chain, or ends the filter if there is none.
        case `return`
        /// Only counts the packet.
        case `continue`
        /// Logs the packet and continues.
        case log
        /// Runs another chain of the tenant, then continues with the next rule.
        case jump(String)
    }

    /// Names the rule in its chain.
    package var id: String
    package var condition: Condition
    package var action: Action
    package var comment: String?

    /// The first command format in which rules have descriptions.
    package static let descriptionFormat: UInt8 = 15

    package init(id: String, condition: Condition = Condition(), action: Action) {
        self.id = id
        self.condition = condition
        self.action = action
    }
}

/// The chains that filter a device or port, named within its tenant.
package struct Filters: Sendable, Hashable {
    /// `nil` passes all packets.
    package var inbound: String?
    /// `nil` passes all packets.
    package var outbound: String?
    /// Only for workloads' ports. It sees their requests as these leave the virtual network, so with a VIP's real server.
    package var egress: String?

    package init() {}

    /// Whether there is no chain that the frozen layouts store.
    package var isEmpty: Bool { inbound == nil && outbound == nil }
}

extension Chain: TenantObject, OwnableObject {
    package static let kind = ObjectKind(Self.self, code: 6, "chain", rank: 8, table: .init(\.chains))
    package static let spelling = Spelling(body: "rules")
    package static let columns = [Column(counting: "rules")]
    package static let fields = settings + ownershipFields
    private static let settings: [Field] = [
        Field("rules", \.rules, .records().protecting(unless: "[]"), "The rules, in order").labeled("rule").always()
            .planned { $0.rules.map { ("rule \($0.id)", $0.description.commented($0.comment)) } }
    ]

    package static func details(of chain: Value) -> (columns: [Column], rows: [Value])? {
        let rules = chain["rules"]?.items ?? []
        return ([Column("id", title: "RULE"), Column("action"), Column("match")] + rules.descriptionColumn, rules)
    }

    package func check(in topology: Topology, _ found: inout [Problem]) { topology.check(self, &found) }
}

extension Rule: Record {
    package static let blank = Rule(id: "", action: .drop)
    package static let spelling = Spelling("Rule")
    package static let fields: [Field] = [
        Field("id", \.id, .name, "ID shown in command output").usually("its position in the list"),
        Field("match", \.condition, Condition.inRule, "Packets that the rule matches").inline().usually("all"),
        Field("action", \.action, actions, "Action for matching packets").required().mentioning(
            .name(kinds: ["chain"], prefix: "jump ")),
        Field("description", \.comment, .optional(.line), "Free-form description").since(Rule.descriptionFormat),
    ]

    private static let actions = Form<Action>.described(
        "accept, drop, reject, return, continue, log or jump CHAIN",
        .string(pattern: "^(accept|drop|reject|return|continue|log|jump [0-9A-Za-z][0-9A-Za-z._-]{0,62})$"),
        parse: Action.init)
}

extension String {
    /// A rule's line in plans, with its description.
    func commented(_ comment: String?) -> String { comment.map { "\(self) (\($0))" } ?? self }
}

extension [Value] {
    /// Only if one of these rules has a description.
    var descriptionColumn: [Column] { contains { $0["description"] != nil } ? [Column("description")] : [] }
}
