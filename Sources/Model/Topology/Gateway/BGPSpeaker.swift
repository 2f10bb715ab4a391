// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// A router's BGP settings, common to all its uplinks (BGP-4, RFC 4271).
package struct BGPSpeaker: Sendable, Hashable {
    /// The autonomous system (RFC 6793).
    package var system: UInt32
    /// The router ID. Default: each uplink's first IPv4 address.
    package var identifier: IPv4Address?
    package var announced: [Announcement] = []
    /// Maximum equal-cost routes per destination and uplink, within ``pathCounts``.
    package var maxPaths: UInt8 = 8
    /// Whether a host prefers its local uplinks unless a remote one is cheaper. Otherwise it uses all equally.
    package var prefersNear = false
    /// Milliseconds that an uplink keeps announcing while cut off from other hosts, within ``patienceTimes``.
    package var patience: UInt32 = 100
    /// Milliseconds that an uplink keeps announcing without a leader, within ``patienceTimes``. The host's topology
    /// stays valid for a while: other hosts can't change it either, unless they have a leader.
    package var leaderless = usualLeaderless

    /// Default of ``leaderless``.
    static let usualLeaderless: UInt32 = 60_000

    /// Valid range of ``maxPaths``.
    package static let pathCounts: ClosedRange<UInt8> = 1...32
    /// Valid range of ``patience`` and ``leaderless``, in milliseconds.
    package static let patienceTimes: ClosedRange<UInt32> = 0...3_600_000
    /// Limit per router.
    package static let mostAnnounced = 1024

    package init(system: UInt32) { self.system = system }

    /// Whether a number may be that of an autonomous system: 0, 23456 and the last ones are reserved (RFC 7607, 6793, 7300).
    package static func isSystem(_ number: UInt32) -> Bool {
        number != 0 && number != 23456 && number != 65535 && number != .max
    }
}

/// Destinations that a router announces.
package struct Announcement: Sendable, Hashable {
    /// The granularity of an announcement.
    package enum Form: String, Sendable, CaseIterable {
        /// One aggregate, while the router has any part of the prefix.
        case whole
        /// Each of the router's networks and addresses within the prefix.
        case each
        /// Each floating address in the prefix whose machine is on the uplink's host, so that traffic arrives directly.
        case local
    }

    package var prefix: Prefix
    package var form: Form

    package init(_ prefix: Prefix, _ form: Form = .whole) {
        self.prefix = prefix
        self.form = form
    }
}

extension Announcement: CustomStringConvertible {
    /// As in `203.0.113.0/24` or `203.0.113.0/24 each`.
    package var description: String { "\(prefix)" + (form == .whole ? "" : " \(form.rawValue)") }

    /// Parses ``description``.
    package init?(_ text: String) {
        let words = text.split(separator: " ").map(String.init)
        guard let first = words.first, let prefix = try? Prefix(parsing: first), words.count <= 2 else { return nil }
        guard let form = words.count == 2 ? Form(rawValue: words[1]) : .whole else { return nil }
        self.init(prefix, form)
    }
}

extension BGPSpeaker: Record {
    package static let blank = BGPSpeaker(system: 0)
    package static let spelling = Spelling.lists
    package static let fields: [Field] = [
        Field("as", \.system, .system, "AS number of the router").required(),
        Field("id", \.identifier, .optional(identifiers), "BGP router ID").usually("each uplink's first address"),
        Field("announce", \.announced, .list(announcement), "Networks to advertise; 1024 at most"),
        Field("maxPaths", \.maxPaths, .number(pathCounts), "Maximum number of ECMP paths per uplink"),
        Field("near", \.prefersNear, .flag, "Hosts prefer their local uplinks over equal-cost remote uplinks"),
        Field(
            "patience", \.patience, .milliseconds(patienceTimes),
            "Milliseconds that a gateway keeps advertising routes after it loses all tunnels, if another gateway can take over"
        ),
        Field(
            "leaderless", \.leaderless, .milliseconds(patienceTimes),
            "Milliseconds that a gateway keeps advertising routes without a Raft leader, if another gateway can take over"
        ),
    ]

    private static let identifiers = Form<IPv4Address>.described("an IPv4 address") {
        IPv4Address($0).flatMap { $0.bits == 0 ? nil : $0 }
    }
    private static let announcement = Form<Announcement>.described("NETWORK, NETWORK each, or NETWORK local") {
        Announcement($0)
    }
}

extension Form<UInt32> {
    static let system = described("an AS number such as 65001") {
        UInt32($0).flatMap { BGPSpeaker.isSystem($0) ? $0 : nil }
    }
}
