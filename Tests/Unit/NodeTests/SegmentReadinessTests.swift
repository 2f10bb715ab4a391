// SPDX-License-Identifier: Apache-2.0
import Node
import Testing
import Topology

struct SegmentReadinessTests {
    private let second: UInt64 = 1_000_000_000
    private let port = PortPath(device: DevicePath(tenant: "t", name: "bridge"), name: "one")
    private let other = PortPath(device: DevicePath(tenant: "t", name: "bridge"), name: "two")

    @Test func `a port whose interface works again stands by for three seconds while another one carries`() {
        var readiness = SegmentReadiness()
        let ready = [10 * second, 11 * second, 13 * second - 1, 13 * second].map {
            readiness.isReady(port, isDown: true, isCarried: true, now: $0)
        }
        #expect(ready == [false, false, false, true])
    }

    @Test func `a port takes over at once where no other one carries`() {
        var readiness = SegmentReadiness()
        let alone = readiness.isReady(port, isDown: true, isCarried: false, now: 10 * second)
        #expect(alone)
        let beside = readiness.isReady(other, isDown: true, isCarried: true, now: 10 * second)
        #expect(!beside)
        let left = readiness.isReady(other, isDown: true, isCarried: false, now: 10 * second + 1)
        #expect(left, "the other one failed meanwhile")
    }

    @Test func `a port that nobody takes for down stands by for none`() {
        var readiness = SegmentReadiness()
        let isReady = readiness.isReady(port, isDown: false, isCarried: true, now: 10 * second)
        #expect(isReady)
    }

    @Test func `an interface that flaps starts the three seconds again each time`() {
        var readiness = SegmentReadiness()
        for start in 10..<20 {
            let ready = [UInt64(start) * second, UInt64(start) * second + second / 2].map {
                readiness.isReady(port, isDown: true, isCarried: true, now: $0)
            }
            #expect(ready == [false, false])
            readiness.noteFailure(of: port)
        }
        let ready = [20 * second, 23 * second - 1, 23 * second].map {
            readiness.isReady(port, isDown: true, isCarried: true, now: $0)
        }
        #expect(ready == [false, false, true])
    }

    @Test func `a port that was up in between stands by for three seconds again`() {
        var readiness = SegmentReadiness()
        let course: [(time: UInt64, isDown: Bool)] = [
            (10, true), (13, true), (14, false), (15, true), (17, true), (18, true),
        ]
        let ready = course.map { readiness.isReady(port, isDown: $0.isDown, isCarried: true, now: $0.time * second) }
        #expect(ready == [false, true, true, false, false, true])
    }

    @Test func `the failure of one port does not keep another one waiting`() {
        var readiness = SegmentReadiness()
        for path in [port, other] { _ = readiness.isReady(path, isDown: true, isCarried: true, now: 10 * second) }
        readiness.noteFailure(of: other)
        let ready = [port, other].map { readiness.isReady($0, isDown: true, isCarried: true, now: 13 * second) }
        #expect(ready == [true, false])
    }
}
