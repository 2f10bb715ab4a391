// SPDX-License-Identifier: Apache-2.0
import Diagnosis
import Store

/// The text of `selvage doctor`.
struct DoctorPrinter {
    var report: DoctorReport
    /// If given, these are grouped by cause and replace the findings that repeat them host by host.
    var symptoms: [Symptom] = []
    var silent: [String] = []
    var brevity = Brevity()

    /// Longest line, bytes. Texts may come from other hosts.
    private static let lineBytes = 1000
    private static let labelWidth = 13
    private static let detailIndent = labelWidth + 2

    var lines: [String] {
        let triage = Triage(symptoms, silent: silent)
        let findings = report.findings.filter { symptoms.isEmpty || $0.check != .status }
        let problems = findings.filter { $0.severity == .problem }
        // Problems come last, where the eye is.
        let sections = [
            report.passed.map { labeled("ok", $0.summary) },
            lines(of: findings.filter { $0.severity == .unchecked }, "not checked"),
            lines(of: findings.filter { $0.severity == .warning }, "warning"),
            lines(of: problems.filter { silent.contains($0.host) }, "problem"),
            brevity.lines(effects: triage.effects, indent: Self.detailIndent),
            lines(of: problems.filter { !silent.contains($0.host) }, "problem"),
            brevity.lines(triage.problems, upTo: \.items, indent: Self.labelWidth, lines(ofCause:)),
            [report.isHealthy ? "no problems" : counted(problems.count + triage.problems.count, "problem")],
        ]
        return sections.joined().map { printable($0, limit: Self.lineBytes) }
    }

    private func lines(of findings: [Finding], _ label: String) -> [String] {
        findings.groups(by: \.check).flatMap { similar in
            brevity.lines(similar, upTo: \.examples, indent: Self.labelWidth) {
                [labeled(label, "\($0.thing): \($0.reason)"), detail($0.remedy)]
            }
        }
    }

    private func lines(ofCause group: [Symptom]) -> [String] {
        brevity.lines(Array(group.enumerated()), upTo: \.examples, indent: Self.detailIndent) { index, symptom in
            guard index == 0 else { return [detail("also: " + symptom.text(brevity))] }
            return [
                labeled("problem", "node \(brevity.list(symptom.hosts)): \(symptom.cause)"),
                detail(symptom.remedy ?? "on \(symptom.hosts[0]): journalctl -u selvage -p warning"),
            ]
        }
    }

    private func labeled(_ label: String, _ text: String) -> String { pad(label, Self.labelWidth) + text }
    private func detail(_ text: String) -> String { pad("", Self.detailIndent) + text }
}
