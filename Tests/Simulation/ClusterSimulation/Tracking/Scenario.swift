// SPDX-License-Identifier: Apache-2.0

/// A script of packets and events in a ``TrackingNetwork``. `Tests/Simulation/Scenarios/README.md` describes its text.
package struct Scenario: CustomStringConvertible {
    var lines: [String]
    var hasEdges: Bool
    /// A seed of the network's delays that it needs besides ``usualSeeds``.
    var seed: UInt64?

    static let usualSeeds: [UInt64] = [1, 2, 3, 4]

    init(lines: [String], hasEdges: Bool, seed: UInt64?) {
        (self.lines, self.hasEdges, self.seed) = (lines, hasEdges, seed)
    }

    package init(_ text: String) {
        let all = text.split(separator: "\n").filter { !$0.hasPrefix("#") }.map(String.init)
        hasEdges = all.contains("edges")
        seed = all.lazy.compactMap { $0.hasPrefix("seed ") ? UInt64($0.dropFirst(5)) : nil }.first
        lines = all.filter { [seed] line in line != "edges" && line != seed.map { "seed \($0)" } }
    }

    package var description: String {
        ([hasEdges ? "edges" : nil, seed.map { "seed \($0)" }].compactMap(\.self) + lines).joined(separator: "\n")
    }

    var seeds: [UInt64] { (seed.map { [$0] } ?? []) + Self.usualSeeds }

    func perform(seed: UInt64, watching port: UInt16? = nil, say: ((String) -> Void)? = nil) throws(ScenarioError)
        -> ScenarioRun
    {
        let run = ScenarioRun(hasEdges: hasEdges, seed: seed, say: say)
        run.watchedPort = port
        for line in lines {
            do { try run.perform(line) } catch { throw ScenarioError("\(line): \(error)") }
        }
        return run
    }

    /// Performs it with each seed, and returns its first failure. Exemptions don't count: a script says what must arrive.
    ///
    /// - Parameter say: gets each packet of the run that fails, or of the first.
    package func check(watching port: UInt16? = nil, say: (String) -> Void) throws(ScenarioError) -> String? {
        var transcripts: [[String]] = []
        for seed in seeds {
            var transcript: [String] = []
            let run = try perform(seed: seed, watching: port) { transcript.append($0) }
            if let failure = run.failures.first {
                transcript.forEach(say)
                return "\(lines[failure.line]): \(failure.text) (seed \(seed))"
            }
            transcripts.append(transcript)
        }
        transcripts.first?.forEach(say)
        return nil
    }
}
