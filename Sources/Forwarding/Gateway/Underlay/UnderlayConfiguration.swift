// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Configuration of BIRD 2 for the host itself. Learned routes go into the host's main table, with the host's own address as preferred
/// source. Only the host's own addresses are announced.
struct UnderlayConfiguration {
    let plan: UnderlayPlan
    /// Path prefix of the daemon's files.
    let files: String
    /// Network card and own address for each peer that can be reached.
    let cards: [IPAddress: BirdPeers.LocalEnd]
    /// File with the operator's own configuration.
    let snippet: String?

    /// Size at which BIRD rotates its log, bytes.
    private static let longestLog = 1 << 20

    /// Text of the configuration file.
    var text: String {
        var lines = tables(.ipv4) + tables(.ipv6)
        lines +=
            BirdPeers(
                peers: plan.peers, system: plan.speaker.system,
                announced: "proto = \"own4\" || proto = \"own6\"", localEnd: { cards[$0.address] },
                singlePeerFamilies: singlePeerFamilies,
                isAmongOthers: true
            ).lines
        return BirdText.file(
            for: "the host itself", log: "\"\(files).log\" \(Self.longestLog) \"\(files).log.old\"",
            identifier: plan.identifier, lines + patience, snippet: snippet)
    }

    /// Address families with a single peer, which is then the only route to other hosts. Empty with an operator's own configuration,
    /// because its routes aren't known.
    private var singlePeerFamilies: Set<AddressFamily> {
        if plan.snippet != nil { return [] }
        return Set(
            [AddressFamily.ipv4, .ipv6].filter { family in plan.peers.count { $0.families.contains(family) } == 1 })
    }

    /// After a restart, BIRD removes kernel routes that weren't learned again, as soon as no session announces further ones. Some routers
    /// never announce that. This session has no peer, so it delays the removal until `graceful restart wait` is over.
    private var patience: [String] {
        [
            "protocol bgp patience {", "  local 127.0.0.1 as \(plan.speaker.system); strict bind yes;",
            "  neighbor 127.0.0.2 as \(plan.speaker.system); passive; graceful restart on;",
            "  ipv4 { import none; export none; };", "}",
        ]
    }

    private func tables(_ family: AddressFamily) -> [String] {
        let own = plan.loopbacks.filter { $0.family == family }
        let reached = [
            "if source = RTS_DEVICE || proto = \"own\(family.rawValue)\" then reject",
            own.first.map { "krt_prefsrc = \($0)" },
        ]
        return BirdText.routes("own", family, own.map { "\($0)/\(family.width) via \"lo\"" })
            + BirdText.kernel("host", family, paths: Int(plan.speaker.maxPaths), filter: "reached", reached)
    }
}
