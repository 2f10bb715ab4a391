// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// What a DNS reply has told one port about a name.
package struct ResolvedName: Sendable, Hashable {
    /// What a record of the reply holds.
    package enum Answer: Sendable, Hashable {
        case address(IPAddress)
        /// A target on the name's CNAME chain. A query for it counts as a query for the name.
        case alias(String)
    }

    /// How long the row lasts after a lookup or a new connection, and whose share it takes.
    package struct Terms: Sendable, Equatable {
        package var tenant: Tag
        /// Seconds.
        package var ttl: UInt32
        /// Seconds beyond the TTL.
        package var grace: UInt32
        /// Whether a rule of the tenant matched the name. Other rows only label addresses, until a rule matches them.
        package var isMatched: Bool

        package init(tenant: Tag, ttl: UInt32, grace: UInt32, isMatched: Bool) {
            (self.tenant, self.ttl, self.grace, self.isMatched) = (tenant, ttl, grace, isMatched)
        }
    }

    /// The port's tracking ID, which survives a rename, and which no later port gets.
    package var port: Tag
    package var answer: Answer
    /// The name, or a wildcard pattern in place of a name that can't be stored.
    package var name: String

    package static let maxTTL: UInt32 = 86_400
    /// The default of a tenant's `timeouts.domains`, in seconds.
    package static let defaultGrace: UInt32 = 3600
    /// With more names for one answer, patterns are stored instead.
    package static let namesPerAnswer = 16

    package init(_ name: String, _ answer: Answer, at port: Tag) {
        (self.name, self.answer, self.port) = (name, answer, port)
    }

    package var tag: Tag { .names(of: answer, at: port) }
}

extension Tag {
    /// The names for which a port has received an answer.
    package static func names(of answer: ResolvedName.Answer, at port: Tag) -> Tag {
        switch answer {
        case .address(let address):
            let high = mix(port.bits ^ 0xd05a_0000_0000_0049, address.high ^ 0x9e37_79b9_7f4a_7c15)
            return Tag(bits: mix(high ^ address.low, 0xe703_7ed1_a0b4_28db ^ UInt64(address.family.rawValue)))
        case .alias(let target): return Tag(bits: mix(port.bits ^ 0xd05a_0000_0000_004b, stableHash(target)))
        }
    }
}
