// SPDX-License-Identifier: Apache-2.0
import Testing

@testable import Diagnosis

/// Running hosts n1, n2, ... between which everything works.
private func cluster(of count: Int) -> Examination {
    var examination = Examination(
        hosts: (1...count).map { from in
            var host = HostFacts(name: "n\(from)", stage: .running)
            host.paths = (1...count).filter { $0 != from }.map { to in
                var path = PathFacts(to: "n\(to)", address: "192.0.2.\(to)")
                path.partner = .answers
                path.peerPort = PortTrial(port: 7420, .open)
                path.apiPort = PortTrial(port: 7421, .open)
                path.clockAheadSeconds = 0
                path.datagrams = Passage(bytes: 128)
                var tunnel = TunnelFacts(isGRE: false, local: "192.0.2.\(from)", remote: path.address, mtu: 1500)
                tunnel.probes = Passage(bytes: 1500)
                tunnel.pings = Passage(bytes: 1500)
                path.tunnels = [tunnel]
                return path
            }
            return host
        })
    examination.problems = []
    return examination
}

extension Examination {
    /// Changes the paths between some hosts; `nil` stands for all.
    fileprivate func changing(from: String? = nil, to: String? = nil, _ change: (inout PathFacts) -> Void)
        -> Examination
    {
        var changed = self
        for host in hosts.indices where from ?? hosts[host].name == hosts[host].name {
            for (index, path) in hosts[host].paths.enumerated() where to ?? path.to == path.to {
                change(&changed.hosts[host].paths[index])
            }
        }
        return changed
    }

    fileprivate var report: DoctorReport { DoctorReport(judging: self) }
    fileprivate var lines: [String] { report.findings.map { "\($0.severity) \($0.thing): \($0.reason)" } }
}

private func lines(of stage: HostFacts.Stage = .running, _ change: (inout HostFacts) -> Void) -> [String] {
    var host = HostFacts(name: "n1", stage: stage)
    change(&host)
    return Examination(hosts: [host]).lines
}

struct JudgeTests {
    @Test func `a healthy cluster has no finding, and only what was tried has passed`() {
        let report = cluster(of: 3).report
        #expect(report.isHealthy && report.findings.isEmpty)
        #expect(report.passed.map(\.check) == [.tcp, .api, .udp, .tunnel, .mtu, .clock, .status])
        #expect(cluster(of: 1).report.passed.map(\.check) == [.status])
    }

