// SPDX-License-Identifier: Apache-2.0
import Answers
import Diagnosis
import Testing

@testable import Command

struct StatusSummaryTests {
    private let hosts = (1...63).map { "h\($0)" }

    private func status(_ host: String, _ alarms: [StatusAnswer.RaisedAlarm] = [], ports: Int = 16, bound: Bool = true)
        -> StatusAnswer
    {
        StatusAnswer(
            host: host, revision: 7, datapath: "kernel", processID: 1, uptimeSeconds: 9,
            ports: (0..<ports).map { .init(port: "t/\(host)/vm\($0)", interface: "tap\($0)", isBound: bound) },
            problems: [], alarms: alarms)
    }

    private func tunnel(from host: String, to peer: String) -> StatusAnswer.RaisedAlarm {
        .init(kind: "tunnels", subject: peer, cause: "no tunnel to \(peer)", remedy: "check \(host)")
    }

    private var survivors: [StatusAnswer] {
        hosts.map {
            status(
                $0,
                [
                    tunnel(from: $0, to: "h64"),
                    .init(kind: "reserve", subject: "", cause: "2 of 3", remedy: $0, downHosts: ["h64"]),
                ])
        }
    }

    private func doctor(_ answers: [StatusAnswer], silent: [String] = []) -> [String] {
        let symptoms = answers.flatMap(Symptom.all)
        var examination = Examination()
        examination.absences = silent.map { Absence($0, .silent(reason: "timeout")) }
        examination.problems = symptoms.map { NodeProblem($0.hosts[0], $0.cause, remedy: $0.remedy) }
        return DoctorPrinter(report: DoctorReport(judging: examination), symptoms: symptoms, silent: silent).lines
    }

    @Test func `one dead host of 64 is one problem`() {
        #expect(
            StatusSummary(answers: survivors, silent: ["h64"], strandedPorts: ["t/b/db"]).lines == [
                "DEGRADED: 1 problem, 63 of 64 hosts up, 1008 of 1009 ports up", "",
                "problem: h64: its node isn't responding: start h64, or run selvage doctor there",
                "  affects: t/b/db", "  effect: no tunnel to h64", "  effect: 2 of 3", "",
                "63 hosts  kernel datapath, revision 7, up 9 s, 1008 ports",
            ])
        let lines = doctor(survivors, silent: ["h64"])
        #expect(lines.count == 5 && lines.last == "1 problem")
    }

    @Test func `a dead host hides no problem that it doesn't explain`() {
        let pool = StatusAnswer.RaisedAlarm(
            kind: "pool", subject: "p", cause: "empty", remedy: "fill", downHosts: ["h2", "h64"])
        let lines = StatusSummary(
            answers: survivors + [status("h0", [pool, tunnel(from: "h0", to: "h2")])], silent: ["h64"]
        ).lines
        #expect(
            lines.filter { $0.hasPrefix("problem: h0") } == [
                "problem: h0: empty: fill", "problem: h0: no tunnel to h2: check h0",
            ])
    }

    @Test func `a host that has lost all its tunnels is one problem`() {
        let answers =
            hosts.map { status($0, [tunnel(from: $0, to: "h64")]) } + [
                status("h64", hosts.map { tunnel(from: "h64", to: $0) })
            ]
        let lines = StatusSummary(answers: answers).lines
        #expect(lines[0].hasPrefix("DEGRADED: 1 problem,") && lines.count < 10)
    }

    @Test(arguments: [1, 50], [true, false])
    func `a thousand ports fit the screen, and the wide form lists all`(hostCount: Int, bound: Bool) {
        let answers = hosts.prefix(hostCount).map { status($0, ports: 1000 / hostCount, bound: bound) }
        #expect(StatusSummary(answers: answers).hasProblems == !bound)
        #expect(StatusSummary(answers: answers).lines.count < 24 && doctor(answers).count < 12)
        #expect(StatusSummary(answers: answers, brevity: .unlimited).lines.count { $0.contains(" tap") } == 1000)
    }
}
