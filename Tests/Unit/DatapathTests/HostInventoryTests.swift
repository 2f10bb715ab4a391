// SPDX-License-Identifier: Apache-2.0
import Datapath
import HostStack
import Netlink
import Testing

struct HostInventoryTests {
    private typealias Chain = IngressGuard.Chain

    private func link(_ name: String, _ index: Int32, isUp: Bool = true, on lower: Int32 = 0, _ kind: String = "")
        -> RouteNetlink.Link
    {
        var link = RouteNetlink.Link(index: index, name: name, flags: isUp ? 1 : 0)
        (link.lower, link.kind) = (lower, kind)
        return link
    }

    private func vlan(_ name: String, _ index: Int32, on lower: Int32, _ id: UInt16) -> RouteNetlink.Link {
        var link = link(name, index, on: lower, "vlan")
        link.vlan = VLANTag(id: id)
        return link
    }

    /// Two machines' interfaces of the userspace engine.
    private let machines = HostInventory([
        PortNumber(1): .init("tap0", index: 5, isGuarded: true, passing: []),
        PortNumber(2): .init("tap1", index: 6, isGuarded: true, passing: []),
    ])
    private let both: Set<PortNumber> = [PortNumber(1), PortNumber(2)]
    private var links: LinkStack { LinkStack([link("tap0", 5), link("tap1", 6)]) }

    @Test func `nothing is repaired where all is as it was left`() {
        let found = HostInventory.Findings(attached: both, chains: ["tap0": Chain(), "tap1": Chain()])
        #expect(machines.isIntact(found))
        #expect(machines.repairs(found, links) == .init())
    }

    @Test func `chains that another program removed or changed are made again`() {
        for chains in [["tap1": Chain()], ["tap0": Chain(isClosed: false), "tap1": Chain()]] {
            let found = HostInventory.Findings(attached: both, chains: chains)
            #expect(!machines.isIntact(found))
            var expected = HostInventory.Repairs()
            (expected.chains.closing, expected.chains.opened) = (["tap0": []], ["tap0"])
            #expect(machines.repairs(found, links) == expected)
        }
    }

    @Test func `a chain that went with its interface is nobody's fault`() {
        let found = HostInventory.Findings(attached: [PortNumber(2)], chains: ["tap1": Chain()])
        for others in [[], [link("tap0", 9)]] {
            let repairs = machines.repairs(found, LinkStack([link("tap1", 6)] + others))
            #expect(repairs.lost == [PortNumber(1)])
            #expect(repairs.chains.opened == [] && repairs.taken == [] && repairs.chains.closing == [:])
        }
    }

    @Test func `an interface that was replaced is noticed by its index`() {
        // Its news was lost, and an old chain has taken the new interface of that name.
        let found = HostInventory.Findings(attached: both, chains: ["tap0": Chain(), "tap1": Chain()])
        #expect(machines.repairs(found, LinkStack([link("tap0", 9), link("tap1", 6)])).lost == [PortNumber(1)])
    }

    @Test func `chains without a port are removed, those of ports that are opened again are not`() {
        let found = HostInventory.Findings(
            attached: [PortNumber(2)], chains: ["tap0": Chain(), "tap1": Chain(), "eth9": Chain()])
        #expect(!machines.isIntact(found))
        #expect(machines.repairs(found, LinkStack([link("tap1", 6)])).chains.unwanted == ["eth9"])
        // The kernel's engine needs none at all.
        let kernel = HostInventory([PortNumber(1): .init("tap0", index: 5)])
        #expect(kernel.repairs(found, links).chains.unwanted == ["eth9", "tap0", "tap1"])
    }

    @Test func `chains that can't be read are left alone`() {
        let found = HostInventory.Findings(attached: both, chains: nil)
        #expect(machines.isIntact(found))
        #expect(machines.repairs(found, links) == .init())
    }

    @Test func `a chain that could not be made is tried again without blaming anybody`() {
        let failed = HostInventory([PortNumber(1): .init("tap0", index: 5, isGuarded: true, passing: nil)])
        let found = HostInventory.Findings(attached: both, chains: [:])
        #expect(!failed.isIntact(found))
        let repairs = failed.repairs(found, links)
        #expect(repairs.chains.closing == ["tap0": []] && repairs.chains.opened == [])
    }

    @Test func `VLANs of the host's own pass, also those that come later`() {
        let found = HostInventory.Findings(attached: both, chains: ["tap0": Chain(), "tap1": Chain()])
        let links = LinkStack([link("tap0", 5), link("tap1", 6), vlan("tap0.10", 7, on: 5, 10)])
        let repairs = machines.repairs(found, links)
        #expect(repairs.chains.closing == ["tap0": [VLANTag(id: 10)]] && repairs.chains.opened == [])
    }

    @Test func `what another program took from the kernel's datapath is told from what went by itself`() {
        let kernel = HostInventory([
            PortNumber(1): .init("tap0", index: 5), PortNumber(2): .init("tap1", index: 6),
            PortNumber(3): .init("sel-gre", index: 7, isOwn: true),
        ])
        let none = HostInventory.Findings(attached: [], chains: [:])
        let repairs = kernel.repairs(none, LinkStack([link("tap0", 5), link("tap1", 9)]))
        #expect(repairs.lost == [PortNumber(1), PortNumber(2), PortNumber(3)])
        #expect(Set(repairs.taken) == ["tap0", "sel-gre"])
        // A tunnel's interface that is down carries nothing, and is nobody else's to take down.
        let all = HostInventory.Findings(attached: both.union([PortNumber(3)]), chains: [:])
        let down = LinkStack([link("tap0", 5), link("tap1", 6, isUp: false), link("sel-gre", 7, isUp: false)])
        #expect(kernel.repairs(all, down).lost == [PortNumber(3)])
    }

    @Test func `a port warns of interfaces of the host that are on its own`() {
        var macvlan = link("mac0", 8, on: 5, "macvlan")
        let cable = link("tap9", 9, on: 5, "veth")
        let links = LinkStack([link("tap0", 5), vlan("tap0.10", 7, on: 5, 10), cable])
        #expect(
            links.warning(of: "tap0", engine: .kernel)
                == "VLAN 10 goes to this host's tap0.10, not to the virtual network")
        #expect(
            links.warning(of: "tap0", engine: .userspace)
                == "VLAN 10 goes to this host's tap0.10 as well as to the virtual network")
        #expect(links.warning(of: "tap9", engine: .kernel) == nil)
        #expect(
            LinkStack([link("tap0", 5), macvlan]).warning(of: "tap0", engine: .userspace)?.hasPrefix("mac0") == true)
        // One in another namespace names a link there.
        macvlan.lower = 0
        #expect(LinkStack([link("tap0", 5), macvlan]).warning(of: "tap0", engine: .userspace) == nil)
    }
}
