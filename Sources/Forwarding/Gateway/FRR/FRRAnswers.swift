// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology
import Wire

/// Parses JSON output of FRRouting's bgpd. Unexpected content is skipped.
enum FRRAnswers {
    private static func parse(_ bytes: some Collection<UInt8>) -> Value { (try? Value(json: Array(bytes))) ?? .null }

    /// From zebra's `show evpn vni N json`.
    static func isLayer3(_ answer: [UInt8]) -> Bool { parse(answer)["type"] == "L3" }

    // MARK: - Costs

    /// Costs by destination, and the version of the table, from `show bgp ipv4 unicast version 1 json`. Each destination is on a line of
    /// its own.
    static func costs(_ answer: [UInt8]) -> (costs: [Prefix: UInt32], version: UInt32?) {
        let (quote, bracket) = (UInt8(ascii: "\""), UInt8(ascii: "["))
        var found: [Prefix: UInt32] = [:]
        var version: UInt32?
        for line in answer.split(separator: 10) {
            guard let start = line.firstIndex(of: bracket) else {
                let words = String(decoding: line, as: UTF8.self).split(separator: ":")
                if words.count == 2, words[0].contains("\"tableVersion\"") {
                    version = UInt32(words[1].filter(\.isNumber))
                }
                continue
            }
            guard let last = line[..<start].lastIndex(of: quote), let first = line[..<last].lastIndex(of: quote),
                let prefix = try? Prefix(parsing: String(decoding: line[(first + 1)..<last], as: UTF8.self)),
                let end = line.lastIndex(of: UInt8(ascii: "]")), end > start
            else { continue }
            let paths = parse(line[start...end]).items
            guard let best = paths.first(where: { $0["bestpath"] == true }) else { continue }
            // Confederation segments don't count, a set counts as one (RFC 5065 section 5.3, RFC 4271 section 9.1.2.2).
            let path = best["path"]?.asString ?? ""
            found[prefix] = cost(best, systems: path.split(separator: " ").filter { !$0.hasPrefix("(") }.count)
        }
        return (found, version)
    }

    private static func cost(_ path: Value, systems: Int) -> UInt32 {
        func number(_ name: String) -> UInt32? { path[name]?.asInteger.map { UInt32(clamping: $0) } }
        return routeCost(
            preference: number("locPrf") ?? 100, systems: UInt32(clamping: systems),
            metric: number("metric") ?? 0)
    }

    // MARK: - Peers

    /// State of sessions, from `show bgp neighbors json`.
    static func peers(_ answer: [UInt8], _ peers: [BGPPeer]) -> [PeerStatus] {
        let all = parse(answer)
        return peers.map { peer in
            var status = PeerStatus(peer)
            guard let said = all[peer.address.description] else { return status }
            status.state = said["bgpState"]?.asString?.lowercased() ?? status.state
            let isThere = status.state == "established"
            if isThere { status.since = said["bgpTimerUpEstablishedEpoch"]?.asInteger.map(Int64.init) }
            for family in said["addressFamilyInfo"]?.members.map(\.value) ?? [] {
                status.accepted += family["acceptedPrefixCounter"]?.asInteger ?? 0
                status.announced += family["sentPrefixCounter"]?.asInteger ?? 0
            }
            status.received = status.accepted
            if let liveness = said["peerBfdInfo"]?["status"]?.asString {
                status.liveness = liveness.lowercased()
            }
            if !isThere { status.problem = problem(said) }
            return status
        }
    }

    /// Age of established sessions by address, milliseconds, from `show bgp l2vpn evpn summary json`.
    static func established(_ answer: [UInt8]) -> [String: Int] {
        let all = parse(answer)
        let peers = (all["peers"] ?? all["l2VpnEvpn"]?["peers"])?.members ?? []
        var ages: [String: Int] = [:]
        for peer in peers where peer.value["state"] == "Established" {
            ages[peer.key] = peer.value["peerUptimeMsec"]?.asInteger
        }
        return ages
    }

    /// Reason for a session being down.
    private static func problem(_ said: Value) -> String? {
        if said["prefixesConfigExceedMax"] != nil { return "it sent more routes than its limit" }
        let due = said["lastResetDueTo"]?.asString
        let reason = said["lastNotificationReason"]?.asString ?? said["lastShutdownDescription"]?.asString
        let words = [due, reason].compactMap { $0 }.filter { !$0.isEmpty }
        return words.isEmpty ? nil : words.joined(separator: ": ")
    }

    /// Number of routes that a peer sends, from `show bgp ipv4 unicast neighbors A prefix-counts json`.
    static func received(_ answer: [UInt8]) -> Int? {
        parse(answer)["ribTableWalkCounters"]?["Adj-in"]?.asInteger
    }
}

extension Value {
    fileprivate var asInteger: Int? { if case .integer(let number) = content { number } else { nil } }
    fileprivate var asString: String? { if case .string(let text) = content { text } else { nil } }
}
