// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Netlink

/// Creates, repairs and removes host bridges and ``GuestRelay``s. Its methods block.
///
/// A host bridge is always down, so it forwards nothing, with or without a node. An nftables chain takes a guest's frames to its
/// relay before the bridge sees them. That can't be a tc filter: hypervisors replace the qdiscs of their interfaces, and
/// their rate limits must run first. If the chain is flushed, frames end at the bridge again.
package struct HostBridgeWriter: Sendable {
    private static let relayTable = NFTables.Table(.netdev, "selvage_guests")
    private static let guardTable = NFTables.Table(.bridge, "selvage_guests")

    private let route: RouteNetlink
    /// Guard chains that this kernel lacks a module for. Each attempt would run modprobe.
    private var unsupportedGuards: Set<String> = []
    private var closedLinks: Set<Int32> = []
    private var turn: Int32 = 0
    private static let turns: Int32 = 16

    package init() throws { route = try RouteNetlink() }

    package func survey() throws -> HostBridgeSurvey { try HostBridgeSurvey(route) }

    /// Returns the errors by bridge.
    ///
    /// - Parameter mtus: the wanted bridges, with the MTU that hypervisors copy to their guests.
    package mutating func writeBridges(_ mtus: [String: Int], _ survey: HostBridgeSurvey) -> [String: String] {
        var failures: [String: String] = [:]
        var guarded = Set(mtus.keys)
        for (name, mtu) in mtus {
            do { try writeBridge(name, mtu: mtu, survey.links[name]) } catch { failures[name] = "\(error)" }
        }
        for link in survey.links.all where link.isHostBridge && mtus[link.name] == nil {
            let isUsedByHost = survey.refusal(of: link.name) != nil
            // Without the bridge its guests would reach the host, and an undo couldn't reconnect them.
            if isUsedByHost ? survey.hasOnlyGuests(link.name) : !survey.members(of: link.name).isEmpty {
                if link.has(.up) {
                    DroppedErrors.unlessGone("guests can bypass the virtual network") { try route.setDown(link.name) }
                }
                guarded.insert(link.name)
                continue
            }
            DroppedErrors.unlessGone("an unused host bridge is left behind") {
                if link.alias == HostBridgeSurvey.createdAlias, !isUsedByHost { return try route.remove(link.name) }
                setSysctl(
                    "net/ipv6/conf/\(link.name)/disable_ipv6", sysctlValue("net/ipv6/conf/default/disable_ipv6") ?? "0")
                try route.setAlias(link.name, "")
            }
        }
        writeGuards(of: guarded)
        return failures
    }

    private func writeBridge(_ name: String, mtu: Int, _ link: RouteNetlink.Link?) throws {
        if link == nil { try route.addBridge(name) }
        if link?.has(.up) == true { try route.setDown(name) }
        if link?.isHostBridge != true {
            // If another program brings it up, a guest's router advertisement must not give it an address.
            setSysctl("net/ipv6/conf/\(name)/disable_ipv6", "1")
            try route.keepLinkLocalFramesFromHost(ofBridge: name)
            try route.setAlias(name, link == nil ? HostBridgeSurvey.createdAlias : HostBridgeSurvey.existingAlias)
        }
        if link?.mtu != UInt32(mtu) { try route.setMTU(name, mtu) }
    }

    /// A second barrier for the two ways past a bridge that is down: somebody brings it up while no node runs, or a guest
    /// sends IP to a link-local MAC. Linux bridges pass such frames to the host, and so do Proxmox's firewall bridges.
    private mutating func writeGuards(of bridges: Set<String>) {
        let (table, prerouting, input): (_, UInt32, UInt32) = (Self.guardTable, 0, 1)
        var chains: [String: [NetlinkMessage]] = [:]
        func drop(_ name: String, at hook: UInt32, _ rules: [[NFTMatch]]) {
            guard !unsupportedGuards.contains(name) else { return }
            chains[name] =
                [table.chain(name, hook: hook, priority: -400)] + rules.map { table.rule(in: name, $0, accepts: false) }
        }
        for name in bridges {
            drop("closed_" + name, at: prerouting, [[NFTMatch(.inputBridgeName, bytes: name.utf8 + [0])]])
        }
        if !bridges.isEmpty {
            let isLinkLocal = NFTMatch(
                .linkHeader(offset: 0), bytes: [0x01, 0x80, 0xc2, 0, 0, 0], mask: [0xff, 0xff, 0xff, 0xff, 0xff, 0xf0])
            // IPv4, ARP, IPv6 and VLAN tags. STP, LACP, LLDP and 802.1X of the host's other bridges pass.
            let types: [UInt16] = [0x0800, 0x0806, 0x86dd, 0x8100, 0x88a8]
            drop(
                "link_local", at: input,
                types.map { [isLinkLocal, NFTMatch(.linkHeader(offset: 12), $0.bigEndian, mask: .max)] })
        }
        for (name, error) in Self.write(chains, to: table)
        where [ENOENT, EOPNOTSUPP].contains((error as? SystemError)?.code) {
            unsupportedGuards.insert(name)
        }
    }

    /// Returns the errors by the name of the guest's interface.
    package mutating func writeRelays(_ relays: Set<GuestRelay>, _ survey: HostBridgeSurvey) -> [String: String] {
        let existing = Set(survey.relays)
        for old in existing.subtracting(relays) {
            DroppedErrors.unlessGone("a removed guest's relay is left behind") { try route.remove(old.peerName) }
        }
        let table = Self.relayTable
        var (chains, guests, failures): ([String: [NetlinkMessage]], [String: String], [String: String]) = (
            [:], [:], [:]
        )
        let members = Dictionary(grouping: survey.links.all, by: \.master)
        // `sysctl --system` may open links again, so each call closes some of them anew.
        turn = (turn + 1) % Self.turns
        let wasClosed = exchange(&closedLinks, with: []).filter { $0 % Self.turns != turn }
        for relay in relays {
            guard let guest = survey.links[relay.guestIndex] else { continue }
            do {
                let firewall = survey.links[guest.lower].flatMap { survey.links[$0.master] }
                for link in [guest] + (firewall.map { [$0] + members[$0.index, default: []] } ?? []) {
                    if !wasClosed.contains(link.index) { try closeToHost(link) }
                    closedLinks.insert(link.index)
                }
                let peer = try writePair(
                    relay, mtu: max(1500, guest.mtu), existing.contains(relay) ? survey.links[relay.peerName] : nil)
                let name = "guest_\(guest.index)_\(peer)"
                // Newer kernels attach a chain to the next interface of the same name.
                let isFromGuest = NFTMatch(.inputIndex, bytes: withUnsafeBytes(of: guest.index) { Array($0) })
                chains[name] = [
                    table.chain(name, hook: 0, priority: 100, device: guest.name),
                    table.rule(in: name, [isFromGuest], forwardingTo: peer),
                ]
                guests[name] = guest.name
            } catch { failures[guest.name] = "\(error)" }
        }
        for (name, error) in Self.write(chains, to: table) { failures[guests[name] ?? name] = "\(error)" }
        return failures.filter { interfaceExists($0.key) }
    }

    /// Keeps the host from accepting IP on a guest's interface, or on its Proxmox firewall bridge and that bridge's ports.
    /// Unlike the guard chains, these settings survive `nft flush ruleset`.
    private func closeToHost(_ link: RouteNetlink.Link) throws {
        // On an interface without an address, this drops all IPv4 that has a source address.
        setSysctl("net/ipv4/conf/\(link.name)/rp_filter", "1")
        setSysctl("net/ipv6/conf/\(link.name)/disable_ipv6", "1")
        // Frames to LLDP's MAC skip the bridge's input hook, so the guard chain can't drop them.
        if link.kind == "bridge" { try route.keepLinkLocalFramesFromHost(ofBridge: link.name) }
    }

    /// Returns the peer's index. The bound end stays down until the datapath has it, so no frame reaches the host by it.
    private func writePair(_ relay: GuestRelay, mtu: UInt32, _ link: RouteNetlink.Link?) throws -> Int32 {
        let peer = relay.peerName
        if let link {
            for end in link.mtu == mtu ? [] : [peer, relay.boundName] { try route.setMTU(end, Int(mtu)) }
            if !link.has(.up) { try route.setUp(peer) }
            return link.index
        }
        try route.addBoundVeth(relay.boundName, peer: peer, mtu: Int(mtu))
        // The host must send nothing here: its frames would count as the guest's.
        setSysctl("net/ipv6/conf/\(peer)/addr_gen_mode", "1")
        setSysctl("net/ipv6/conf/\(peer)/disable_ipv6", "1")
        let (index, control) = (try route.index(of: peer), try TrafficControl())
        _ = try control.addHolder(to: index)
        try control.redirect(receivedBy: index, outOf: relay.guestIndex)
        try route.setUp(peer)
        try route.setAlias(peer, relay.alias)
        return index
    }

    /// Makes a table have exactly these chains. A chain's name determines its rules. Returns the errors by chain.
    private static func write(_ chains: [String: [NetlinkMessage]], to table: NFTables.Table) -> [String: any Error] {
        var failures: [String: any Error] = [:]
        do {
            let tables = try NFTables()
            let found = try tables.snapshot(of: table)?.ruleCounts
            if chains.isEmpty {
                if found != nil { try tables.commit([table.message(.deleteTable)], "remove the table \(table)") }
                return [:]
            }
            for name in Set(chains.keys).union((found ?? [:]).keys)
            where chains[name].map({ $0.count - 1 }) != found?[name] {
                let deletion = found?[name] == nil ? [] : [table.message(.deleteChain, chain: name)]
                do {
                    try tables.commit(
                        [table.message(.newTable)] + deletion + (chains[name] ?? []),
                        "write the nftables table \(table)")
                } catch { if chains[name] != nil { failures[name] = error } }
            }
        } catch { return chains.mapValues { _ in error } }
        return failures
    }

    /// For a node that is removed. A bridge stays, down, while guests are plugged into it.
    package static func removeAll() throws {
        var writer = try HostBridgeWriter()
        let survey = try writer.survey()
        _ = writer.writeRelays([], survey)
        _ = writer.writeBridges([:], survey)
    }
}
