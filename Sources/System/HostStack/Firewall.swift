// SPDX-License-Identifier: Apache-2.0
import Wire

/// Another program's table that drops the packets of egress links. In nftables any table's drop is final.
package struct Firewall: Sendable, Equatable {
    /// The program that owns the table.
    package enum Kind: String, Sendable {
        case docker = "Docker"
        case ufw, firewalld, iptables, nftables
    }

    package var kind: Kind
    package var table: String
    package var chain: String
    /// The matches that no rule has for ways: `iifname`, `oifname`, or both.
    var missing: [String]

    /// The firewalls that drop forwarded packets by default, and have no rule for ways.
    package static func all(in listing: RuleListing, families: Set<AddressFamily>) -> [Firewall] {
        let prefixes = ["inet "] + families.map { $0 == .ipv4 ? "ip " : "ip6 " }
        return listing.tables.sorted { $0.key < $1.key }.compactMap { table, chains in
            let closed = chains.filter { $0.value.isAtForward && $0.value.endsClosed }.keys
            guard prefixes.contains(where: table.hasPrefix), let chain = closed.min() else { return nil }
            var kind = kind(of: table, chain: chain, Array(chains.keys))
            if kind == .docker, chains[chain]?.finalVerdict != nil { kind = .iptables }
            // firewalld accepts translated connections by itself.
            let missing = (kind == .firewalld ? ["iifname"] : ["iifname", "oifname"]).filter { match in
                !chains.values.contains {
                    $0.reachedRules.contains { $0.contains(EgressID.prefix) && $0.contains(match) }
                }
            }
            return missing.isEmpty ? nil : Firewall(kind: kind, table: table, chain: chain, missing: missing)
        }
    }

    private static func kind(of table: String, chain: String, _ chains: [String]) -> Kind {
        if table.hasSuffix(" firewalld") { return .firewalld }
        if chains.contains(where: { $0.hasPrefix("ufw") }) { return .ufw }
        if chains.contains("DOCKER-USER") { return .docker }
        return chain == "FORWARD" && !table.hasPrefix("inet ") ? .iptables : .nftables
    }

    /// The commands that let the packets pass, as words.
    package var commands: [[String]] {
        let egresses = EgressID.prefix + "+"
        return missing.flatMap { match -> [[String]] in
            let isInward = match == "iifname"
            switch kind {
            case .ufw: return [["ufw", "route", "allow", isInward ? "in" : "out", "on", egresses]]
            case .firewalld:
                return [
                    ["firewall-cmd", "--permanent", "--zone=trusted", "--add-interface=\(egresses)"],
                    ["firewall-cmd", "--reload"],
                ]
            case .nftables:
                return [["nft", "insert", "rule", table, chain, match, "'\"\(EgressID.prefix)*\"'", "accept"]]
            case .docker, .iptables:
                // Behind Docker's chains, the operator's own rules in DOCKER-USER still apply.
                let program = table.hasPrefix("ip6") ? "ip6tables" : "iptables"
                return [
                    [program, kind == .docker ? "-A" : "-I", chain, isInward ? "-i" : "-o", egresses, "-j", "ACCEPT"]
                ]
            }
        }
    }

    /// The commands that take the node's rules out of Docker's table again.
    static func undoing(in listing: RuleListing) -> [[String]] {
        listing.tables.flatMap { table, chains -> [[String]] in
            guard kind(of: table, chain: "FORWARD", Array(chains.keys)) == .docker else { return [] }
            let present = ["iifname", "oifname"].filter { match in
                chains["FORWARD"]?.rules.contains { $0 == "\(match) \"\(EgressID.prefix)*\" counter accept" } ?? false
            }
            let added = Firewall(kind: .docker, table: table, chain: "FORWARD", missing: present).commands
            return added.map { $0.map { $0 == "-A" ? "-D" : $0 } }
        }
    }
}

extension RuleListing.Chain {
    /// The verdict of a rule that matches all packets.
    private static func verdict(of rule: Substring) -> String? {
        let word = rule.lowercased().split { !$0.isLetter }.first { !["counter", "xt", "target"].contains($0) }
        return ["accept", "drop", "reject"].first { $0[...] == word }
    }

    fileprivate var reachedRules: ArraySlice<Substring> { rules.prefix { Self.verdict(of: $0) == nil } }
    fileprivate var finalVerdict: String? { rules.lazy.compactMap(Self.verdict).first }
    /// Whether packets are dropped that no other rule matches.
    fileprivate var endsClosed: Bool { finalVerdict.map { $0 != "accept" } ?? dropsByDefault }
}
