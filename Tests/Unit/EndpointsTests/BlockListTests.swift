// SPDX-License-Identifier: Apache-2.0
import Endpoints
import Fields
import Store
import Testing
import Topology
import Wire

private let shop = """
    tenants:
      shop:
        addressGroups: { blocked: keep }
        chains: { edge: [{ sourceGroup: blocked, action: drop }] }
        bridges: { lan: { subnet: 10.0.1.0/24 } }
        routers: { gw: { links: lan, inbound: edge } }
    """

extension Site {
    fileprivate var blocked: Set<Prefix> {
        topology.addressGroups[DevicePath(tenant: "shop", name: "blocked")]?.members ?? []
    }

    @discardableResult
    fileprivate func set(_ kind: String, _ name: String, _ fields: Value) async throws -> Answer {
        let edit: Value = ["action": "set", "kind": .string(kind), "name": .string(name), "fields": fields]
        let answer = await client(.operator).call("POST", "/v1/edits?impact=false", ["edits": [edit]])
        try #require(answer.status == 200, "\(answer.text)")
        return answer
    }

    @discardableResult
    fileprivate func refresh(_ numbers: some Sequence<Int>) async throws -> Answer {
        try await set(
            "address-group", "blocked", ["addresses": .array(numbers.map { .string("100.64.\($0 >> 8).\($0 & 255)") })])
    }

    fileprivate func undo(_ change: Answer) async -> Int {
        await client(.operator).call("POST", "/v1/history/\(change.json["revision"]?.text ?? "")/undo").status
    }
}

struct BlockListTests {
    @Test func `a manifest declares a group and leaves its addresses alone`() async throws {
        try await Site.with(shop) { site in
            try await site.refresh(0..<3)
            for answer in [await site.apply(shop), await site.merge(shop)] {
                #expect(answer.json["items"] == [], "\(answer.text)")
            }
            #expect(site.blocked.count == 3)
            #expect(await site.apply(shop.replacing("keep", with: "[]")).status == 200)
            #expect(site.blocked.isEmpty)
        }
    }

    @Test func `the history stores a large list's differences, and undoes them`() async throws {
        try await Site.with(shop) { site in
            try await site.refresh(0..<50_000)
            let refresh = try await site.refresh(5..<50_005)
            let record = try #require(site.replica.state.changeLog[site.topology.revision]?.changes().first)
            #expect([record.before, record.after].map { $0?.as(AddressGroup.self)?.members.count } == [5, 5])
            let later = try await site.refresh(Array(5..<50_005) + [60_000])
            #expect(await site.undo(refresh) == 200)
            #expect(site.blocked.count == 50_001)
            #expect(site.blocked.min()?.address.description == "100.64.0.0")
            #expect(await site.undo(later) == 200)
            #expect(site.blocked.count == 50_000)
        }
    }

    @Test func `an undo is refused if some of its addresses have changed again`() async throws {
        try await Site.with(shop) { site in
            let first = try await site.refresh(0..<2)
            try await site.refresh(1..<3)
            #expect(await site.undo(first) == 409)
        }
    }

    @Test func `refreshes don't push out the same caller's other changes`() async throws {
        try await Site.with(shop) { site in
            let change = try await site.set("bridge", "lan", ["description": "ours"])
            for round in 0..<1010 { try await site.refresh([round]) }
            #expect(await site.undo(change) == 200)
            #expect(site.replica.state.changeLog.revisions.count < 1010)
        }
    }

    @Test func `a list that covers the tenant's subnets warns, unless its rule is for some ports only`() async throws {
        try await Site.with(shop) { site in
            let bogons: Value = ["addresses": ["10.0.0.0/8", "192.168.0.0/16"]]
            let note = try await site.set("address-group", "blocked", bogons).json["note"]?.text
            #expect(note?.contains("shop/blocked: covers the tenant's own subnet 10.0.1.0/24") == true)
            #expect(await site.apply(shop).text.contains("remove 10.0.0.0"))
            let limited = await site.apply(shop.replacing("action: drop", with: "notInPort: gw/lan, action: drop"))
            #expect(limited.status == 200 && !limited.text.contains("covers"), "\(limited.text)")
        }
    }

    @Test(arguments: [
        ("gw/lan", "subnets 10.0.2.0/24, 10.0.3.0/24,"), ("gw/lan, gw/inner", "subnet 10.0.2.0/24,"),
        ("gw/lan, gw/db", "subnet 10.0.3.0/24,"), ("gw/lan, gw/db, gw/inner", nil),
    ])
    func `a list warns of the subnets behind the links that its rule doesn't exempt`(
        exempt: String, expected: String?
    ) async throws {
        let manifest = """
            tenants:
              shop:
                addressGroups: { blocked: [10.0.0.0/8] }
                chains: { edge: [{ sourceGroup: blocked, notInPort: [\(exempt)], action: drop }] }
                bridges:
                  lan: { subnet: 10.0.1.0/24 }
                  db: { subnet: 10.0.2.0/24 }
                  far: { subnet: 10.0.3.0/24 }
                  unlinked: { subnet: 10.0.4.0/24 }
                routers:
                  gw:
                    links: [lan, db, { router: inner, name: inner, address: 192.0.2.1/30, peer: 192.0.2.2/30 }]
                    inbound: edge
                  inner: { links: far }
            """
        try await Site.with(shop) { site in
            let answer = await site.apply(manifest)
            let text = answer.text.replacing("\\/", with: "/")
            try #require(answer.status == 200, "\(text)")
            #expect(text.contains("covers") == (expected != nil), "\(text)")
            if let expected { #expect(text.contains("own \(expected) so"), "\(text)") }
        }
    }

    @Test(arguments: [
        ("1.2.3.0 255.255.255.0", ["1.2.3.0/24"]), ("1.2.3.0,255.255.255.0", ["1.2.3.0/24"]),
        ("1.2.3.0/255.255.255.0", ["1.2.3.0/24"]), ("1.2.3.0 0.0.0.255", ["1.2.3.0/24"]),
        ("1.2.3.4\t255.255.255.255", ["1.2.3.4/32"]), ("224.0.0.0 240.0.0.0", ["224.0.0.0/4"]),
        ("1.2.3.0\n255.255.255.255", ["1.2.3.0", "255.255.255.255"]), ("1.2.3.4 5.6.7.8", ["1.2.3.4", "5.6.7.8"]),
        ("1.2.3.0 255.0.255.0", nil), ("1.2.3.4 0.0.0.0", nil), ("1.2.3.0,1.2.5.255", nil),
        ("2001:db8:: 2001:db8::ffff", nil),
        ("1.2.3.4 1.2.3.9\n9.9.9.9\n5.6.7.8 5.6.7.20", nil), ("1.2.3.16 1.2.3.31", nil),
        ("224.0.0.0 255.255.255.255", nil),
    ])
    func `a line with two addresses is understood or refused`(text: String, expected: [String]?) {
        #expect(
            (try? AddressList.resolvingPairs(in: AddressList.entries(in: text), isFile: true))?.map(\.text) == expected)
    }
}
