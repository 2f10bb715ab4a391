// SPDX-License-Identifier: Apache-2.0
import Fields
import FoundationEssentials
import Manifest
import Testing
import Topology

let repository = "/" + #filePath.split(separator: "/").dropLast(4).joined(separator: "/")

/// The tables of docs/reference/manifest.md come from the declarations. `make reference` writes them.
@Suite struct ReferenceTests {
    private let roots = Dictionary(
        uniqueKeysWithValues: ObjectKind.all.map { ($0.name, $0.type.keys) } + [
            ("link", Link.fields.map(\.key)), ("egress-ip", EgressIP.fields.map(\.key)),
        ])

    /// The keys at a path such as `bridge.dhcp`.
    private func keys(at path: Substring) -> [Key] {
        let names = path.split(separator: ".").map(String.init)
        return names.dropFirst().reduce(roots[names[0]] ?? []) { keys, name in
            keys.first { $0.name == name }?.inner ?? []
        }
    }

    private func table(_ keys: [Key]) -> [String] {
        let keys = keys.filter { $0.exists(in: .manifest) && !$0.isSuperseded }.flatMap { key in
            key.isInline && key.inner.count < Condition.fields.count ? key.inner : [key]
        }
        let rows = keys.filter { !$0.name.hasPrefix("not") }.map { key in
            if key.isInline { return "| [conditions](#conditions) | | \(key.usual) | \(key.help) |" }
            let names = keys.filter { $0.name == key.name || $0.name.lowercased() == "not" + key.name.lowercased() }.map
            { "`\($0.name)`" + $0.aliases.map { " or `\($0)`" }.joined() }
            let usual = key.requiredIn.contains(.manifest) ? "required" : key.usual.isEmpty ? "none" : key.usual
            return
                "| \(names.joined(separator: ", "))\(key.access == .tenants ? "" : " **op**") | \(key.syntax) | \(usual) | \(key.help) |"
        }
        return ["| Key | Value | Default | Meaning |", "|---|---|---|---|"] + rows
    }

    @Test func `the manual has every key as it is declared`() throws {
        let path = repository + "/docs/reference/manifest.md"
        let old = try String(contentsOfFile: path, encoding: .utf8)
        var lines: [String] = []
        var isInTable = false
        for line in old.split(separator: "\n", omittingEmptySubsequences: false) {
            if isInTable, line.hasPrefix("|") { continue }
            lines.append(String(line))
            isInTable = line.hasPrefix("<!-- keys: ")
            if isInTable { lines += table(keys(at: line.split(separator: " ")[2])) }
        }
        let new = lines.joined(separator: "\n")
        if ProcessInfo.processInfo.environment["SELVAGE_WRITE_REFERENCE"] != nil {
            try new.write(toFile: path, atomically: true, encoding: .utf8)
        } else if new != old {
            Issue.record("docs/reference/manifest.md differs from the declarations: run make reference")
        }
        func missing(_ keys: [Key]) -> [String] {
            keys.written(in: .manifest).filter { !$0.isSuperseded }.flatMap {
                (new.contains("| \($0.help) |") ? [] : [$0.name]) + missing($0.inner)
            }
        }
        // Manifests have the values of these two without their keys.
        #expect(
            Set(roots.values.flatMap(missing)) == ["rules", "addresses"], "add a line <!-- keys: KIND.KEY --> for them")
    }
}
