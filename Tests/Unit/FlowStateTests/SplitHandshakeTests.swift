// SPDX-License-Identifier: Apache-2.0
import FlowState
import FlowTables
import Testing
import Wire

/// Handshakes whose two directions come in at different hosts.
@Suite struct SplitHandshakeTests {
    private let zone = Wire.Tag(bits: 7)
    private let tuple = ConnectionTuple(
        source: IPAddress(IPv4Address(bits: 0x0a00_010b)), destination: IPAddress(IPv4Address(bits: 0x0a00_0163)),
        sourcePort: 4000, destinationPort: 80, ipProtocol: IPProtocol.tcp)

    /// State that a device which filters and translates learns from a segment.
    private func segment(_ flags: UInt16, isReturn: Bool = false) -> [Learned] {
        var reply = tuple.reversed
        reply.destinationPort = 2048
        let use = TranslationUse(zone: zone, original: tuple, reply: reply, isNew: false, isReturn: isReturn)
        return [
            .connection(isReturn ? tuple.reversed : tuple, zone: zone, flags: flags), .translation(use, flags: flags),
        ]
    }

    @Test func `all hosts hear that it is open, without another packet or a comparison`() {
        let hosts = Hosts(3)
        hosts.run(for: 20_000_000)
        for learned in segment(TCPFlags.syn) { hosts.learn(0, learned, first: [1]) }
        hosts.deliver()
        for learned in segment(TCPFlags.ack) { hosts.learn(0, learned) }
        hosts.run(for: 50_000_000)
        // The answer is reported after the segment that acknowledged it.
        for learned in segment(TCPFlags.syn | TCPFlags.ack, isReturn: true) { hosts.learn(1, learned) }
        hosts.run(for: 50_000_000)
        for host in hosts.hosts {
            #expect(host.table.connections(limit: 9) { _ in true }.map(\.life.phase) == [.open])
            #expect(host.table.translations(limit: 9) { _ in true }.map(\.life.phase) == [.open])
        }
        // They heard it once: the next packet announces nothing.
        var newEntries = NewLogEntries()
        for learned in segment(TCPFlags.ack) {
            _ = hosts.hosts[0].table.learn(learned, now: hosts.now, newEntries: &newEntries)
        }
        #expect(newEntries.isEmpty)
    }
}
