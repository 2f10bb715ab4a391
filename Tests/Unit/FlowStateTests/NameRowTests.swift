// SPDX-License-Identifier: Apache-2.0
import FlowState
import FlowTables
import Testing
import Wire

@Suite struct NameRowTests {
    private let table = StateTable()
    private let second: UInt64 = 1_000_000_000

    private func answer(_ number: Int) -> ResolvedName.Answer {
        .address(IPAddress(IPv4Address(bits: 0x6440_0000 + UInt32(number))))
    }

    /// Resolves new addresses at a port until it is refused, and returns their number.
    private func fill(port: UInt64, tenant: UInt64, isMatched: Bool = true) -> Int {
        let terms = ResolvedName.Terms(tenant: Wire.Tag(bits: tenant), ttl: 10, grace: 3600, isMatched: isMatched)
        var (count, entries) = (0, NewLogEntries())
        while table.learn(
            ResolvedName("s3.example.org", answer(count), at: Wire.Tag(bits: port)), terms, now: second,
            newEntries: &entries) == .news
        {
            count += 1
        }
        return count
    }

    @Test func `a tenant that fills its share leaves room for another`() {
        let counts = (1...20).map { fill(port: $0, tenant: 1) }
        #expect(counts[0] == StateLimits.namesPerPort && counts.reduce(0, +) <= StateLimits.names / 2)
        #expect(fill(port: 100, tenant: 2) == StateLimits.namesPerPort)
        #expect(fill(port: 101, tenant: 2, isMatched: false) == 0)
    }

    @Test func `names that no rule matches take little room`() {
        #expect(fill(port: 1, tenant: 1, isMatched: false) == StateLimits.unmatchedNamesPerPort)
    }

    @Test func `above half of a port's limit, rows last only their TTL and a minute`() {
        let last = fill(port: 1, tenant: 1) - 1
        func known(after seconds: UInt64) -> [Bool] {
            _ = table.expire(now: (1 + seconds) * second)
            return [0, last].map { !table.names(of: answer($0), at: Wire.Tag(bits: 1)).isEmpty }
        }
        #expect(known(after: 69) == [true, true])
        #expect(known(after: 200) == [true, false])
        #expect(known(after: 7200) == [false, false])
    }
}
