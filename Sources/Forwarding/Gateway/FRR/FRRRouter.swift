// SPDX-License-Identifier: Apache-2.0
import Wire

/// Builds a `router bgp` section in FRRouting's language. Settings that are `nil` are left out.
package struct FRRRouter {
    /// An `address-family` section.
    package enum Family: String, CaseIterable {
        case ipv4 = "ipv4 unicast"
        case ipv6 = "ipv6 unicast"
        case evpn = "l2vpn evpn"

        package init(_ family: AddressFamily) { self = family == .ipv4 ? .ipv4 : .ipv6 }
    }

    private let system: UInt32
    /// Settings of each family, and at `nil` those of the router itself.
    private var settings: [Family?: [String]] = [:]

    /// Continues a router that is configured already.
    init(_ system: UInt32) { self.system = system }

    /// Begins a router that needs no policies, activates no family by itself, and balances over paths through different systems.
    package init(_ system: UInt32, identifier: some CustomStringConvertible) {
        self.system = system
        set(
            "bgp router-id \(identifier)", "no bgp ebgp-requires-policy", "no bgp default ipv4-unicast",
            "no bgp network import-check", "bgp bestpath as-path multipath-relax")
    }

    package mutating func set(_ lines: String..., in family: Family? = nil) { settings[family, default: []] += lines }

    /// Adds a neighbor with the settings of its `session`, and activates it in a family with the settings of its `routes`.
    package mutating func neighbor(
        _ name: some CustomStringConvertible, system: UInt32, session: [String?], family: Family, routes: [String?] = []
    ) {
        neighbor(name, system: system, session: session)
        activate(name, in: family, routes: routes)
    }

    mutating func neighbor(_ name: some CustomStringConvertible, system: UInt32, session: [String?]) {
        for case let line? in ["remote-as \(system)"] + session { set("neighbor \(name) \(line)") }
    }

    mutating func activate(_ name: some CustomStringConvertible, in family: Family, routes: [String?]) {
        for case let line? in ["activate"] + routes { set("neighbor \(name) \(line)", in: family) }
    }

    /// The section as a piece that is removed together with its only neighbor.
    func piece(of neighbor: some CustomStringConvertible) -> FRRConfiguration.Piece {
        .init(lines: lines, removal: ["router bgp \(system)", " no neighbor \(neighbor)", "exit"])
    }

    package var lines: [String] {
        var lines = ["router bgp \(system)"] + settings[nil, default: []].map { " \($0)" }
        for family in Family.allCases {
            guard let own = settings[family] else { continue }
            lines += [" address-family \(family.rawValue)"] + own.map { "  \($0)" } + [" exit-address-family"]
        }
        return lines + ["exit"]
    }
}
