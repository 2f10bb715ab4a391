// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// A router's NAT configuration.
///
/// Destinations are translated before filtering and routing, sources afterwards. Filters therefore see the machines'
/// own addresses in both directions.
package struct Translation: Sendable, Hashable {
    /// Rules for the first packet of a connection; the first match wins for each side. The result lasts as long as both
    /// the connection and a rule for it exist.
    package var rules: [TranslationRule] = []
    /// Addresses that stand for one machine each.
    package var floating: [FloatingAddress] = []

    package var virtual: [VirtualAddress] = []
    /// Not stored: the published ports, as this host serves them.
    package var published: [Frontend] = []
    /// Not stored: the entry addresses that this host sends published ``VIP``s to.
    package var vipEntries: [IPAddress] = []
    /// Not stored: see ``PodNetwork/nodeAddresses``. The router itself translates the NodePorts and hostPorts of these.
    package var nodeAddresses: [IPAddress] = []

    package static let rulesPerRouter = 1024
    package static let floatingPerRouter = 4096

    package init() {}

    /// Additional addresses that the router answers for in its networks: SNAT, port-forwarding, floating and virtual
    /// addresses.
    package var answered: Set<IPAddress> {
        var answered = Set(floating.map(\.address)).union(virtual.map(\.address))
        for rule in rules {
            switch rule.action {
            case .source(let target): answered.formUnion((0..<target.count).map(target.address))
            case .destination:
                guard let match = rule.condition.destinations, !match.isInverted, !rule.condition.isInverted else {
                    continue
                }
                answered.formUnion(match.value.filter { $0.length == $0.family.width }.map(\.address))
            case .masquerade, .accept: break
            }
        }
        // Entry addresses have routes to their hosts.
        return answered.filter { !Transit.isEntry($0) }
    }

    /// Whether nothing is translated.
    package var isEmpty: Bool { rules.isEmpty && floating.isEmpty && virtual.isEmpty && published.isEmpty }
}

/// A floating IP: stateless one-to-one NAT for all protocols, in both directions.
package struct FloatingAddress: Sendable, Hashable {
    /// The external address.
    package var address: IPAddress
    package var target: IPAddress
    /// The router's external port. Default: the port whose network contains ``address``.
    package var port: String?

    package init(_ address: IPAddress, target: IPAddress, port: String? = nil) {
        self.address = address
        self.target = target
        self.port = port
    }
}

/// A NAT rule for the connections that match a condition.
package struct TranslationRule: Sendable, Hashable {
    /// The translation to apply.
    package enum Action: Sendable, Hashable {
        /// The destination becomes one of these: port forwarding.
        case destination(TranslationTarget)
        /// The source becomes one of these, with a port that no other connection has.
        case source(TranslationTarget)
        /// The source becomes the address of the port that the packet leaves by, with one of these ports.
        case masquerade(PortRange?)
        /// Translates nothing and skips later rules.
        case accept
    }

    /// Names the rule in its router.
    package var id: String
    /// May use only fields that are constant within a connection.
    package var condition: Condition
    package var action: Action
    package var comment: String?

    package init(id: String, condition: Condition = Condition(), action: Action) {
        self.id = id
        self.condition = condition
        self.action = action
    }
}

/// Addresses and ports to translate to.
package struct TranslationTarget: Sendable, Hashable {
    package var first: IPAddress
    /// The last, not before the first.
    package var last: IPAddress
    /// The ports; `nil` leaves a destination's as it is, and takes a source's from ``PortRange/translation``.
    package var ports: PortRange?

    package static let addressesPerTarget = 256

    package init(_ first: IPAddress, _ last: IPAddress? = nil, ports: PortRange? = nil) {
        self.first = first
        self.last = last ?? first
        self.ports = ports
    }

    /// The number of addresses. Counting stops beyond ``addressesPerTarget``.
    package var count: Int {
        guard first.family == last.family, first <= last else { return 0 }
        let distance: UInt64
        if first.family == .ipv4 {
            distance = (last.high - first.high) >> 32
        } else {
            guard last.high == first.high else { return TranslationTarget.addressesPerTarget + 1 }
            distance = last.low - first.low
        }
        return Int(min(distance, UInt64(TranslationTarget.addressesPerTarget))) + 1
    }

    /// One of the addresses; `index` is below ``count``.
    package func address(_ index: Int) -> IPAddress { first.advanced(by: index) }
}

