// SPDX-License-Identifier: Apache-2.0
import Foundation
import Topology
import Wire

/// Parses JSON output of FRRouting's bgpd. Unexpected content is skipped.
enum FRRAnswers {
    private typealias Object = [String: Any]

    private static func object(_ bytes: some Collection<UInt8>) -> Object? {
        (try? JSONSerialization.jsonObject(with: Data(bytes))) as? Object
    }

    /// From zebra's `show evpn vni N json`.
    static func isLayer3(_ answer: [UInt8]) -> Bool { object(answer)?["type"] as? String == "L3" }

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
            let paths = (try? JSONSerialization.jsonObject(with: Data(line[start...end]))) as? [Object] ?? []
            guard let best = paths.first(where: { $0["bestpath"] as? Bool == true }) else { continue }
            // Confederation segments don't count, a set counts as one (RFC 5065 section 5.3, RFC 4271 section 9.1.2.2).
            let path = best["path"] as? String ?? ""
            found[prefix] = cost(best, systems: path.split(separator: " ").filter { !$0.hasPrefix("(") }.count)
        }
        return (found, version)
    }

    private static func cost(_ path: Object, systems: Int) -> UInt32 {
        func number(_ name: String) -> UInt32? { (path[name] as? Int).map { UInt32(clamping: $0) } }
        return routeCost(
            preference: number("locPrf") ?? 100, systems: UInt32(clamping: systems),
            metric: number("metric") ?? 0)
    }

    // MARK: - Peers

    /// State of sessions, from `show bgp neighbors json`.
    static func peers(_ answer: [UInt8], _ peers: [BGPPeer]) -> [PeerStatus] {
        let all = object(answer) ?? [:]
        return peers.map { peer in
            var status = PeerStatus(peer)
            guard let said = all[peer.address.description] as? Object else { return status }
            status.state = (said["bgpState"] as? String)?.lowercased() ?? status.state
            let isThere = status.state == "established"
            if isThere { status.since = (said["bgpTimerUpEstablishedEpoch"] as? NSNumber)?.int64Value }
            for case let family as Object in (said["addressFamilyInfo"] as? Object ?? [:]).values {
                status.accepted += family["acceptedPrefixCounter"] as? Int ?? 0
                status.announced += family["sentPrefixCounter"] as? Int ?? 0
            }
            status.received = status.accepted
            if let liveness = (said["peerBfdInfo"] as? Object)?["status"] as? String {
                status.liveness = liveness.lowercased()
            }
            if !isThere { status.problem = problem(said) }
            return status
        }
    }

    /// Age of established sessions by address, milliseconds, from `show bgp l2vpn evpn summary json`.
    static func established(_ answer: [UInt8]) -> [String: Int] {
        let all = object(answer)
        let peers = all?["peers"] as? Object ?? (all?["l2VpnEvpn"] as? Object)?["peers"] as? Object ?? [:]
        return peers.compactMapValues { value in
            guard let said = value as? Object, said["state"] as? String == "Established" else { return nil }
            return said["peerUptimeMsec"] as? Int
        }
    }

    /// Reason for a session being down.
    private static func problem(_ said: Object) -> String? {
        if said["prefixesConfigExceedMax"] != nil { return "it sent more routes than its limit" }
        let due = said["lastResetDueTo"] as? String
        let reason = said["lastNotificationReason"] as? String ?? said["lastShutdownDescription"] as? String
        let words = [due, reason].compactMap { $0 }.filter { !$0.isEmpty }
        return words.isEmpty ? nil : words.joined(separator: ": ")
    }

    /// Number of routes that a peer sends, from `show bgp ipv4 unicast neighbors A prefix-counts json`.
    static func received(_ answer: [UInt8]) -> Int? {
        (object(answer)?["ribTableWalkCounters"] as? Object)?["Adj-in"] as? Int
    }
}
