// SPDX-License-Identifier: Apache-2.0
import Node
import Testing
import Topology

struct HealthReportsTests {
    private let second: UInt64 = 1_000_000_000
    private let port = PortPath(device: DevicePath(tenant: "t", name: "bridge"), name: "one")
    private let other = PortPath(device: DevicePath(tenant: "t", name: "bridge"), name: "two")

    @Test func `a failure is reported at once, and again every 15 seconds`() {
        var reports = HealthReports()
        #expect(reports.take(port, isUp: false, wasUp: nil, now: 10 * second) == .change)
        #expect(reports.take(port, isUp: false, wasUp: false, now: 25 * second - 1) == nil)
        #expect(reports.take(port, isUp: false, wasUp: false, now: 25 * second) == .renewal)
        #expect(reports.take(port, isUp: false, wasUp: false, now: 40 * second - 1) == nil)
        #expect(reports.take(port, isUp: false, wasUp: false, now: 40 * second) == .renewal)
    }

    @Test func `a port that works is reported only if it was down`() {
        var reports = HealthReports()
        #expect(reports.take(port, isUp: true, wasUp: nil, now: 10 * second) == nil)
        #expect(reports.take(port, isUp: true, wasUp: true, now: 60 * second) == nil)
        #expect(reports.take(port, isUp: true, wasUp: false, now: 61 * second) == .change)
    }

    @Test func `each change of a port that flaps is reported at once`() {
        var reports = HealthReports()
        var wasUp = true
        for time in 1...20 {
            #expect(reports.take(port, isUp: !wasUp, wasUp: wasUp, now: UInt64(time)) == .change)
            wasUp.toggle()
        }
    }

    @Test func `a failure that an earlier run reported is renewed at once`() {
        var reports = HealthReports()
        #expect(reports.take(port, isUp: false, wasUp: false, now: 10 * second) == .renewal)
        #expect(reports.take(port, isUp: false, wasUp: false, now: 11 * second) == nil)
    }

    @Test func `a failure that hosts do not know any more is reported as a change`() {
        var reports = HealthReports()
        #expect(reports.take(port, isUp: false, wasUp: true, now: 10 * second) == .change)
        #expect(reports.take(port, isUp: false, wasUp: nil, now: 11 * second) == .change)
    }

    @Test func `a port that another host reported meanwhile is renewed at once, others in their time`() {
        var reports = HealthReports()
        for path in [port, other] { _ = reports.take(path, isUp: false, wasUp: true, now: 10 * second) }
        reports.keep { $0 == other }
        #expect(reports.take(port, isUp: false, wasUp: false, now: 11 * second) == .renewal)
        #expect(reports.take(other, isUp: false, wasUp: false, now: 11 * second) == nil)
    }
}
