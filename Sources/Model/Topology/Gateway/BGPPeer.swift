// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// An external BGP neighbor and its routing policy.
package struct BGPPeer: Sendable, Hashable {
    /// The address, in a network of the uplink unless ``isFar``.
    package var address: IPAddress
    /// The autonomous system; our own for internal BGP.
    package var system: UInt32
    /// Whether the peer is multihop, outside the uplink's network.
    package var isFar = false
    /// Whether the session also carries the routes of the family that ``address`` isn't in.
    package var hasBothFamilies = false
    /// The password of the session (TCP MD5, RFC 2385).
    package var password: String?
    /// Hold time in seconds, within ``holdTimes``.
    package var hold: UInt16 = 9
    /// BFD (RFC 5880), which detects failure before the hold time; `nil` disables it.
    package var liveness: Liveness? = Liveness()
    /// Whether forwarding continues while either end restarts (RFC 4724).
    package var restartsGracefully = true
    /// Import filter; empty accepts all routes.
    package var accepted: [PrefixMatch] = []
    /// Rejected routes. Overrides ``accepted``.
    package var refused: [PrefixMatch] = []
    /// Export filter; empty announces everything.
    package var told: [PrefixMatch] = []
    /// The session ends if the peer sends more routes; `nil`: limited only by capacity.
    package var limit: UInt32?
    /// `LOCAL_PREF` of the peer's routes, valid throughout the autonomous system.
    package var preference: UInt16 = 100
    /// Extra copies of our AS number in the path, which make it less preferred; within ``prependCounts``.
    package var prepend: UInt8 = 0
    /// `MULTI_EXIT_DISC` for the peer, lower is better; `nil` sends none.
    package var metric: UInt32?
    /// Attached to announcements to the peer (RFC 1997).
    package var communities: [BGPCommunity] = []

    /// BFD timers.
    package struct Liveness: Sendable, Hashable {
        /// Milliseconds between packets, within ``intervals``.
        package var interval: UInt32 = 250
        /// The detection multiplier, within ``counts``.
        package var count: UInt8 = 3
        /// Valid range of ``interval``.
        package static let intervals: ClosedRange<UInt32> = 10...60_000
        /// Valid range of ``count``.
        package static let counts: ClosedRange<UInt8> = 2...50

        /// The defaults detect a failure in 750 ms.
        package init() {}
    }

    /// Valid range of ``hold``, in seconds.
    package static let holdTimes: ClosedRange<UInt16> = 3...65_535
    /// Valid range of ``prepend``.
    package static let prependCounts: ClosedRange<UInt8> = 0...16
    /// Valid range of ``limit``.
    package static let limits: ClosedRange<UInt32> = 1...1_000_000
    /// Valid range of ``preference``.
    package static let preferences: ClosedRange<UInt16> = 0...4095
    /// Maximum entries in each list.
    package static let mostListed = 256
    /// The longest password, in bytes.
    package static let longestPassword = 80

    /// The first command format with ``hasBothFamilies``.
    package static let bothFamiliesFormat: UInt8 = 16

    /// The address families whose routes the session carries.
    package var families: [AddressFamily] { hasBothFamilies ? [.ipv4, .ipv6] : [address.family] }

    package init(_ address: IPAddress, system: UInt32) {
        self.address = address
        self.system = system
    }
}

/// Matches the networks within a prefix by their length.
package struct PrefixMatch: Sendable, Hashable, CustomStringConvertible {
    package var prefix: Prefix
    package var lengths: ClosedRange<Int>

    /// As in `10.0.0.0/8`, `10.0.0.0/8 le 24` or `10.0.0.0/8 ge 16 le 24`.
    package var description: String {
        var text = "\(prefix)"
        if lengths.lowerBound > prefix.length { text += " ge \(lengths.lowerBound)" }
        if lengths.upperBound > lengths.lowerBound || lengths.upperBound > prefix.length {
            text += " le \(lengths.upperBound)"
        }
        return text
    }

    /// Parses ``description``. `ge` alone includes all longer prefixes.
    package init?(_ text: String) {
        let words = text.split(separator: " ").map(String.init)
        guard let first = words.first, let prefix = try? Prefix(parsing: first), words.count % 2 == 1 else {
            return nil
        }
        var (low, high): (Int?, Int?)
        for place in stride(from: 1, to: words.count, by: 2) {
            guard let number = Int(words[place + 1]) else { return nil }
            switch words[place] {
            case "ge" where low == nil: low = number
            case "le" where high == nil: high = number
            default: return nil
            }
        }
        let lower = low ?? prefix.length
        let upper = high ?? (low == nil ? prefix.length : prefix.family.width)
        guard lower >= prefix.length, upper >= lower, upper <= prefix.family.width else { return nil }
        self.init(prefix, lower...upper)
    }

    package init(_ prefix: Prefix, _ lengths: ClosedRange<Int>) {
        self.prefix = prefix
        self.lengths = lengths
    }
}

