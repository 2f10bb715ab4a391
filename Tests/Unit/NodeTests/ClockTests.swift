// SPDX-License-Identifier: Apache-2.0
import Consensus
import Founding
import Linux
import Node
import Store
import TestSupport
import Testing

private let today: Int64 = 1_800_000_000
private let day: Int64 = 86_400
private let year = 365 * day

@Suite struct ClockSurveyTests {
    private func survey(_ times: Int64...) -> ClockSurvey {
        var survey = ClockSurvey()
        for (index, time) in times.enumerated() { survey.answered(time, by: NodeID(UInt64(index + 2)), uptime: 0) }
        return survey
    }

    private func alarms(_ survey: ClockSurvey, own: Int64, uptime: Int64 = 0) -> [Alarm] {
        survey.alarms(own: Moment(time: own, uptime: uptime), host: "n1") { "n\($0.value)" }
    }

    @Test func `most clocks overrule one, and of two each host keeps its own`() {
        let wrong = Moment(time: today + year, uptime: 3)
        #expect(survey(today, today).agreed(own: wrong) == today + 3)
        #expect(survey(today).agreed(own: wrong) == wrong.time)
        #expect(survey(today + year).agreed(own: Moment(time: today, uptime: 0)) == today)
        #expect(survey().agreed(own: wrong) == nil)
    }

    @Test func `clocks from before the program have no vote`() {
        #expect(survey(0, 0).agreed(own: Moment(time: today, uptime: 0)) == nil)
        #expect(survey(0, today).agreed(own: Moment(time: 0, uptime: 0)) == today)
        #expect(alarms(survey(), own: 0).map(\.subject) == ["n1"])
    }

    @Test func `an alarm names both hosts and their times, and is about the one that is outvoted`() {
        #expect(alarms(survey(today + 30, today - 30), own: today + 5, uptime: 5).isEmpty)
        let other = alarms(survey(today, today + 3600), own: today)
        #expect(other.map(\.subject) == ["n3"])
        #expect(
            other.first?.cause == "clocks differ by 3600 s: n1 has 2027-01-15T08:00:00Z, n3 has 2027-01-15T09:00:00Z")
        #expect(alarms(survey(today, today, today), own: today - 60).map(\.subject) == ["n1"])
    }

    @Test func `a request that waited raises no alarm, but its sender is asked back for a while`() {
        var survey = ClockSurvey()
        survey.asked(at: today - 100, by: NodeID(2), own: Moment(time: today, uptime: 0))
        survey.asked(at: .min, by: NodeID(3), own: Moment(time: today, uptime: 0))
        survey.asked(at: today, by: NodeID(4), own: Moment(time: today, uptime: 0))
        #expect(survey.begin(uptime: 1) == [NodeID(2), NodeID(3)])
        #expect(alarms(survey, own: today).isEmpty && survey.knows(NodeID(4)))
        #expect(survey.begin(uptime: ClockSurvey.lifetimeSeconds + 1).isEmpty)
        #expect(!survey.knows(NodeID(4)))
    }

    @Test func `the cluster's clock leaves the host's only for one that differs`() {
        let clock = ClusterClock()
        clock.follow(wallSeconds() + year)
        #expect(abs(clock.now - wallSeconds() - year) < 10)
        clock.follow(wallSeconds() + 20)
        #expect(abs(clock.now - wallSeconds()) < 10)
    }

    @Test func `a token's text carries the time at which it was made`() {
        var token = Founding.Token(
            addresses: ["192.0.2.1:7421"], id: "a", secret: Founding.Token.makeSecret(now: today),
            fingerprint: Array(repeating: 1, count: 32))
        #expect(Founding.Token(token.text)?.made == today)
        token.secret.removeLast(8)
        #expect(token.made == nil)
    }
}

@Suite struct CertificateRenewalTests {
    private static let lifetime = 90 * day
    private var renewal = CertificateRenewal(lifetime: lifetime)
    private var facts = CertificateRenewal.Facts(
        certificate: CertificateRecord(serial: "1", authority: "aa", notAfter: today + lifetime), authority: "aa",
        authorityEnd: today + 10 * year)

    private mutating func step(at time: Int64, uptime: Int64 = 0) -> CertificateRenewal.Step {
        renewal.next(facts, now: Moment(time: time, uptime: uptime))
    }

    @Test mutating func `a certificate is due from its last third until its authority ends`() {
        let steps = [0, today, today + 60 * day, today + 61 * day, today + 5 * year, today + 11 * year].map {
            step(at: $0)
        }
        #expect(steps == [.wait, .wait, .wait, .renew(.ending), .renew(.ending), .wait])
        facts.certificate.notAfter = facts.authorityEnd
        #expect(step(at: facts.authorityEnd - day) == .wait)
    }

    @Test mutating func `another authority, other addresses and a beginning in the future renew it at once`() {
        facts.notBefore = today + day
        #expect(step(at: today) == .renew(.early))
        facts.lacksAddress = true
        #expect(step(at: today) == .renew(.address))
        facts.authority = "bb"
        #expect(step(at: today + 11 * year) == .renew(.authority))
    }

    @Test mutating func `renewals that don't help become rare, and failed ones are repeated`() {
        #expect((0..<10).allSatisfy { step(at: today + year, uptime: $0) == .renew(.ending) })
        var count = 0
        for uptime in Int64(0)..<3600 where step(at: today + year, uptime: uptime) != .wait {
            renewal.signed(uptime: uptime)
            count += 1
        }
        #expect((12...20).contains(count))
        facts.authority = "bb"
        #expect(step(at: today, uptime: 3600) == .renew(.authority))
    }

    @Test mutating func `whatever clocks show, a certificate never ends earlier, and is valid when they are right`() {
        var random = SeededRandom(seed: SeededRandom.seed)
        for round in Int64(0)..<200 {
            let right = today + round * 10 * day
            for time in [right + .random(in: -60 * year...60 * year, using: &random), right] {
                let end = CertificateRenewal.end(after: facts, lifetime: Self.lifetime, now: time)
                #expect(end >= facts.certificate.notAfter && end <= facts.authorityEnd, "seed \(SeededRandom.seed)")
                if step(at: time) != .wait { facts.certificate.notAfter = end }
            }
            #expect(facts.certificate.notAfter >= right + Self.lifetime / 3, "seed \(SeededRandom.seed)")
        }
    }

    @Test func `nodes refuse a certificate for its age only if it has expired and was replaced`() {
        let shown = CertificateValidity(serial: "1", authority: "aa", notAfter: today)
        func isRefused(record end: Int64, of authority: String = "aa", at now: Int64 = today + year) -> Bool {
            shown.isOutdated(by: CertificateRecord(serial: "2", authority: authority, notAfter: end), now: now)
        }
        #expect(isRefused(record: today + 1))
        #expect(!isRefused(record: today + 1, at: today))
        #expect(!isRefused(record: today) && !isRefused(record: today - 1))
        #expect(!isRefused(record: today + 1, of: "bb") && !shown.isOutdated(by: nil, now: today + year))
    }
}
