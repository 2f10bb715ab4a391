// SPDX-License-Identifier: Apache-2.0
import Linux
import Netlink

/// Lets the node's packets pass Docker's `FORWARD` chain. Docker closes that chain by itself; any other firewall is an operator's
/// decision, and is only reported. The rules are appended, so the operator's own in `DOCKER-USER` still apply.
struct DockerForwarding {
    private static let egressRules = ["-i", "-o"].map { [$0, EgressID.prefix + "+"] }
    private static let attachmentRule = ["-m", "connmark", "--mark", "\(HostMark.base)/\(HostMark.connectionMask)"]

    private struct Checked: Equatable {
        var handles: [[UInt8]]
        var isClosed: Bool
        var wanted: [[String]]
    }

    /// iptables runs only when this changes.
    private var checked: [NFTables.Family: Checked] = [:]

    @available(*, noasync)
    mutating func apply(_ network: HostNetwork, _ tables: NFTables, _ tool: HostTool) throws {
        var wanted = network.pairs.contains { !$0.gateways.isEmpty } ? Self.egressRules : []
        if network.forwards.contains(where: { $0.mark == HostMark.base }) { wanted.append(Self.attachmentRule) }
        for family in [NFTables.Family.ip, .ip6] {
            let table = NFTables.Table(family, "filter")
            guard tables.exists(table, chain: "DOCKER-USER") else { continue }
            let found = Checked(
                handles: try tables.ruleHandles(table, chain: "FORWARD"),
                isClosed: tables.dropsByDefault(table, chain: "FORWARD") && !tables.hasUFW(in: table), wanted: wanted)
            if checked[family] == found { continue }
            for rule in Self.egressRules + [Self.attachmentRule] where found.isClosed || !wanted.contains(rule) {
                func run(_ verb: String) throws {
                    try tool.run(["\(family)tables", verb, "FORWARD"] + rule + ["-j", "ACCEPT"])
                }
                let isPresent = (try? run("-C")) != nil
                if isPresent != wanted.contains(rule) { try run(isPresent ? "-D" : "-A") }
            }
            checked[family] = found
            checked[family]?.handles = try tables.ruleHandles(table, chain: "FORWARD")
        }
    }
}

extension NFTables {
    /// Other chains of ufw stay when it is disabled.
    func hasUFW(in table: Table) -> Bool { ["ufw", "ufw6"].contains { exists(table, chain: "\($0)-user-forward") } }
}