/// A standard or large BGP community.
package struct BGPCommunity: Sendable, Hashable, CustomStringConvertible {
    /// The autonomous system that defines the community.
    package var system: UInt32
    package var value: UInt32
    /// The third part of a large community (RFC 8092).
    package var detail: UInt32?

    init(system: UInt32, value: UInt32, detail: UInt32? = nil) {
        (self.system, self.value, self.detail) = (system, value, detail)
    }

    /// `65001:77`, or a large one `4200000001:1:2`.
    package var description: String { "\(system):\(value)" + (detail.map { ":\($0)" } ?? "") }

    /// Parses ``description``.
    package init?(_ text: String) {
        let names = ["no-export": 0xff01, "no-advertise": 0xff02] as [String: UInt32]
        if let value = names[text] {
            (system, self.value) = (65535, value)
            return
        }
        let numbers = text.split(separator: ":", omittingEmptySubsequences: false).map { UInt32($0) }
        guard numbers.count == 2 || numbers.count == 3, let first = numbers[0], let second = numbers[1] else {
            return nil
        }
        if numbers.count == 3 {
            guard let third = numbers[2] else { return nil }
            detail = third
        } else if first > 0xffff || second > 0xffff {
            return nil
        }
        (system, value) = (first, second)
    }
}

extension BGPPeer: Record {
    package static let blank = BGPPeer(.blank, system: 0)
    package static let spelling = Spelling.lists
    package static let fields: [Field] = [
        Field(
            "address", \.address, .address, "Peer address. Must be in a subnet of the port, unless the peer is multihop"
        ).required().identifyingItem(),
        Field("as", \.system, .system, "AS number of the peer").required(),
        Field("multihop", \.isFar, .flag, "Multihop: the peer is not directly connected").inAPI("far"),
        Field("bothFamilies", \.hasBothFamilies, .flag, "Exchanges both IPv4 and IPv6 routes in this session").since(
            bothFamiliesFormat),
        Field("password", \.password, .optional(.checked("up to 80 characters") { !$0.isEmpty }), "TCP MD5 password")
            .secret(
                "hidden"),
        Field("hold", \.hold, .seconds(holdTimes), "Hold time in seconds"),
        Field(
            "bfd", \.liveness, bfd,
            "BFD interval (10 to 60000 ms, at least 50 with `frr`) and multiplier (2 to 50). Not for multihop"),
        Field("gracefulRestart", \.restartsGracefully, .flag, "Keeps routes while a routing daemon restarts"),
        Field("accept", \.accepted, matches, "Import filter: prefixes to accept from the peer").usually("all"),
        Field("refuse", \.refused, matches, "Import filter: prefixes to always reject"),
        Field("export", \.told, matches, "Export filter: prefixes to advertise to the peer").inAPI("tell").usually(
            "all"),
        Field("defaultOnly", \.acceptsOnlyDefault, .flag, "Accepts only default routes from the peer").excludes(
            "accept"),
        Field(
            "limit", \.limit, .optional(.number(limits)),
            "Prefix limit: the session closes if the peer sends more routes"),
        Field(
            "preference", \.preference, .number(preferences),
            "`LOCAL_PREF` of routes from the peer; the highest is preferred"),
        Field("prepend", \.prepend, .number(prependCounts), "Number of times to prepend the local AS to the AS path"),
        Field(
            "metric", \.metric, .optional(.number(0...UInt32.max)),
            "`MULTI_EXIT_DISC` (MED) of routes advertised to the peer"),
        Field("communities", \.communities, .list(community), "BGP communities to attach to advertised routes"),
    ]

    private static let matches = Form<[PrefixMatch]>.list(
        .described("10.0.0.0/8, or 10.0.0.0/8 ge 16 le 24") { PrefixMatch($0) })
    private static let community = Form<BGPCommunity>.described("65001:77, 4200000001:1:2, no-export or no-advertise") {
        BGPCommunity($0)
    }
    private static let bfd = Form<Liveness?>("true, false, milliseconds, or [milliseconds, count]", .any) {
        value, scope in
        var liveness = Liveness()
        if let isOn = Reading(scope.reading.dialect).read(.flag, value, "", "") { return .some(isOn ? liveness : nil) }
        let items = value.items
        guard items.count <= 2,
            let interval = Reading(scope.reading.dialect).read(.milliseconds(Liveness.intervals), items.first, "", "")
        else {
            scope.mistake(
                value, "bfd is \(value.words())",
                "write true, false, or an interval in milliseconds and a multiplier, such as [100, 3]")
            return nil
        }
        liveness.interval = interval
        if items.count == 2, let count = Form.number(Liveness.counts).read(items[1], scope) { liveness.count = count }
        return liveness
    } write: { liveness, _ in
        liveness.map { .array([.integer(Int($0.interval)), .integer(Int($0.count))]) } ?? false
    }

    /// Only read: it is written as `accept`.
    private var acceptsOnlyDefault: Bool {
        get { false }
        set { if newValue { accepted = [PrefixMatch(.all(.ipv4), 0...0), PrefixMatch(.all(.ipv6), 0...0)] } }
    }

    package var caption: String? { address.description }

    /// The peer in words. A short hash shows that the password changed, without revealing it.
    package var text: String {
        var peer = self
        peer.password = password.map { "no. \(stableHash($0) % 4096)" }
        return peer.value(.manifest).words(items: " and ", members: ", ")
    }
}
