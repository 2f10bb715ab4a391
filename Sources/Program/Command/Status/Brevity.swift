// SPDX-License-Identifier: Apache-2.0

/// Keeps `status` and `doctor` short in a cluster of any size, and says what was left out.
struct Brevity {
    /// Names in a list, and similar reports of one problem.
    var examples = 3
    /// Problems, effects of one problem, and hosts with a line of their own.
    var items = 8

    static let unlimited = Brevity(examples: .max, items: .max)

    var isUnlimited: Bool { items == .max }

    func list(_ names: [String]) -> String {
        names.prefix(examples).joined(separator: ", ")
            + (names.count > examples ? " and \(names.count - examples) more" : "")
    }

    /// The lines of the first elements, and one that counts the others.
    func lines<Element>(
        _ all: [Element], upTo limit: KeyPath<Brevity, Int>, indent: Int = 0, _ lines: (Element) -> [String]
    ) -> [String] {
        let omitted = all.count - self[keyPath: limit]
        return all.prefix(self[keyPath: limit]).flatMap(lines)
            + (omitted > 0 ? [pad("", indent) + "and \(omitted) more: see -o wide"] : [])
    }

    /// One line for each effect of a host failure. The full form has each host's own report and remedy.
    func lines(effects: [[Symptom]], indent: Int) -> [String] {
        let texts = isUnlimited ? effects.joined().map { $0.text(self) } : effects.map { $0[0].cause }
        return lines(texts, upTo: \.items, indent: indent) { [pad("", indent) + "effect: " + $0] }
    }
}

extension OutputOptions {
    var brevity: Brevity { format == .wide ? .unlimited : Brevity() }
}

func counted(_ count: Int, _ noun: String) -> String { "\(count) \(noun)\(count == 1 ? "" : "s")" }
