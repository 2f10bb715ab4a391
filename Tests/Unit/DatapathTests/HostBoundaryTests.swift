// SPDX-License-Identifier: Apache-2.0
import Datapath
import HostStack
import Netlink
import Testing
import Wire

struct HostBoundaryTests {
    private func link(
        _ name: String, _ index: Int32, _ kind: String = "", on lower: Int32 = 0, in master: Int32 = 0,
        vlan: UInt16? = nil
    ) -> RouteNetlink.Link {
        var link = RouteNetlink.Link(index: index, name: name, flags: 1)
        link.kind = kind
        link.lower = lower
        link.master = master
        link.vlan = vlan.map { VLANTag(id: $0) }
        return link
    }

    private let own = IPAddress(IPv4Address(bits: 0xc000_0201))
    private let peer = IPAddress(IPv4Address(bits: 0xc000_0202))

    /// The vital interfaces of a host with its address on one link.
    private func vital(_ links: [RouteNetlink.Link], addressOn name: String) -> Set<String> {
        Set(VitalInterfaces(LinkStack(links), addresses: [(own, name)], defaults: [], peers: []).reasons.keys)
    }

    @Test func `the interface with the host's address is vital, and so are the members of its bridge and bond`() {
        let links = [
            link("eth0", 2, in: 4), link("eth1", 3, in: 4), link("bond0", 4, "bond", in: 5), link("br0", 5, "bridge"),
            link("eth2", 6),
        ]
        #expect(vital(links, addressOn: "br0") == ["br0", "bond0", "eth0", "eth1"])
        let reasons = VitalInterfaces(LinkStack(links), addresses: [(own, "br0")], defaults: [], peers: []).reasons
        #expect(reasons["eth1"] == "is below br0, which has the host's address 192.0.2.1")
    }

    @Test func `the card of a vital VLAN may be bound, but not the members of a bond below it`() {
        let links = [link("eth0", 2, in: 4), link("bond0", 4, "bond"), link("bond0.10", 5, "vlan", on: 4, vlan: 10)]
        #expect(vital(links, addressOn: "bond0.10") == ["bond0.10", "eth0"])
    }

    @Test func `the card of a vital macvlan is vital, but interfaces on a vital card are not`() {
        let links = [link("eth0", 2), link("mac0", 3, "macvlan", on: 2), link("eth0.10", 4, "vlan", on: 2, vlan: 10)]
        #expect(vital(links, addressOn: "mac0") == ["mac0", "eth0"])
        #expect(vital(links, addressOn: "eth0") == ["eth0"])
    }

    @Test func `the other end of a vital veth is not below it`() {
        #expect(vital([link("a", 2, "veth", on: 3), link("b", 3, "veth", on: 2)], addressOn: "a") == ["a"])
    }

    @Test func `every next hop of default routes and of routes to peers is vital`() {
        let links = LinkStack((0..<5).map { link("eth\($0)", $0 + 2) })
        let found = VitalInterfaces(
            links, addresses: [],
            defaults: [.init(family: .ipv4, origin: 4, links: [2]), .init(family: .ipv6, origin: 9, links: [3])],
            peers: [(peer, .init(family: .ipv4, origin: 12, links: [4, 5]))])
        #expect(Set(found.reasons.keys) == ["eth0", "eth1", "eth2", "eth3"])
        #expect(found.reasons["eth3"] == "carries the host's route to 192.0.2.2")
    }

    @Test func `a machine can't make its interface vital by router advertisements or DHCP`() {
        let links = LinkStack([link("tap0", 2, "tun"), link("veth0", 3, "veth")])
        let found = VitalInterfaces(
            links, addresses: [],
            defaults: [.init(family: .ipv6, origin: 9, links: [2]), .init(family: .ipv4, origin: 16, links: [3])],
            peers: [(peer, .init(family: .ipv6, origin: 2, links: [2]))])
        #expect(found.reasons == [:])
    }

    @Test func `an interface is closed when its port leaves, except for the host's VLANs`() {
        let links = LinkStack([link("eth2", 2), link("eth2.10", 3, "vlan", on: 2, vlan: 10), link("tap0", 4, "tun")])
        var ledger = InterfaceLedger()
        ledger.entries = [2: .init(port: "t/b/wall", state: .guarded), 4: .init(port: "t/b/vm", state: .unguarded)]
        #expect(ledger.rules(links) == [4: .closedInbound(except: [])])
        ledger.unbind { $0 == "t/b/wall" }
        #expect(ledger.rules(links) == [2: .closed(except: [VLANTag(id: 10)]), 4: .closedInbound(except: [])])
    }

    @Test func `the next run reads all interfaces as closed, and none after a boot`() {
        var ledger = InterfaceLedger()
        ledger.entries = [2: .init(port: "t/b/vm", state: .guarded, acceptRA: 2), 9: .init(port: "", state: .closed)]
        let text = ledger.text(mark: 7)
        ledger.unbind { _ in true }
        #expect(InterfaceLedger(text: text, mark: 7) == ledger)
        #expect(InterfaceLedger(text: text, mark: 8).entries == [:])
    }

    @Test func `a ledger with any byte changed keeps the lines before it`() {
        let bytes = Array("7\n2 1 t/b/vm\n9 0 t/b/other\n".utf8)
        for place in 13..<bytes.count {
            for value in UInt8.min...UInt8.max {
                var damaged = bytes
                damaged[place] = value
                let ledger = InterfaceLedger(text: String(decoding: damaged, as: UTF8.self), mark: 7)
                #expect(ledger.entries[2] != nil && ledger.entries.keys.allSatisfy { $0 > 0 })
            }
        }
    }

    @Test func `filters change in an order that drops no host's packet and opens no interface`() {
        let (old, new) = (IPv4Address(bits: 1), IPv4Address(bits: 2))
        let tunnel = InterfaceFilters.Rule.tunnel(sources: [old]).filters
        #expect(InterfaceFilters.steps(from: [], to: tunnel).add == [.accept(source: old), .dropOtherSources])
        #expect(InterfaceFilters.steps(from: Set(tunnel), to: []).remove == [.dropOtherSources, .accept(source: old)])
        let moved = InterfaceFilters.steps(from: Set(tunnel), to: InterfaceFilters.Rule.tunnel(sources: [new]).filters)
        #expect(moved.add == [.accept(source: new)] && moved.remove == [.accept(source: old)])
        let withVLAN = InterfaceFilters.Rule.closed(except: [VLANTag(id: 10)]).filters
        let replaced = InterfaceFilters.steps(from: Set(InterfaceFilters.Rule.closed(except: []).filters), to: withVLAN)
        #expect(replaced.add == withVLAN && replaced.remove == [])
    }

    @Test(arguments: [0, 1, 2, 3, 64, 1000])
    func `the check of sources admits exactly the hosts`(_ count: Int) {
        let hosts = Set((0..<count).map { IPv4Address(bits: 0x0a00_0001 + UInt32($0) * 3) })
        let check = SourceCheck(hosts)
        let candidates = [0, UInt32.max] + Array(UInt32(0x0a00_0000)..<0x0a00_1000)
        #expect(Set(candidates.filter(check.admits)) == Set(hosts.map(\.bits)))
        #expect(candidates.allSatisfy(SourceCheck(nil).admits))
    }
}
