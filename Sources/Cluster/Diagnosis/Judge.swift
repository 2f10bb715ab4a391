// SPDX-License-Identifier: Apache-2.0

/// Turns measurements into findings. One cause gives one finding, however many hosts have seen it.
struct Judge {
    let examination: Examination
    private(set) var findings: [Finding] = []
    /// The text for each check that was tried, in case it has no finding.
    var summaries: [Check: String] = [:]

    var hosts: [HostFacts] { examination.hosts }

    init(_ examination: Examination) { self.examination = examination }

    mutating func add(_ finding: Finding) { if !findings.contains(finding) { findings.append(finding) } }

    /// Call this after the paths: they may explain why a node is silent.
    mutating func judgeAbsences() {
        for absence in examination.absences {
            let host = absence.host
            func finding(_ severity: Finding.Severity, _ reason: String, _ remedy: String) -> Finding {
                Finding(severity, .node, on: host, "node \(host)", reason, remedy: remedy)
            }
            switch absence.cause {
            case .silent(let reason):
                let isExplained = findings.contains { $0.severity == .problem && $0.host == host }
                add(
                    finding(
                        isExplained ? .unchecked : .problem, "it can't be queried from this host: \(reason)",
                        "on \(host): selvage doctor"))
            case .stopped(let reason, let start): add(finding(.problem, reason, start))
            }
        }
        for address in examination.missedVisitors {
            add(
                Finding(
                    .problem, .node, on: address, "doctor on \(address)", "it didn't connect in time",
                    remedy: "wait again, and run on \(address): selvage doctor ADDRESS, with this host's address"))
        }
    }

    mutating func judgeStatuses() {
        guard let problems = examination.problems else { return }
        summaries[.status] = "no node reports a problem"
        for problem in problems {
            add(
                Finding(
                    .problem, .status, on: problem.host, "node \(problem.host)", problem.text,
                    remedy: problem.remedy ?? "on \(problem.host): journalctl -u selvage -p warning"))
        }
    }

    /// Names for a sentence. Many are counted.
    static func list(_ names: [String]) -> String {
        let names = Set(names).sorted()
        let shown = 4
        guard names.count > shown else { return names.joined(separator: ", ") }
        return names.prefix(shown - 1).joined(separator: ", ") + " and \(names.count - shown + 1) more"
    }

    /// The magnitude of a time, in a unit that suits it.
    static func duration(_ seconds: Double) -> String {
        let seconds = abs(seconds)
        let units: [(seconds: Double, name: String)] = [(86_400, "days"), (3600, "hours"), (60, "minutes")]
        let unit = units.first { seconds >= 2 * $0.seconds } ?? (1, "s")
        return "\(whole(seconds / unit.seconds)) \(unit.name)"
    }

    /// Rounds a figure that another host may have made up.
    static func whole(_ value: Double) -> Int { Int(exactly: value.rounded()) ?? .max }

    static func counted(_ count: Int, _ noun: String) -> String { "\(count) \(noun)\(count == 1 ? "" : "s")" }
}

extension DoctorReport {
    package init(judging examination: Examination) {
        var judge = Judge(examination)
        judge.judgePaths()
        judge.judgeClocks()
        judge.judgeAbsences()
        judge.judgeHosts()
        judge.judgeStatuses()
        findings = Finding.Severity.allCases.flatMap { severity in
            Check.allCases.flatMap { check in judge.findings.filter { $0.severity == severity && $0.check == check } }
        }
        isHealthy = !findings.contains { $0.severity == .problem }
        let faulty = Set(findings.filter { $0.severity != .unchecked }.map(\.check))
        passed = Check.allCases.filter { !faulty.contains($0) }.compactMap { check in
            judge.summaries[check].map { Passed(check: check, summary: $0) }
        }
    }
}
