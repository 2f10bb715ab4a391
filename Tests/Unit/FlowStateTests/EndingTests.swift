// SPDX-License-Identifier: Apache-2.0
import FlowState
import FlowTables
import Linux
import Synchronization
import Testing
import Wire

/// Flow state of machines that are gone.
@Suite struct EndingTests {
    private static let zone = Wire.Tag(bits: 7)
    private static let gone = IPAddress(IPv4Address(bits: 0x0a00_010b))
    private static let ending: Set = [Ending(zone: zone, address: gone)]

    private static func tuple(from source: IPAddress = gone) -> ConnectionTuple {
        ConnectionTuple(
            source: source, destination: IPAddress(IPv4Address(bits: 0x0a00_0163)), sourcePort: 123,
            destinationPort: 123, ipProtocol: IPProtocol.udp)
    }

    private static func answered(_ tuple: ConnectionTuple, zone: Wire.Tag = zone) -> [Learned] {
        [.connection(tuple, zone: zone, flags: 0), .connection(tuple.reversed, zone: zone, flags: 0)]
    }

    @Test func `ended connections stay ended, although a host that lags still has them`() throws {
        let hosts = Hosts(2)
        let other = Self.tuple(from: Self.gone.advanced(by: 1))
        let elsewhere = Wire.Tag(bits: 8)
        for learned in Self.answered(Self.tuple()) + Self.answered(other) + Self.answered(Self.tuple(), zone: elsewhere)
        {
            hosts.learn(0, learned)
        }
        hosts.run(for: 50_000_000)
        #expect(hosts.connection(1, Self.tuple(), zone: Self.zone) != nil)
        let tags = hosts.hosts[1].table.end(Self.ending, now: hosts.now)
        #expect(tags.contains(.connection(Self.tuple(), zone: Self.zone)))
        try hosts.tell(0, to: [1])
        #expect(hosts.connection(1, Self.tuple(), zone: Self.zone) == nil)
        #expect(hosts.connection(1, other, zone: Self.zone) != nil)
        #expect(hosts.connection(1, Self.tuple(), zone: elsewhere) != nil)
        _ = hosts.hosts[0].table.end(Self.ending, now: hosts.now)
        #expect(hosts.isEqual())
        // The next machine's connection on the same ports reaches all hosts.
        hosts.run(for: 5_000_000)
        for learned in Self.answered(Self.tuple()) { hosts.learn(0, learned) }
        hosts.run(for: 50_000_000)
        #expect(hosts.connection(1, Self.tuple(), zone: Self.zone) != nil)
    }

    @Test func `a host that lags gets the next machine's connection back once it is used`() throws {
        let hosts = Hosts(2)
        for learned in Self.answered(Self.tuple()) { hosts.learn(0, learned) }
        hosts.run(for: 50_000_000)
        _ = hosts.hosts[1].table.end(Self.ending, now: hosts.now)
        hosts.clock.withLock { $0 += 3_000_000_000 }
        hosts.learn(0, Self.answered(Self.tuple())[0])
        try hosts.tell(0, to: [1])
        #expect(hosts.connection(1, Self.tuple(), zone: Self.zone) != nil)
    }

    @Test func `translations end with their client or server, and affinity with its client`() throws {
        let hosts = Hosts(2)
        let pool = Wire.Tag(bits: 9)
        let server = Self.gone.advanced(by: 5)
        var reply = Self.tuple().reversed
        reply.source = server
        var use = TranslationUse(zone: Self.zone, original: Self.tuple(), reply: reply, isNew: true, isReturn: false)
        use.balance = BalanceChoice(pool: pool, member: 1, client: Self.gone, seconds: 60)
        for host in 0..<2 { hosts.learn(host, .translation(use, flags: 0)) }
        let (one, two) = (hosts.hosts[0].table, hosts.hosts[1].table)
        #expect(one.translation(reply, zone: Self.zone) != nil && one.member(of: Self.gone, pool: pool) == 1)
        _ = one.end(Self.ending.union([Ending(zone: pool, address: Self.gone)]), now: hosts.now)
        try hosts.tell(1, to: [0])
        #expect(one.translation(reply, zone: Self.zone) == nil && one.member(of: Self.gone, pool: pool) == nil)
        _ = two.end([Ending(zone: Self.zone, address: server)], now: hosts.now)
        #expect(two.translation(reply, zone: Self.zone) == nil)
    }

    @Test func `the journal doesn't bring ended connections back`() throws {
        let other = Self.tuple(from: Self.gone.advanced(by: 1))
        let table = try afterRestart(rows: 2) { table in
            var newEntries = NewLogEntries()
            for learned in Self.answered(Self.tuple()) + Self.answered(other) {
                _ = table.learn(learned, now: monotonicNanoseconds(), newEntries: &newEntries)
            }
            // Rows of other hosts are written as they came, whatever happens to them afterwards.
            var news: Set<Wire.Tag> = []
            let now = monotonicNanoseconds()
            try? table.merge(table.allRows(now: now), now: now, &news)
            _ = table.end(Self.ending, now: now)
        }
        #expect(table.connection(other, zone: Self.zone, flags: 0) != nil)
        #expect(table.connection(Self.tuple(), zone: Self.zone, flags: 0) == nil)
    }
}
