// SPDX-License-Identifier: Apache-2.0

// Strings that look like messages but are part of a protocol: released versions send, parse or store them. Rewording one
// breaks clusters with mixed versions. Convert them to the types below where they arrive, and branch only on those types.
// `ReleasedTextTests` pins them. The console, which can't import this file, decodes its share in `core/released.js`.

/// Why a node refuses a connection from a peer. The handshake carries the reason only as text.
package enum PeerRefusal: Sendable, Equatable {
    /// Another host runs with the same node ID.
    case duplicateID
    /// The peer was removed from the cluster.
    case removed
    /// The peer reused a start number. `latest` is the highest number that the refusing node knows.
    case outdatedStart(latest: UInt64, isRestored: Bool)
    case other

    private static let startMarker = "has already run start "
    private static let restoredMarker = "restored disk"

    /// How the message must begin. An explanation in any wording may follow.
    package var prefix: String {
        switch self {
        case .duplicateID: "copied id: "
        case .removed: "revoked: node "
        case .outdatedStart(let latest, let isRestored):
            "\(isRestored ? Self.restoredMarker : "repeated start"): this node \(Self.startMarker)\(latest)"
        case .other: ""
        }
    }

    package init(message: String) {
        // The upper bound leaves room to increment the number.
        if let marker = message.firstRange(of: Self.startMarker),
            let latest = UInt64(message[marker.upperBound...].prefix { $0.isASCII && $0.isNumber }), latest < 1 << 62
        {
            self = .outdatedStart(latest: latest, isRestored: message.contains(Self.restoredMarker))
        } else {
            self = [.duplicateID, .removed].first { message.hasPrefix($0.prefix) } ?? .other
        }
    }
}

/// Refusals of a join request that have no HTTP status or problem type of their own.
package enum JoinRefusal: String, Sendable, CaseIterable {
    case missingCAKey = "this node does not have the key of the authority"

    /// - Parameter detail: the `detail` field of the error response.
    package init?(detail: String) {
        guard let refusal = Self.allCases.first(where: { detail.contains($0.rawValue) }) else { return nil }
        self = refusal
    }
}

/// The identity that makes a change. The Raft log and the history store its description.
package enum Principal: Sendable, Equatable, CustomStringConvertible {
    case node(String)
    case key(String)
    case certificate(String)
    /// The cluster itself, which rolls back unconfirmed changes.
    case cluster
    /// A client of a node's Unix socket.
    case localOperator
    /// The controller and the pods of a tenant's Kubernetes cluster.
    case kubernetes(tenant: String)
    case other(String)

    package var description: String {
        switch self {
        case .node(let name): "node \(name)"
        case .key(let name): "key \(name)"
        case .certificate(let name): "certificate \(name)"
        case .cluster: Topology.cluster
        case .localOperator: "the local operator"
        case .kubernetes(let tenant): "kubernetes \(tenant)"
        case .other(let text): text
        }
    }

    package init(_ text: String) {
        let name = String(text.drop { $0 != " " }.dropFirst())
        let candidates: [Principal] = [
            .node(name), .key(name), .certificate(name), .cluster, .localOperator, .kubernetes(tenant: name),
        ]
        self = candidates.first { $0.description == text } ?? .other(text)
    }

    package var isNode: Bool { if case .node = self { true } else { false } }
    package var isKubernetes: Bool { if case .kubernetes = self { true } else { false } }
}

/// Who made a change, and from where. Stored as in `key deploy (192.0.2.7)`.
package struct ChangeAuthor: Sendable, Equatable, CustomStringConvertible {
    package var principal: Principal
    package var origin: String?

    package init(_ principal: Principal, origin: String?) { (self.principal, self.origin) = (principal, origin) }

    package init(stored text: String) {
        let bytes = Array(text.utf8)
        let end = bytes.indices.dropLast().first {
            bytes[$0] == UInt8(ascii: " ") && bytes[$0 + 1] == UInt8(ascii: "(")
        }
        principal = Principal(String(decoding: bytes[..<(end ?? bytes.count)], as: UTF8.self))
        origin = end.map { String(decoding: bytes[($0 + 2)...].dropLast(), as: UTF8.self) }
    }

    package var description: String { origin.map { "\(principal) (\($0))" } ?? principal.description }
}

/// The name of a rule list in rule counters and metrics, such as `chain acme/web`.
package struct RuleListName: Sendable, Hashable, CustomStringConvertible {
    /// What holds the rules.
    package enum Kind: String, Sendable {
        case chain, nat, vip
        case securityGroup = "group"
    }

    package var kind: Kind
    /// For the built-in rules of a port with several security groups, the name lists them all: `db, web`.
    package var path: DevicePath

    package init(_ kind: Kind, _ path: DevicePath) { (self.kind, self.path) = (kind, path) }

    package init?(_ text: String) {
        let parts = text.split(maxSplits: 2) { $0 == " " || $0 == "/" }.map(String.init)
        guard parts.count == 3, let kind = Kind(rawValue: parts[0]) else { return nil }
        self.init(kind, DevicePath(tenant: parts[1], name: parts[2]))
    }

    package var description: String { "\(kind.rawValue) \(path)" }
}

/// The `state` of a port binding in a node's status.
package enum BindingState: String, Sendable {
    case disabled
    case linkDown = "link down"
}

/// The `verdict` of a trace.
package enum TraceVerdict: Sendable, CustomStringConvertible {
    case forwarded(copies: Int)
    case awaitingNeighbor(address: String)
    case dropped(reason: String, notifiesSender: Bool)
    case answered
    case consumed
    case leftTenant

    package var description: String {
        switch self {
        case .forwarded(let copies): copies == 1 ? "forward" : "forward, \(copies) copies"
        case .awaitingNeighbor(let address): "wait for the MAC of \(address)"
        case .dropped(let reason, let notifiesSender):
            "drop: \(reason)" + (notifiesSender ? ", and tell the sender" : "")
        case .answered: "answered"
        case .consumed: "consumed"
        case .leftTenant: "leaves the tenant"
        }
    }
}

/// Released strings that need no type of their own.
package enum ReleasedText {
    /// The kind of the history events that confirm or undo a revision.
    package static let revisionEventKind = "revision"

    /// The drop reason of packets addressed to a router or bridge itself, which aren't lost.
    package static let consumedDropReason = "consumed"

    /// The datapath counters of packets and requests that a host failed to handle.
    package static let failureCounters: Set<String> = [
        "upcalls lost", "upcall overflows", "refused", "last refusal", "not learned, full", "parking full",
        "flow table full", "rate limited", "connections refused, full", "ended addresses forgotten, full",
        "translations refused, full", "ports not found at once", "rules not logged, too many",
    ]

    /// An alarm as a node's status repeats it under `problems`.
    package static func alarm(cause: String, remedy: String) -> String { "\(cause): \(remedy)" }

    /// The cause of an unbound port in a host summary. The receiving node hides the reason from tenants.
    ///
    /// - Parameter summary: must contain no colon.
    package static func unboundPort(summary: String, reason: String) -> String { "\(summary): \(reason)" }

    package static func summary(ofUnboundPort cause: String) -> String { String(cause.prefix { $0 != ":" }) }

    /// The text of a security group rule in rule counters, which have no field for the direction.
    package static func securityRule(_ rule: String, isIngress: Bool) -> String {
        "lets \(isIngress ? "in" : "out") \(rule)"
    }

    /// The text of the default rule of security groups in rule counters.
    package static func defaultDeny(isIngress: Bool) -> String { "drop, no group lets it \(isIngress ? "in" : "out")" }
}
