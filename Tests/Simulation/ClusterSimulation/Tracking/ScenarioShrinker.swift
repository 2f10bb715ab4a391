// SPDX-License-Identifier: Apache-2.0

/// Shortens a scenario whose last line fails, by delta debugging. A removed line leaves its time behind as a wait, so that the
/// other lines keep their place between sweeps.
package struct ScenarioShrinker {
    private var scenario: Scenario
    /// Whether the failure is exempt. One that isn't must not become so.
    private let isExempt: Bool
    /// The start of each line, and the end of the last, in the last run that failed.
    private var times: [UInt64] = []

    /// Longer scenarios are tried with one seed only.
    private static let shortLength = 120
    private static let connectionVerbs = ["connect", "request", "reply", "icmp", "forget"]
    private static let lastingVerbs = ["rules", "weight", "move", "partition", "quota", "capture", "loss", "gap"]

    /// Returns `nil` unless the last line fails.
    package static func shrink(_ scenario: Scenario) -> Scenario? {
        guard let run = try? scenario.perform(seed: scenario.seeds[0]), let failure = run.failures.last,
            failure.line == scenario.lines.count - 1
        else { return nil }
        var shrinker = ScenarioShrinker(scenario: scenario, isExempt: failure.exemption != nil)
        guard shrinker.attempt(scenario.lines) else { return nil }
        shrinker.run()
        return shrinker.scenario
    }

    private mutating func run() {
        removeUnrelated()
        var length: Int
        repeat {
            length = scenario.lines.count
            removeInChunks(groups: \.connections)
            removeInChunks(groups: { $0.scenario.lines.indices.dropLast().map { [$0] } })
            simplifyWords()
        } while scenario.lines.count < length
        var portable = self
        portable.scenario.seed = nil
        if portable.attempt(scenario.lines) { self = portable }
        renameConnections()
    }

    /// Adopts the lines if the last one still fails.
    private mutating func attempt(_ lines: [String]) -> Bool {
        var candidate = scenario
        candidate.lines = lines
        for seed in candidate.seeds.prefix(lines.count > Self.shortLength ? 1 : .max) {
            guard let run = try? candidate.perform(seed: seed) else { return false }
            guard run.failures.contains(where: { $0.line == lines.count - 1 && (isExempt || $0.exemption == nil) })
            else { continue }
            if candidate.seed != nil { candidate.seed = seed }
            (scenario, times) = (candidate, run.lines.map(\.start) + [run.cluster.now])
            return true
        }
        return false
    }

    private static func connection(of line: String) -> Substring? {
        let words = line.split(separator: " ", maxSplits: 2)
        return words.count > 1 && connectionVerbs.contains(String(words[0])) ? words[1] : nil
    }

    /// The indices of each connection's lines, and of each forged packet. The failing connection stays.
    private var connections: [[Int]] {
        let groups = Dictionary(grouping: scenario.lines.indices) { index -> Substring? in
            let line = scenario.lines[index]
            let isForged = line.hasPrefix("intrude") || line.hasPrefix("stray")
            return isForged ? "\(index)" : Self.connection(of: line)
        }
        return groups.filter { $0.key != nil && $0.value.last != scenario.lines.count - 1 }.values.sorted {
            $0[0] < $1[0]
        }
    }

    /// Most failures need only the connections with one source port, and the faults since the first of these.
    private mutating func removeUnrelated() {
        let lines = scenario.lines
        func source(of group: [Int]) -> Substring? {
            lines[group[0]].hasPrefix("connect") ? lines[group[0]].split(separator: " ")[3] : nil
        }
        guard let name = Self.connection(of: lines[lines.count - 1]),
            let own = lines.firstIndex(where: { Self.connection(of: $0) == name })
        else { return }
        let related = connections.filter { source(of: $0) == source(of: [own]) }.joined()
        let others = Set(connections.joined()).subtracting(related)
        let earlier = lines.indices.prefix(min(own, related.min() ?? own)).filter { index in
            !Self.lastingVerbs.contains { lines[index].hasPrefix($0) }
        }
        _ = remove(others.union(earlier)) || remove(others)
    }

    /// Tries to remove all groups of lines, then each half, and so on down to single groups.
    private mutating func removeInChunks(groups: (Self) -> [[Int]]) {
        var size = groups(self).count
        while size > 0 {
            var start = 0
            while case let all = groups(self), start < all.count {
                if !remove(Set(all[start...].prefix(size).joined())) { start += size }
            }
            size /= 2
        }
    }

    private mutating func remove(_ indices: Set<Int>) -> Bool {
        var (paced, milliseconds): ([String], UInt64) = ([], 0)
        for (index, line) in scenario.lines.enumerated() {
            if indices.contains(index) || line.hasPrefix("wait ") {
                milliseconds += (times[index + 1] - times[index]) / FlowWorld.millisecond
                continue
            }
            if milliseconds > 0 { paced.append("wait \(exchange(&milliseconds, with: 0))") }
            paced.append(line)
        }
        let bare = scenario.lines.indices.filter { !indices.contains($0) }.map { scenario.lines[$0] }
        let isShort = scenario.lines.count <= Self.shortLength
        return isShort && attempt(bare) || paced.count < scenario.lines.count && attempt(paced)
    }

    /// Removes options, and rounds waits.
    private mutating func simplifyWords() {
        for index in scenario.lines.indices where scenario.lines.count <= Self.shortLength {
            let words = scenario.lines[index].split(separator: " ")
            var variants = words.indices.filter {
                words[$0].hasPrefix("within=") || words[$0].hasPrefix("via=") || words[$0] == "fragments"
            }.map { (words[..<$0] + words[($0 + 1)...]).joined(separator: " ") }
            if words[0] == "wait", let time = UInt64(words[1]) {
                // A connection that is no longer young shows more.
                variants = [3000, 1000, time / 1000 * 1000, time / 100 * 100].filter { 0 < $0 && $0 < time }
                    .map { "wait \($0)" }
            }
            _ = variants.contains { variant in
                var lines = scenario.lines
                lines[index] = variant
                return attempt(lines)
            }
        }
    }

    private mutating func renameConnections() {
        var names: [Substring: String] = [:]
        let renamed = scenario.lines.map { line in
            guard let old = Self.connection(of: line) else { return line }
            let letter = "abcdefghijklmnopqrstuvwxyz".dropFirst(names.count).prefix(1)
            let new = names[old] ?? (letter.isEmpty ? String(old) : String(letter))
            names[old] = new
            return line.replacing(" \(old)", with: " \(new)", maxReplacements: 1)
        }
        _ = attempt(renamed)
    }
}
