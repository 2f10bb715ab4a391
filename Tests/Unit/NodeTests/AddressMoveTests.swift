// SPDX-License-Identifier: Apache-2.0
import Testing
import Wire

@testable import Node

struct AddressMoveTests {
    /// A local address with a final "?" is temporary or deprecated.
    private func move(from old: String, seenAt seen: String, having local: [String]) throws -> AddressMove {
        let own = try local.map { text in
            let parsed = try InterfaceAddress(parsing: text.filter { $0 != "?" })
            return AddressMove.LocalAddress(
                address: parsed.address, network: parsed.network, isStable: text.last != "?")
        }
        return AddressMove(
            old: try #require(IPAddress(old)), observed: [try #require(IPAddress(seen))], local: own,
            others: [try #require(IPAddress("10.9.0.1"))])
    }

    @Test(
        arguments: [
            ("192.0.2.1", "192.0.2.2", ["192.0.2.2/24"], "192.0.2.2"),
            ("192.0.2.1", "192.0.2.2", ["192.0.2.1/24", "192.0.2.2/24"], nil),
            ("192.0.2.1", "10.9.0.1", ["10.9.0.1/24"], nil),
            ("192.0.2.1", "fd02::1", ["fd02::1/64"], nil),
            ("fd01::1", "fd02::99", ["fd01::1/64?", "fd02::99/64?", "fd02::1/64"], "fd02::1"),
        ] as [(String, String, [String], String?)])
    func `a node moves only from a lost address to a stable one`(
        old: String, seen: String, local: [String], new: String?
    ) throws {
        let found = try move(from: old, seenAt: seen, having: local).candidates.first
        #expect(found?.description == new)
    }

    @Test func `only encrypted tunnels follow a NAT`() throws {
        var move = try move(from: "203.0.113.1", seenAt: "203.0.113.2", having: ["192.168.0.2/24"])
        let new = try #require(move.candidates.first)
        #expect(move.obstacle(to: new) != nil)
        move.isEncrypted = true
        #expect(move.obstacle(to: new) == nil)
    }
}
