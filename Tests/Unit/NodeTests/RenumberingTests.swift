// SPDX-License-Identifier: Apache-2.0
import Consensus
import Founding
import Testing
import Topology
import Wire

@testable import Node
@testable import Store

private func ip(_ text: String) -> IPAddress { IPAddress(text) ?? IPAddress(IPv4Address(bits: 0)) }

/// A host whose node and tunnels have the address 192.0.2.`number`.
private func at(_ number: Int) -> HostAddresses {
    let address = "192.0.2.\(number)"
    return HostAddresses(peer: "\(address):7420", api: "\(address):7421", tunnels: ["default": address])
}

private let three = AddressBook(["n1": at(1), "n2": at(2), "n3": at(3)])

struct RenumberingTests {
    private func changes(
        _ addresses: [String: String], to book: AddressBook = three, after pending: [String: HostAddresses] = [:]
    ) throws -> [String: HostAddresses] {
        try Renumbering(addresses: addresses.mapValues(ip)).changes(to: book, after: pending)
    }

    @Test func `tunnels follow the node's address only in the zones that had it`() throws {
        var book = three
        book.hosts["n1"]?.tunnels["second"] = "10.9.0.1"
        #expect(try changes(["n1": "192.0.2.11"], to: book) == ["n1": at(11)])
    }

    @Test func `a node that goes to IPv6 keeps its tunnel address, also after a mistyped IPv4 one`() throws {
        let wanted = ["n1": HostAddresses(peer: "[2001:db8::1]:7420", api: "[2001:db8::1]:7421")]
        #expect(try changes(["n1": "2001:db8::1"]) == wanted)
        #expect(try changes(["n1": "2001:db8::1"], after: ["n1": at(99)]) == wanted)
    }

    @Test func `a second call corrects the hosts that it names, and keeps the others`() throws {
        let first = try changes(["n1": "192.0.2.99", "n2": "192.0.2.12"])
        #expect(try changes(["n1": "192.0.2.11"], after: first) == ["n1": at(11), "n2": at(12)])
        #expect(try changes(["n1": "192.0.2.1"], after: first)["n1"] == at(1))
    }

    @Test func `a tunnel address that was named doesn't follow a later correction`() throws {
        var pending = at(99)
        pending.tunnels["default"] = "10.9.0.1"
        #expect(try changes(["n1": "192.0.2.11"], after: ["n1": pending])["n1"]?.tunnels == pending.tunnels)
    }

    @Test func `unknown names and addresses of other hosts are refused, a swap isn't`() throws {
        #expect(throws: NodeError.self) { try changes(["n4": "192.0.2.4"]) }
        #expect(throws: NodeError.self) { try changes(["n1": "192.0.2.2"]) }
        #expect(throws: NodeError.self) { try changes(["n1": "192.0.2.9", "n2": "192.0.2.9"]) }
        #expect(try changes(["n1": "192.0.2.2", "n2": "192.0.2.1"]) == ["n1": at(2), "n2": at(1)])
    }

    @Test func `each node's own word counts, not what others were told of it`() {
        let plan = three.plan(["n1": ["n1": at(11), "n2": at(99), "n3": at(98)], "n2": ["n2": at(12)]])
        #expect(plan.book == AddressBook(["n1": at(11), "n2": at(12), "n3": at(3)]))
        #expect(plan.blocked.isEmpty)
    }

    @Test func `silent hosts move when they are in the way`() {
        let line = ["n1": at(2), "n2": at(3), "n3": at(1)]
        #expect(three.plan(["n1": line]).book == AddressBook(line))
    }

    @Test func `a node that wants the address of one that stays is blocked, and delays no other`() {
        let plan = three.plan(["n1": ["n1": at(2), "n2": at(1)], "n2": ["n2": at(2)], "n3": ["n3": at(13)]])
        #expect(plan.book == AddressBook(["n1": at(1), "n2": at(2), "n3": at(13)]))
        #expect(plan.blocked.mapValues(\.holder) == ["n1": "n2"])
    }

