// SPDX-License-Identifier: Apache-2.0
import Netlink

/// The node's tables of nftables, in the syntax of nft(8).
package struct RuleSet: Sendable, Equatable {
    /// Rules in order.
    package struct Chain: Sendable, Equatable {
        /// Type and place of a base chain, such as `filter hook input priority 0`.
        /// `nil`: other chains jump here. It never changes for a name.
        package var hook: String?
        package var rules: [String]

        package init(_ hook: String? = nil, _ rules: [String]) {
            self.hook = hook
            self.rules = rules
        }
    }

    /// Chains, sets and maps by name.
    package struct Table: Sendable, Equatable {
        package var chains: [String: Chain] = [:]
        /// Declarations of sets that rules fill, by name.
        package var sets: [String: String] = [:]
        /// Maps from each port of a range to the port at the same place of another range, by name.
        package var shifts: [String: Shift] = [:]
    }

    /// See ``Table/shifts``.
    package struct Shift: Sendable, Equatable {
        var ports: ClosedRange<UInt16>
        var first: UInt16

        package init(_ ports: ClosedRange<UInt16>, to first: UInt16) {
            self.ports = ports
            self.first = first
        }
    }

    /// Rules for packets, and for frames of single interfaces.
    package var packets = Table()
    package var frames = Table()

    static let packetTable = NFTables.Table(.inet, "selvage_host")
    static let names = [packetTable, NFTables.Table(.netdev, "selvage_host")]

    package var isEmpty: Bool { packets.chains.isEmpty && frames.chains.isEmpty }
    private var tables: [(name: String, content: Table)] {
        zip(Self.names, [packets, frames]).map { ($0.description, $1.withDigest) }
    }

    /// The transaction that leads to these rules. It leaves alone what is equal, so that a large map slows no other change.
    ///
    /// - Parameter old: the rules in force; `nil` if they aren't known.
    package func script(after old: RuleSet?) -> String {
        // Adding a table first makes it, if it is gone.
        func deletion(_ table: String) -> [String] { ["add table \(table)", "delete table \(table)"] }
        var lines: [String] = []
        let oldTables = old?.tables
        for (place, (name, table)) in tables.enumerated() {
            let before = oldTables?[place].content
            if before == table { continue }
            if before == nil || table.chains.isEmpty { lines += deletion(name) }
            if !table.chains.isEmpty { lines += table.commands(name, after: before ?? Table()) }
        }
        return lines.map { $0 + "\n" }.joined()
    }

    /// Whether the kernel's tables came from these rules, and not from a saved copy of others.
    func matches(_ snapshots: [NFTables.Snapshot?]) -> Bool {
        tables.map { $0.content.chains.mapValues(\.rules.count) } == snapshots.map { $0?.ruleCounts ?? [:] }
    }
}

extension RuleSet.Table {
    /// With an empty chain whose name is a hash of all rules.
    fileprivate var withDigest: Self {
        if chains.isEmpty { return self }
        var table = self
        let digest = UInt(bitPattern: chains.mapValues(\.rules).hashValue)
        table.chains["digest_" + String(digest, radix: 16)] = RuleSet.Chain(nil, [])
        return table
    }

    fileprivate func commands(_ table: String, after old: Self) -> [String] {
        let changed = chains.filter { old.chains[$0.key] != $0.value }.sorted { $0.key < $1.key }
        let gone = old.chains.keys.filter { chains[$0] == nil }.sorted()
        var lines = (changed.map(\.key).filter { old.chains[$0] != nil } + gone).map { "flush chain \(table) \($0)" }
        lines.append("table \(table) {")
        for (name, declaration) in sets where old.sets[name] == nil { lines.append("set \(name) { \(declaration); }") }
        for (name, shift) in shifts where old.shifts[name] == nil {
            let elements = zip(shift.ports, Int(shift.first)...).map { "\($0) : \($1)" }.joined(separator: ",")
            lines.append(
                "map \(name) { type inet_service : inet_service; flags constant; elements = { \(elements) }; }")
        }
        for (name, chain) in changed {
            lines.append("chain \(name) {")
            if let hook = chain.hook, old.chains[name] == nil { lines.append("type \(hook)") }
            lines += chain.rules + ["}"]
        }
        lines.append("}")
        lines += gone.map { "delete chain \(table) \($0)" }
        lines += old.sets.keys.filter { sets[$0] == nil }.map { "delete set \(table) \($0)" }
        return lines + old.shifts.keys.filter { shifts[$0] == nil }.map { "delete map \(table) \($0)" }
    }
}
