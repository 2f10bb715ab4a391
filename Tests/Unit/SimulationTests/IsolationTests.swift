// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Simulation
import TestSupport
import Testing
import Topology
import Wire

/// The borders between machines, tenants and hosts. ``FrameSearchTests`` looks for what crosses them; these cases also
/// show what has to pass.
@Suite struct IsolationTests {
    static let drawing = """
        hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 } }
        tenants:
          acme:
            securityGroups: { open: { in: [{}] }, shut: {} }
            mirrors: { m: { from: twin/spy, to: twin/wall } }
            bridges:
              lan:
                subnet: [10.0.1.0/24, "fd00:1::/64"]
                ports:
                  bad: { host: h1, interface: tap1, address: [10.0.1.11/24, "fd00:1::11/64"], security: open }
                  good: { host: h1, interface: tap2, address: [10.0.1.12/24, "fd00:1::12/64"], security: open }
                  shut: { host: h1, interface: tap3, address: 10.0.1.13/24, security: shut }
                  free: { host: h1, interface: tap4, address: 10.0.1.14/24 }
              twin:
                ports:
                  one: { host: h1, interface: tap5 }
                  two: { host: h2, interface: tap6 }
                  spy: { host: h1, interface: tap7 }
                  named: { host: h1, interface: named, address: 192.0.2.1/24 }
                  wall: { host: h2, interface: eth2 }
                  office: { host: h1, interface: eth3 }
            routers:
              gw:
                links: [{ bridge: lan }, { bridge: provider/outside, name: up, address: 203.0.113.11/24, granted: 203.0.113.40/30 }]
                routes: [{ to: 0.0.0.0/0, via: 203.0.113.80 }]
                floating: { 203.0.113.21: 10.0.1.12 }
          beta:
            routers:
              gw:
                links: [{ bridge: provider/outside, address: 203.0.113.12/24 }]
                floating: { 203.0.113.22: 10.0.2.12 }
          provider:
            bridges:
              outside:
                subnet: [203.0.113.0/24, 198.51.100.0/24]
                ports: { server: { host: h1, interface: tap8, address: 203.0.113.80/24 } }
            routers:
              edge:
                links: [{ bridge: outside, address: 203.0.113.1/24 }]
                routes: [{ to: 10.0.2.0/24, via: 203.0.113.12 }, { to: 203.0.113.128/28, via: 203.0.113.11 }]
        """

    private let host: TestHost

    init() throws { host = try TestHost(Self.drawing) }

    private func datagram(
        _ from: String, as source: String, _ to: String, _ destination: String, ports: (UInt16, UInt16) = (4000, 53)
    ) -> [UInt8] {
        Frame.udp(
            etherSource: host.mac("acme/\(from)"), etherDestination: to == "all" ? .broadcast : host.mac("acme/\(to)"),
            source: address(source), destination: address(destination), sourcePort: ports.0, destinationPort: ports.1,
            data: [1])
    }

    private func drop(
        _ from: String, as source: String, _ to: String, _ destination: String, ports: (UInt16, UInt16) = (4000, 53),
        tags: [UInt16] = []
    ) -> DropReason? {
        let plain = datagram(from, as: source, to, destination, ports: ports)
        return host.carry(tags.reversed().reduce(plain) { Frame.tagged($0, vlan: $1) }, at: "acme/\(from)").drop
    }

    @Test func `priority tags don't switch the source check off`() {
        for tags in [[0], [0, 0], [0xa000, 5]] as [[UInt16]] {
            #expect(drop("lan/bad", as: "10.0.1.99", "lan/good", "10.0.1.12", tags: tags) == .spoofedAddress)
            #expect(drop("lan/bad", as: "10.0.1.11", "lan/good", "10.0.1.12", tags: tags) == nil)
        }
        #expect(drop("lan/bad", as: "10.0.1.99", "lan/free", "10.0.1.14", tags: [0, 0, 0]) == .hiddenHeader)
    }

    @Test func `in another VLAN a machine may use any address but its neighbors'`() {
        #expect(drop("lan/bad", as: "10.5.0.1", "lan/good", "10.5.0.2", tags: [5]) == nil)
        #expect(drop("lan/bad", as: "10.0.1.13", "lan/good", "10.5.0.2", tags: [5]) == .spoofedAddress)
    }

