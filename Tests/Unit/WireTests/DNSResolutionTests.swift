// SPDX-License-Identifier: Apache-2.0
import Testing
import Wire

@Suite struct DNSResolutionTests {
    private var query = DNSQuery(id: 7, "www.example.org", type: DNSQuery.RecordType.a)

    init() { query.isOverTCP = true }

    private func record(_ owner: String?, _ value: String, ttl: UInt32 = 60) -> DNSQuery.Record {
        var record =
            IPAddress(value).map { DNSQuery.Record($0, seconds: ttl) }
            ?? DNSQuery.Record(DNSQuery.RecordType.cname, value, seconds: ttl)
        record.name = owner
        return record
    }

    private func resolved(_ bytes: [UInt8]) -> [String] {
        guard let found = DNSReply(bytes, to: query)?.resolution(of: query.name) else { return [] }
        return found.aliases.map { "\($0.name) \($0.ttl)" } + found.addresses.map { "\($0.address) \($0.ttl)" }
    }

    @Test func `only answers on the question's CNAME chain count, with the chain's shortest TTL`() {
        let answers = [
            record("B.cdn.test", "192.0.2.1", ttl: 300), record("other.test", "192.0.2.2"),
            record("a.cdn.test", "b.cdn.test", ttl: 90), record(nil, "a.cdn.test", ttl: 30),
            record("b.cdn.test", "2001:db8::1", ttl: 0x8000_0000), record("stray.test", "www.example.org"),
        ]
        #expect(
            resolved(query.answer(answers, authority: [record(nil, "192.0.2.3")])) == [
                "a.cdn.test 30", "b.cdn.test 30", "192.0.2.1 30", "2001:db8::1 0",
            ])
        #expect(resolved(query.answer(answers, code: .failure)) == [])
    }

    @Test func `loops of CNAMEs and of pointers end`() {
        let loop = [record(nil, "a.test"), record("a.test", "www.example.org"), record("a.test", "192.0.2.1")]
        #expect(resolved(query.answer(loop)) == ["a.test 60", "192.0.2.1 60"])
        var bytes = query.answer([record(nil, "192.0.2.1")])
        #expect(resolved(bytes) == ["192.0.2.1 60"])
        let owner = bytes.count - 16
        bytes[owner + 1] = UInt8(owner)
        #expect(resolved(bytes) == [])
    }

    @Test func `a dot within a label separates no labels`() {
        var bytes = query.answer([record("www-example.org", "192.0.2.1")])
        bytes.replace([UInt8(ascii: "-")], with: [UInt8(ascii: ".")])
        #expect(DNSReply(bytes, to: query) != nil && resolved(bytes) == [])
    }

    @Test func `many records of one name count, but not those behind many other names`() {
        let many = (1...200).map { record("a.test", "192.0.2.\($0)") }
        #expect(resolved(query.answer([record(nil, "a.test")] + many)).count == 201)
        let others = (1...200).map { record("n\($0).test", "192.0.2.1") }
        #expect(resolved(query.answer(others + [record(nil, "192.0.2.1")])) == [])
    }
}