extension PortRange {
    /// Default SNAT ports: all but the well-known ports.
    package static let translation = PortRange(1024, 65_535)
}

/// Blocks of an address's SNAT ports. A block belongs to one host at a time.
package enum PortBlock {
    /// Ports of a block.
    package static let size = 64
    /// Blocks of an address.
    package static let count: UInt32 = 1024

    package static func block(of port: UInt16) -> UInt32 { UInt32(port) / UInt32(size) }

    /// Blocks that hold ports of a range.
    package static func blocks(of range: PortRange) -> Range<UInt32> {
        UInt32(range.first) / UInt32(size)..<UInt32(range.last) / UInt32(size) + 1
    }

    /// Ports of blocks, which are in ascending order.
    package static func ranges(of blocks: [UInt32]) -> [PortRange] {
        var ranges: [PortRange] = []
        for block in blocks {
            let (first, last) = (Int(block) * size, min(Int(block) * size + size - 1, 0xffff))
            guard let first = UInt16(exactly: first), let last = UInt16(exactly: last) else { continue }
            if let before = ranges.last, first > 0, before.last == first - 1 {
                ranges[ranges.count - 1].last = last
            } else {
                ranges.append(PortRange(first, last))
            }
        }
        return ranges
    }

    /// The name of the lease pool for a router's address.
    package static func pool(_ address: IPAddress, of router: DevicePath) -> String { "nat/\(router)/\(address)" }

    /// The router whose deletion ends the leases of a pool.
    package static func owner(of pool: String) -> ObjectKey? {
        read(pool: pool).map { ObjectKey(Router.kind, $0.router) }
    }

    /// Parses ``pool(_:of:)``.
    package static func read(pool: String) -> (router: DevicePath, address: IPAddress)? {
        let parts = pool.split(separator: "/", omittingEmptySubsequences: false)
        guard parts.count == 4, parts[0] == "nat", let address = IPAddress(String(parts[3])),
            let router = DevicePath("\(parts[1])/\(parts[2])")
        else { return nil }
        return (router, address)
    }
}

extension TranslationRule: Record {
    package static let blank = TranslationRule(id: "", action: .accept)
    package static let spelling = Spelling("TranslationRule")
    package static let fields: [Field] = [
        Field("id", \.id, .name, "ID shown in command output").usually("its position in the list"),
        Field("match", \.condition, Condition.inRule, "Connections that the rule matches").inline().usually("all"),
        Field("action", \.action, actions, "NAT action for matching connections").required(),
        Field("description", \.comment, .optional(.line), "Free-form description").since(Rule.descriptionFormat),
    ]

    private static let actions = Form<Action>.described(
        "dnat ADDRESS [port PORT], snat ADDRESS [port PORTS], masquerade or accept",
        .string(
            pattern:
                "^((dnat|snat) [0-9A-Fa-f.:]+(-[0-9A-Fa-f.:]+)?|masquerade)( port [0-9]{1,5}(-[0-9]{1,5})?)?$|^accept$"),
        parse: Action.init)
}

extension FloatingAddress: Record {
    package static let blank = FloatingAddress(.blank, target: .blank)
    package static let spelling = Spelling("FloatingAddress", short: "target")
    package static let fields: [Field] = [
        Field("address", \.address, .address, "The floating (external) IP address").required().only(in: .api),
        Field("target", \.target, .address, "Internal IP address of the workload").required(),
        Field("port", \.port, .optional(.name), "Router port that faces the external network").usually(
            "the port whose network contains the address, or the host of a provider address"
        ).mentioning(.ownPort),
    ]

    private static let (one, list) = (Form<Self>.record(), Form<[Self]>.records())

    /// The floating addresses of a router: a list in the API, a map by address in manifests.
    static let all = Form<[Self]>("map", list.schema, keys: list.keys) { value, scope in
        func read(_ member: Value.Member) -> Self? {
            guard let address = Form.address.read(member.name, scope) else { return nil }
            return scope.reading.read(one, member.value, "\(scope.object) \(address)", "target").map {
                Self(address, target: $0.target, port: $0.port)
            }
        }
        let found =
            scope.reading.dialect == .api
            ? list.read(value, scope) : scope.reading.members(value, scope.object).compactMap(read)
        return found?.sorted { $0.address < $1.address }
    } write: { all, style in
        if style.dialect == .api { return list.write(all, style) }
        return Value(
            .object(all.map { .init("\($0.address)", $0.port == nil ? .string("\($0.target)") : $0.value(style)) }))
    }
}
