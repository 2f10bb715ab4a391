// SPDX-License-Identifier: Apache-2.0
import Fields
import Wire

/// What a router says of itself to routers outside, by all of its uplinks alike (BGP-4, RFC 4271).
package struct BGPSpeaker: Sendable, Hashable {
    /// Its autonomous system (RFC 6793).
    package var system: UInt32
    /// Its identifier; `nil`: each uplink has its own, its first IPv4 address.
    package var identifier: IPv4Address?
    /// Destinations behind it that others are told of.
    package var announced: [Announcement] = []
    /// Routes of equal cost to one destination by one uplink, at most; ``pathCounts``.
    package var maxPaths: UInt8 = 8
    /// Whether a host with uplinks of its own sends by these, as long as none elsewhere costs less; otherwise by all alike.
    package var prefersNear = false
    /// How long an uplink that is cut off from the other hosts goes on announcing, milliseconds; ``patienceTimes``.
    package var patience: UInt32 = 100
    /// How long an uplink whose host hears of no leader goes on announcing, milliseconds; ``patienceTimes``. What the host knows stays
    /// right for a while: others can't change it either, unless the host is left behind.
    package var leaderless = usualLeaderless

    /// What ``leaderless`` is unless said.
    static let usualLeaderless: UInt32 = 60_000

    /// What ``maxPaths`` may be.
    package static let pathCounts: ClosedRange<UInt8> = 1...32
    /// What ``patience`` and ``leaderless`` may be, milliseconds.
    package static let patienceTimes: ClosedRange<UInt32> = 0...3_600_000
    /// Of one router, at most.
    package static let mostAnnounced = 1024

    /// A router of an autonomous system that announces nothing.
    package init(system: UInt32) { self.system = system }

    /// Whether a number may be that of an autonomous system: 0, 23456 and the last ones are reserved (RFC 7607, 6793, 7300).
    package static func isSystem(_ number: UInt32) -> Bool {
        number != 0 && number != 23456 && number != 65535 && number != .max
    }
}

/// Destinations that a router announces.
package struct Announcement: Sendable, Hashable {
    /// In what pieces.
    package enum Form: String, Sendable, CaseIterable {
        /// All of it as one, as long as the router has any of it.
        case whole
        /// Each network and each address that the router has there.
        case each
        /// Each floating address there of a machine on the uplink's own host: what is for it comes there straight.
        case local
    }

    package var prefix: Prefix
    package var form: Form

    /// Destinations, as one unless said.
    package init(_ prefix: Prefix, _ form: Form = .whole) {
        self.prefix = prefix
        self.form = form
    }
}

extension Announcement: CustomStringConvertible {
    /// As in `203.0.113.0/24` or `203.0.113.0/24 each`.
    package var description: String { "\(prefix)" + (form == .whole ? "" : " \(form.rawValue)") }

    /// Reads what ``description`` writes.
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
        Field("as", \.system, .system, "Autonomous system of the router").required(),
        Field("id", \.identifier, .optional(identifiers), "Router identifier").usually("each uplink's first address"),
        Field("announce", \.announced, .list(announcement), "Networks to announce; 1024 at most"),
        Field("maxPaths", \.maxPaths, .number(pathCounts), "Equal routes of one uplink"),
        Field("near", \.prefersNear, .flag, "Hosts with uplinks prefer their own"),
        Field("patience", \.patience, .number(patienceTimes), "Milliseconds that a host announces when it is cut off"),
        Field("leaderless", \.leaderless, .number(patienceTimes), "Milliseconds that it announces without a leader"),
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
