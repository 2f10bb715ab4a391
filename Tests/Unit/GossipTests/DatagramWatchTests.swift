// SPDX-License-Identifier: Apache-2.0
import Gossip
import Testing

@Suite struct DatagramWatchTests {
    private static let millisecond: UInt64 = 1_000_000

    /// Steps a watch each 100 ms. The peer sends a datagram a second, and answers over TLS whenever that is used.
    private func run(_ watch: inout DatagramWatch, _ tenths: Range<UInt64>, udp: Bool, tls: Bool) -> UInt64 {
        for tenth in tenths {
            let now = tenth * 100 * Self.millisecond
            if udp, tenth % 10 == 0 { watch.noteDatagram(now: now) }
            watch.check(sent: 0, acknowledged: 0, now: now)
            if tls, tenth % 10 == 5, watch.usesStream(now: now) { watch.noteAnswer(now: now) }
        }
        return tenths.upperBound * 100 * Self.millisecond
    }

    @Test func `a closed port becomes a fault within seconds, which ends with the first datagram`() {
        var watch = DatagramWatch(now: 0)
        var now = run(&watch, 0..<100, udp: true, tls: true)
        #expect(!watch.usesStream(now: now) && watch.fault(now: now) == nil)
        now = run(&watch, 100..<120, udp: false, tls: true)
        #expect(watch.usesStream(now: now) && watch.fault(now: now) == nil)
        now = run(&watch, 120..<160, udp: false, tls: true)
        #expect(watch.fault(now: now) == .inbound && watch.reception(now: now) == .missing)
        now = run(&watch, 160..<161, udp: true, tls: true)
        #expect(watch.fault(now: now) == nil)
        now = run(&watch, 161..<190, udp: true, tls: true)
        #expect(!watch.usesStream(now: now))
    }

    @Test func `a peer that comes back after a long silence isn't blamed for its first answer`() {
        var watch = DatagramWatch(now: 0)
        _ = run(&watch, 0..<20, udp: false, tls: true)
        var now = run(&watch, 20..<200, udp: false, tls: false)
        #expect(watch.fault(now: now) == .silent && !watch.isAnswering(now: now))
        now = run(&watch, 200..<210, udp: false, tls: true)
        #expect(watch.fault(now: now) == nil && watch.isAnswering(now: now))
    }

    @Test func `an overdue acknowledgement starts TLS before TCP repeats a SYN`() {
        var slow = DatagramWatch(now: 0)
        var broken = slow
        for step: UInt64 in 0..<4 {
            slow.check(sent: step + 2, acknowledged: step, now: step * 100 * Self.millisecond)
            broken.check(sent: step + 2, acknowledged: 0, now: step * 100 * Self.millisecond)
        }
        #expect(!slow.usesStream(now: 300 * Self.millisecond) && broken.usesStream(now: 300 * Self.millisecond))
    }

    @Test func `a peer's report starts TLS and names the other direction, until it isn't renewed`() throws {
        var watch = DatagramWatch(now: 0)
        let batch = StreamBatch(senderEpoch: 3, receiverEpoch: 4, reception: .missing, datagrams: [[1, 2], []])
        #expect(try StreamBatch(reading: batch.bytes) == batch)
        watch.noteReport(batch.reception, now: 0)
        var now = run(&watch, 0..<20, udp: true, tls: true)
        #expect(watch.usesStream(now: now) && watch.fault(now: now) == .outbound)
        now = run(&watch, 20..<30, udp: true, tls: true)
        #expect(!watch.usesStream(now: now) && watch.fault(now: now) == nil)
    }
}