    @Test func `the log accepts every plan, whoever answers and whatever they want`() throws {
        var founded = ClusterState()
        var operations = [Transaction.Operation.put(TopologyObject(TunnelZone(name: "default")))]
        for number in 1...3 {
            let (name, addresses) = ("n\(number)", at(number))
            let node = NodeRecord(
                id: NodeID(UInt64(number)), name: name, role: .voter, peerAddress: addresses.peer,
                apiAddress: addresses.api, version: "")
            operations += [.putNode(node), .put(TopologyObject(Topology().host(name, at: "192.0.2.\(number)")))]
        }
        try apply(operations, to: &founded)
        // Three hosts with four addresses to choose from, and each set of hosts that answer.
        for choice in 0..<64 {
            let line = ["n1": at(choice & 3 + 1), "n2": at(choice >> 2 & 3 + 1), "n3": at(choice >> 4 + 1)]
            for answering in 1..<8 {
                let names = (1...3).filter { answering >> ($0 - 1) & 1 == 1 }.map { "n\($0)" }
                let (book, blocked) = three.plan(Dictionary(uniqueKeysWithValues: names.map { ($0, line) }))
                var state = founded
                let hosts = book.changedHosts(of: state.topology).map { Transaction.Operation.put(TopologyObject($0)) }
                try apply(book.nodeOperations(from: state) + hosts, to: &state)
                #expect(AddressBook(state) == book)
                #expect(names.allSatisfy { book.hosts[$0] == (blocked[$0] == nil ? line : three.hosts)[$0] })
                if Set(line.values.map(\.peer)).count == 3 { #expect(blocked.isEmpty) }
            }
        }
    }

    private func apply(_ operations: [Transaction.Operation], to state: inout ClusterState) throws {
        let entry = Entry(term: 1, index: state.applied.index + 1, content: .command([]))
        let outcome = try state.apply(entry, decoded: Transaction(time: 0, operations: operations)).outcome
        #expect(outcome == .done(state.topology.revision))
    }
}

struct PeerAddressesTests {
    private let node = NodeID(1)

    @Test func `the recorded and the configured address are tried until the node names its own`() {
        var addresses = PeerAddresses(recorded: [node: ("old", 1)], epochs: [node: 4], configured: [node: ("typed", 1)])
        #expect(addresses.candidates(of: node).map(\.host) == ["old", "typed"])
        #expect(addresses.moved.isEmpty)
        addresses.claimed[node] = (("new", 1), 5)
        #expect(addresses.candidates(of: node).map(\.host) == ["new"])
        #expect(addresses.moved[node]?.host == "new")
    }

    @Test func `a record of a later start replaces the address that a node named`() {
        let addresses = PeerAddresses(
            recorded: [node: ("newer", 1)], epochs: [node: 6], claimed: [node: (("new", 1), 5)])
        #expect(addresses.candidates(of: node).map(\.host) == ["newer"])
    }
}

struct LostAddressesTests {
    private let own: Set = [ip("192.0.2.1")]
    private let grace = LostAddresses.graceNanoseconds

    @Test func `an address is lost when it has been missing for a while, and no longer when it is back`() {
        var lost = LostAddresses(local: [])
        #expect(lost.update(needed: own, present: own, now: 0) == [])
        #expect(lost.update(needed: own, present: [], now: 1) == [])
        #expect(lost.update(needed: own, present: [], now: 1 + grace) == Array(own))
        #expect(lost.update(needed: own, present: own, now: 2 + grace) == [])
        #expect(lost.update(needed: own, present: [], now: 3 + grace) == [])
    }

    @Test func `the address of a NAT is never lost, one of an earlier run is`() {
        var lost = LostAddresses(local: own)
        let needed = own.union([ip("203.0.113.1")])
        _ = lost.update(needed: needed, present: [], now: 0)
        #expect(lost.update(needed: needed, present: [], now: grace) == Array(own))
    }
}