    @Test func `a closed port is one finding, however many hosts see it`() {
        let closed = cluster(of: 7).changing(to: "n2") { $0.datagrams = Passage() }
        #expect(closed.lines == ["problem UDP 7420 of n2: no packet from n1, n3, n4 and 3 more arrives"])
        #expect(
            closed.report.findings[0].remedy.hasSuffix("on n2: nft insert rule inet filter input udp dport 7420 accept")
        )
        #expect(!closed.report.isHealthy && !closed.report.passed.contains { $0.check == .udp })
    }

    @Test func `the sender is blamed if its own kernel refuses the probes`() {
        let report = cluster(of: 2).changing(from: "n1") { path in
            path.datagrams = Passage()
            path.datagrams?.refusal = "Operation not permitted"
        }.report
        #expect(report.findings.map(\.remedy).allSatisfy { $0.hasPrefix("on n1:") } && !report.isHealthy)
    }

    @Test func `probes that weren't tried are no closed port`() {
        let report = cluster(of: 2).changing { path in
            path.datagrams = Passage()
            path.datagrams?.interruption = "no rights"
        }.report
        #expect(report.isHealthy && report.findings.map(\.severity) == [.unchecked, .unchecked])
        #expect(!report.passed.contains { $0.check == .udp })
    }

    @Test func `a tunnel that is closed one way is blamed on that end only`() {
        let closed = cluster(of: 2).changing { $0.tunnels[0].isDown = true }
            .changing(to: "n2") { $0.tunnels[0].probes = Passage() }
        #expect(closed.lines == ["problem UDP 4789 (VXLAN) of n2 at 192.0.2.2: no packet from n1 arrives"])
    }

    @Test func `a tunnel that is down although probes arrive is a problem, unless it is translated`() {
        let down = cluster(of: 2).changing { $0.tunnels[0].isDown = true }
        #expect(down.report.findings.map(\.check) == [.tunnel, .tunnel])
        let translated = down.changing(from: "n2") { $0.tunnels[0].probes?.source = "203.0.113.9" }
        #expect(translated.lines.isEmpty)
    }

    @Test func `a small MTU is one finding with the smallest size that passes`() {
        let report = cluster(of: 3).changing(to: "n3") { $0.tunnels[0].probes?.bytes = 1404 }
            .changing(from: "n3") { path in
                path.tunnels[0].probes?.bytes = 1400
                path.tunnels[0].probes?.isLimitedHere = true
            }.report
        #expect(report.findings.map(\.passingBytes) == [1400] && report.findings[0].host == "n3")
        #expect(report.findings[0].remedy.contains("echo '{ mtu: 1400, tenants: {} }' | selvage apply -"))
    }

    @Test func `pings tell the size only where the tunnel's own probes can't`() {
        let narrowPings = cluster(of: 2).changing { $0.tunnels[0].pings?.bytes = 1400 }
        #expect(narrowPings.lines.isEmpty)
        let stalled = narrowPings.changing { path in
            path.tunnels[0].probes = Passage(bytes: 128)
            path.tunnels[0].probes?.interruption = "no answer"
        }
        #expect(stalled.report.findings.map(\.passingBytes) == [1400])
        let unknown = stalled.changing { $0.tunnels[0].pings = Passage() }.report
        #expect(unknown.isHealthy && unknown.findings.map(\.check) == [.mtu, .mtu])
    }

    @Test func `a host that is off is one problem`() {
        var off = cluster(of: 3).changing(to: "n3") { path in
            path.partner = .silent
            path.peerPort?.outcome = .silent
            path.apiPort?.outcome = .silent
            path.datagrams = nil
            path.tunnels[0].probes = nil
            path.tunnels[0].pings = Passage()
            path.tunnels[0].isDown = true
        }
        off.hosts.removeLast()
        off.absences = [Absence("n3", .silent(reason: "timeout"))]
        #expect(
            off.lines == [
                "problem TCP 7420 and 7421 of n3: connections from n1, n2 time out",
                "unchecked node n3: it can't be queried from this host: timeout",
            ])
    }

    @Test func `a silent node is a problem even if no path explains it`() {
        var examination = cluster(of: 1)
        examination.absences = [Absence("n2", .silent(reason: "timeout"))]
        #expect(!examination.report.isHealthy)
    }

    @Test(arguments: [(3, "n1", "n1: it is 60 minutes behind n2, n3"), (2, "n1", "n2: it is 60 minutes ahead of n1")])
    func `the clock that differs from the most others is blamed`(count: Int, late: String, text: String) {
        let examination = cluster(of: count).changing(to: late) { $0.clockAheadSeconds = -3599 }
            .changing(from: late) { $0.clockAheadSeconds = 3600 }
        #expect(examination.lines == ["problem clock of \(text)"])
    }

    @Test func `a single host compares its clock with its program`() {
        #expect(lines { $0.programSeconds = 86_400 }.isEmpty)
        #expect(
            lines { $0.programSeconds = 864_000 } == [
                "problem clock of n1: it is 10 days behind the modification time of the selvage binary"
            ])
    }

    @Test func `a disk is judged by room and by speed`() {
        func severities(_ change: (inout DiskFacts) -> Void) -> [Substring] {
            var disk = DiskFacts(path: "/d")
            disk.freeBytes = 1 << 30
            disk.syncMilliseconds = 5
            change(&disk)
            return lines { $0.disk = disk }.map { $0.prefix { $0 != " " } }
        }
        #expect(severities { _ in }.isEmpty)
        #expect(severities { $0.freeBytes = 100 << 20 } == ["warning"])
        #expect(severities { $0.freeBytes = 63 << 20 } == ["problem"])
        #expect(severities { $0.freeFiles = 0 } == ["problem"])
        #expect(severities { $0.syncMilliseconds = 150 } == ["warning"])
        #expect(severities { $0.syncMilliseconds = 3000 } == ["problem"])
        #expect(severities { $0.isHanging = true } == ["problem"])
        #expect(severities { $0.failure = "read-only" } == ["problem"])
    }

    @Test func `an expired certificate is a problem once the node runs`() {
        var certificate = CertificateFacts()
        certificate.endSeconds = -60
        #expect(lines { $0.certificate = certificate }[0].hasSuffix("it isn't signed by a CA that the node trusts"))
        certificate.authorityEndSeconds = 1 << 30
        #expect(
            lines { $0.certificate = certificate } == [
                "problem certificate of n1: it expired 60 s ago by the clock of n1"
            ])
        #expect(lines(of: .stopped) { $0.certificate = certificate }[0].hasPrefix("warning"))
        certificate.endSeconds = 60
        certificate.authorityEndSeconds = 3 * 86_400
        #expect(lines { $0.certificate = certificate } == ["warning certificate authority of n1: it expires in 3 days"])
    }

    @Test func `what a stopped node left on its ports is no other program`() {
        var standIn = TakenPort(.tunnels, isTCP: false, port: 4789)
        standIn.program = "selvage-standin"
        standIn.processID = 7
        var kernel = TakenPort(.tunnels, isTCP: false, port: 4789)
        kernel.interfaces = ["sel-vxlan"]
        #expect(lines(of: .stopped) { $0.takenPorts = [standIn, kernel] }.isEmpty)
        #expect(lines(of: .new) { $0.takenPorts = [standIn, kernel] }.count == 2)
        kernel.interfaces = ["vx0"]
        #expect(
            lines { $0.takenPorts = [kernel] } == ["problem UDP 4789 of n1: a VXLAN interface (vx0) is using this port"]
        )
    }

    @Test func `figures that another host made up don't trap`() {
        var examination = cluster(of: 2).changing { path in
            path.clockAheadSeconds = .greatestFiniteMagnitude
            path.tunnels[0].mtu = .max
        }
        examination.hosts[0].clockSeconds = .min
        examination.hosts[0].programSeconds = .max
        examination.hosts[0].disk = DiskFacts(path: "/")
        examination.hosts[0].disk?.syncMilliseconds = 1e300
        #expect(!examination.report.isHealthy)
    }
}
