// SPDX-License-Identifier: Apache-2.0
import TestSupport
import Testing
import Wire

@Suite struct DHCPv6RelaysTests {
    private func address(_ text: String) -> [UInt8] {
        let address = IPv6Address(text) ?? .unspecified
        return [address.high, address.low].flatMap { half in
            stride(from: 56, through: 0, by: -8).map { UInt8(truncatingIfNeeded: half >> UInt64($0)) }
        }
    }

    /// A relay's message: its kind, hops, addresses and options.
    private func relay(
        _ kind: UInt8, _ hops: UInt8, link: String, peer: String, _ options: [(code: UInt8, value: [UInt8])]
    ) -> [UInt8] {
        [kind, hops] + address(link) + address(peer)
            + options.flatMap { [0, $0.code, UInt8($0.value.count >> 8), UInt8($0.value.count & 0xff)] + $0.value }
    }

    private let solicit = DHCPv6Message(.solicit, transaction: 5).encoded()

    @Test func `an answer goes back by the relays that a message came by`() throws {
        let near = relay(
            12, 0, link: "fd00:9::1", peer: "fe80::ff:fe00:11", [(18, [7, 7]), (37, [0, 0, 0, 9, 1]), (9, solicit)])
        let far = relay(12, 1, link: "::", peer: "fd00:9::1", [(9, near)])
        let read = try #require(DHCPv6Relays(far))
        #expect(read.message == solicit && read.link == IPv6Address("fd00:9::1"))
        #expect(read.client == IPv6Address("fe80::ff:fe00:11") && read.clientMAC == MACAddress("02:00:00:00:00:11"))
        let back = relay(13, 0, link: "fd00:9::1", peer: "fe80::ff:fe00:11", [(18, [7, 7]), (9, [1, 2, 3])])
        #expect(read.encoded([1, 2, 3]) == relay(13, 1, link: "::", peer: "fd00:9::1", [(9, back)]))
    }

    @Test func `a relay may name the client's MAC, and one within the link names no other link`() throws {
        let mac: [UInt8] = [0, 1, 2, 0, 0, 0, 0, 0x22]
        let named = relay(12, 0, link: "::", peer: "fe80::1234", [(9, solicit), (79, mac)])
        let read = try #require(DHCPv6Relays(named))
        #expect(read.link == nil && read.clientMAC == MACAddress("02:00:00:00:00:22"))
        let silent = relay(12, 0, link: "::", peer: "fe80::1234", [(9, solicit)])
        #expect(DHCPv6Relays(silent)?.clientMAC == nil)
    }

    @Test func `what is no relay's message is none, and neither is one without end`() {
        #expect(DHCPv6Relays(solicit) == nil && DHCPv6Relays([]) == nil)
        #expect(DHCPv6Relays(relay(12, 0, link: "::", peer: "::", [(18, [1])])) == nil, "nothing in it")
        #expect(DHCPv6Relays(relay(13, 0, link: "::", peer: "::", [(9, solicit)])) == nil)
        var deep = solicit
        for hops in 0..<9 { deep = relay(12, UInt8(hops), link: "::", peer: "::", [(9, deep)]) }
        #expect(DHCPv6Relays(deep) != nil)
        #expect(DHCPv6Relays(relay(12, 9, link: "::", peer: "::", [(9, deep)])) == nil)
        for count in 0..<deep.count { #expect(DHCPv6Relays(Array(deep[..<count])) == nil) }
    }

    @Test func `any bytes are read without a trap`() {
        var random = SeededRandom(seed: SeededRandom.seed)
        let near = relay(12, 0, link: "fd00:9::1", peer: "fe80::1", [(18, [7, 7]), (79, [0, 1]), (9, solicit)])
        let good = relay(12, 1, link: "::", peer: "fd00:9::1", [(9, near)])
        for _ in 0..<20_000 {
            var bytes = good
            for _ in 0..<Int.random(in: 1...6, using: &random) {
                bytes[Int.random(in: 0..<bytes.count, using: &random)] = UInt8.random(in: 0...255, using: &random)
            }
            bytes.removeLast(Int.random(in: 0...60, using: &random))
            if let read = DHCPv6Relays(bytes) { _ = (read.encoded([1]), read.link, read.clientMAC) }
        }
    }
}
