// SPDX-License-Identifier: Apache-2.0
import Datapath
import Simulation
import Testing
import Topology
import Wire

@testable import Agent

@Suite struct TrafficLogTests {
    @Test func `a flood is summed up, then counted, and leaves room for other tenants`() {
        var log = TrafficLog()
        func fate() -> PacketFate {
            PacketFate(from: nil, to: nil, drop: .filtered, rules: [], isSourceTranslated: false)
        }
        func add(_ port: UInt16, _ fate: PacketFate, tenant: UInt64) {
            log.add(
                Amount(packets: 1), TrafficPattern(etherType: EtherType.ipv4, port: port), fate,
                from: (Wire.Tag(bits: tenant + 10), Wire.Tag(bits: tenant)), now: 1)
        }
        let one = fate()
        for port in UInt16(1)...5000 { add(port, one, tenant: 1) }
        #expect(log.entries(since: 0).filter(\.pattern.isSummary).map(\.amount.packets) == [5000 - 64])
        for port in UInt16(1)...5000 { add(port, fate(), tenant: 1) }
        add(22, fate(), tenant: 2)
        let entries = log.entries(since: 0)
        #expect(entries.count == 129 && entries.last?.pattern.port == 22)
        #expect(entries.reduce(log.leftOut(since: 0, of: nil)) { $0 + $1.amount.packets } == 10_001)
        #expect(log.leftOut(since: 0, of: Wire.Tag(bits: 2)) == 0)
        log.advance(to: 311_000_000_000)
        #expect(log.entries(since: 0).isEmpty)
    }

    @Test func `a flow that two threads read is counted once`() {
        let counted = CountedFlows()
        let claims = [5, 5, 9, 7, 12].map {
            counted.claim(Amount(packets: $0), of: FlowID(high: 1, low: 2), hasRestarted: false).packets
        }
        #expect(claims == [5, 0, 4, 0, 3])
    }
}
