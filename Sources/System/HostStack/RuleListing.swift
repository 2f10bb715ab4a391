// SPDX-License-Identifier: Apache-2.0

/// The chains of all programs, as `nft list ruleset` prints them.
package struct RuleListing: Sendable {
    /// One chain of a table.
    package struct Chain: Sendable {
        var isAtForward = false
        var dropsByDefault = false
        var rules: [Substring] = []
    }

    /// Chains by name, by the family and name of their table. A dormant table has none.
    private(set) var tables: [String: [String: Chain]] = [:]

    package init(_ text: String) {
        var table: String?
        var chain: String?
        for line in text.utf8.split(separator: UInt8(ascii: "\n")).map(Substring.init) {
            guard line.hasPrefix("\t\t") else {
                let words = line.split(whereSeparator: \.isWhitespace)
                if words.first == "table" { table = words.dropFirst().prefix(2).joined(separator: " ") }
                if words.first == "flags", line.contains("dormant") { table = nil }
                chain = words.count > 1 && words[0] == "chain" ? String(words[1]) : nil
                if let table, let chain { tables[table, default: [:]][chain] = Chain() }
                continue
            }
            guard let table, let chain else { continue }
            if line.hasPrefix("\t\ttype ") {
                tables[table]?[chain]?.isAtForward = line.contains(" hook forward ")
                tables[table]?[chain]?.dropsByDefault = line.contains("policy drop")
            } else {
                tables[table]?[chain]?.rules.append(line.dropFirst(2))
            }
        }
    }
}