    @Test func `a machine may use any link-local address but those of its router and neighbors`() {
        func linkLocal(_ port: String) -> String { IPv6Address.linkLocal(for: host.mac("acme/\(port)")).description }
        for own in [linkLocal("lan/bad"), "fe80::1234"] { #expect(drop("lan/bad", as: own, "all", "ff02::1") == nil) }
        for port in ["gw/lan", "lan/good"] {
            #expect(drop("lan/bad", as: linkLocal(port), "all", "ff02::1") == .spoofedAddress)
        }
    }

    @Test(arguments: [("10.0.1.11", "10.0.1.12"), ("fd00:1::11", "fd00:1::12")])
    func `a forged answer to a dropped datagram doesn't open a closed group`(_ client: String, _ closed: String) throws
    {
        let host = try TestHost(
            """
            hosts: { h1: { address: 192.0.2.1 } }
            tenants:
              t:
                securityGroups: { shut: {} }
                bridges:
                  b:
                    ports:
                      client: { host: h1, interface: i1, mac: "0e:00:00:00:00:01", address: [10.0.1.11/24, "fd00:1::11/64"], security: shut }
                      closed: { host: h1, interface: i2, mac: "0e:00:00:00:00:02", address: [10.0.1.12/24, "fd00:1::12/64"], security: shut }
                      free: { host: h1, interface: i3, mac: "0e:00:00:00:00:03" }
            """)
        func send(_ sender: String, _ receiver: String, from source: String, to destination: String) -> Carried {
            let frame = Frame.udp(
                etherSource: host.mac(sender), etherDestination: host.mac(receiver), source: address(source),
                destination: address(destination), sourcePort: 4000, destinationPort: 4000, data: [1])
            return host.carry(frame, at: sender)
        }
        #expect(send("t/b/client", "t/b/closed", from: client, to: closed).drop == .filtered)
        _ = send("t/b/free", "t/b/client", from: closed, to: client)
        #expect(send("t/b/client", "t/b/closed", from: client, to: closed).drop == .filtered)
        #expect(send("t/b/closed", "t/b/client", from: closed, to: client).place == "t/b/client")
        #expect(send("t/b/client", "t/b/closed", from: client, to: closed).place == "t/b/closed")
    }

    @Test func `a packet sent to another MAC doesn't open a closed group`() {
        #expect(drop("lan/bad", as: "10.0.1.11", "lan/good", "10.0.1.13") == nil)
        #expect(drop("lan/bad", as: "10.0.1.11", "lan/shut", "10.0.1.13") == .filtered)
        // Nor does a packet in the name of the closed machine.
        #expect(drop("lan/free", as: "10.0.1.13", "lan/good", "10.0.1.99", ports: (53, 4000)) == nil)
        #expect(drop("lan/free", as: "10.0.1.99", "lan/shut", "10.0.1.13") == .filtered)
        #expect(drop("lan/shut", as: "10.0.1.13", "lan/bad", "10.0.1.11", ports: (53, 4000)) == nil)
        #expect(drop("lan/bad", as: "10.0.1.11", "lan/shut", "10.0.1.13") == nil)
    }

    @Test func `a forged datagram that a closed group drops doesn't open it either`() throws {
        // A guarded port without addresses may use any.
        let host = try TestHost(Self.drawing.replacing("address: 10.0.1.14/24", with: "security: open"))
        let forged = datagram("lan/free", as: "10.0.1.13", "lan/shut", "10.0.1.99", ports: (53, 4000))
        let answer = datagram("lan/free", as: "10.0.1.99", "lan/shut", "10.0.1.13")
        for frame in [forged, answer] { #expect(host.carry(frame, at: "acme/lan/free").drop == .filtered) }
    }

    @Test func `machines may use the hosts' addresses among themselves, but not toward a cable`() {
        #expect(drop("twin/one", as: "192.0.2.1", "twin/two", "192.0.2.2", ports: (4000, 4789)) == nil)
        #expect(drop("twin/one", as: "192.0.2.2", "twin/named", "192.0.2.1") == nil)
        #expect(drop("twin/one", as: "192.0.2.1", "twin/wall", "8.8.8.8") == .hostSource)
        #expect(drop("twin/one", as: "10.1.1.1", "twin/wall", "192.0.2.2", ports: (4000, 4789)) == .hostTunnel)
        #expect(drop("twin/one", as: "10.1.1.1", "twin/wall", "192.0.2.2") == nil)
        #expect(drop("twin/one", as: "10.1.1.1", "twin/wall", "192.0.2.50", ports: (4000, 4789)) == nil)
        let flood = host.send(datagram("twin/one", as: "192.0.2.1", "all", "192.0.2.255"), at: "acme/twin/one")
        #expect(host.outputs(flood) == ["acme/twin/named", "acme/twin/spy", "h2 acme/twin/two"])
    }

    @Test func `a host is a client through a cable`() {
        #expect(drop("twin/office", as: "192.0.2.1", "twin/two", "10.1.1.1") == nil)
        #expect(drop("twin/office", as: "192.0.2.1", "twin/wall", "10.1.1.1") == nil)
    }

    @Test func `a mirror doesn't carry a host's address to a cable`() {
        func copies(_ source: String) -> Int {
            host.send(datagram("twin/spy", as: source, "twin/one", "8.8.8.8"), at: "acme/twin/spy").copies.count
        }
        #expect(copies("10.1.1.1") == 1)
        #expect(copies("192.0.2.1") == 0)
    }

    @Test func `flows to a cable stay wide, and follow the hosts' addresses`() {
        let verdict = host.send(datagram("twin/one", as: "10.1.1.1", "twin/wall", "8.8.8.8"), at: "acme/twin/one")
        #expect(verdict.mask.bits.ipSourceWords.0 == 0xff << 56 && !verdict.mask.includes(.ipProtocol))
        var next = host.fabric.topology
        next.hosts["h3"] = next.host("h3", at: "10.1.1.1")
        let changed = TopologyDifference(from: host.fabric.topology, to: next).tags(
            from: host.fabric.topology, to: next)
        #expect(!changed.isDisjoint(with: verdict.tags))
    }

    @Test func `a router sends onto a shared bridge only as itself and its own networks`() {
        for source in ["10.0.1.14", "10.77.0.1", "203.0.113.21", "203.0.113.130", "203.0.113.41"] {
            #expect(drop("lan/free", as: source, "gw/lan", "8.8.8.8") == nil, "\(source)")
        }
        #expect(drop("lan/good", as: "10.0.1.12", "gw/lan", "8.8.8.8") == nil)
        for source in ["203.0.113.1", "203.0.113.12", "203.0.113.22", "203.0.113.77", "198.51.100.7", "10.0.2.5"] {
            #expect(drop("lan/free", as: source, "gw/lan", "8.8.8.8") == .foreignSource, "\(source)")
        }
    }

    /// The same devices in Neutron's tenant, which manifests can't name.
    private static func inNeutron(_ drawn: Topology) -> Topology {
        func moved(_ path: DevicePath) -> DevicePath { DevicePath(tenant: NeutronResource.tenant, name: path.name) }
        var topology = Topology()
        topology.hosts = drawn.hosts
        for var bridge in drawn.bridges.values {
            bridge.path = moved(bridge.path)
            topology.bridges[bridge.path] = bridge
        }
        for var router in drawn.routers.values {
            router.path = moved(router.path)
            topology.routers[router.path] = router
        }
        for var port in drawn.ports.values {
            port.path = PortPath(device: moved(port.path.device), name: port.path.name)
            if let peer = port.peer { port.attachment = .peer(PortPath(device: moved(peer.device), name: peer.name)) }
            topology.ports[port.path] = port
        }
        return topology
    }

    @Test func `routers of Neutron don't send as each other on an external network`() throws {
        let drawn = try draw(
            """
            hosts: { h1: { address: 192.0.2.1 } }
            tenants:
              t:
                bridges:
                  own: { subnet: 10.0.1.0/24, ports: { vm: { host: h1, interface: tap1, address: 10.0.1.11/24 } } }
                  public: { ports: { up: { host: h1, interface: tap2, address: 203.0.113.1/24 } } }
                routers:
                  one:
                    links: [{ bridge: own }, { bridge: public, address: 203.0.113.11/24 }]
                    routes: [{ to: 0.0.0.0/0, via: 203.0.113.1 }]
                    floating: { 203.0.113.21: 10.0.1.12 }
                  two: { links: [{ bridge: public, address: 203.0.113.12/24 }] }
            """)
        let host = TestHost(topology: Self.inNeutron(drawn), state: TableState())
        let (machine, router) = ("\(NeutronResource.tenant)/own/vm", "\(NeutronResource.tenant)/one/own")
        func drop(_ source: String) -> DropReason? {
            host.send(host.ping(machine, to: "8.8.8.8", via: router, source: source), at: machine).drop
        }
        #expect(drop("10.0.1.11") == nil && drop("10.0.1.12") == nil)
        #expect(drop("203.0.113.12") == .foreignSource)
    }

    @Test func `a router takes no source from a tenant that it routes to another`() throws {
        let host = try TestHost(Drawings.routers)
        func drop(_ source: String) -> DropReason? {
            host.send(host.ping("t/a/vm", to: "10.3.0.5", via: "t/gw/a", source: source), at: "t/a/vm").drop
        }
        #expect(drop("10.0.1.11") == nil && drop("172.16.0.1") == nil)
        #expect(drop("10.3.0.9") == .foreignSource && drop("100.64.0.6") == .foreignSource)
    }

    private func endings(_ change: (inout Topology, PortPath) -> Void) throws -> Set<Ending> {
        var next = host.fabric.topology
        change(&next, try #require(PortPath("acme/lan/shut")))
        return host.fabric.endings(by: TopologyDifference(from: host.fabric.topology, to: next), to: next, host.state)
    }

    @Test func `connections end with their machine, in its own tenant only`() throws {
        let zones: Set<Wire.Tag> = [
            .bridge(DevicePath(tenant: "acme", name: "lan")), .router(DevicePath(tenant: "acme", name: "gw")),
            host.fabric.trackingID(of: try #require(PortPath("acme/lan/shut").flatMap(host.fabric.port))),
        ]
        let changes: [(inout Topology, PortPath) -> Void] = [
            { $0.ports[$1] = nil }, { $0.ports[$1]?.tunnelKey = 0x7777 }, { $0.ports[$1]?.attachment = .none },
            { $0.ports[$1]?.addresses = [] },
        ]
        for change in changes {
            #expect(Set(try endings(change).filter { $0.address == address("10.0.1.13") }.map(\.zone)) == zones)
        }
    }

    @Test func `connections go on when their machine moves or gets other rules`() throws {
        #expect(try endings { $0.ports[$1]?.attachment = .exterior(host: "h2", interface: "tap9") }.isEmpty)
        #expect(try endings { $0.ports[$1]?.security = ["open"] }.isEmpty)
    }
}
