// SPDX-License-Identifier: Apache-2.0
import Fields
import HostSide
import HostStack
import Machines
import Netlink
import TestSupport
import Testing
import Topology
import Wire

@Suite struct HostPlanTests {
    private var topology: Topology
    private var state = HostState()

    init() throws {
        topology = try draw(
            """
            hosts: { h1: { address: 192.0.2.1 } }
            tenants:
              t:
                bridges:
                  inner: { subnet: 10.0.0.0/24 }
                  web: { subnet: 10.0.1.0/24 }
                routers:
                  first: { outside: hosts }
                  second: { links: [{ bridge: web }], outside: hosts }
            """)
        state.addresses["eth0"] = [try InterfaceAddress(parsing: "192.0.2.1/24")]
    }

    private var plan: HostPlan { HostPlan(DesiredHostState(topology, host: "h1"), in: HostEnvironment(state)) }

    @discardableResult
    private mutating func connect(_ interface: String, _ fields: Value) throws -> Port {
        var edit = TopologyEdit(topology)
        let request = try InterfaceRequest(checking: fields, as: "test")
        let port = try edit.connect(HostInterface(host: "h1", interface: interface), request) { _ in true }
        topology = edit.topology
        TunnelKeys.assign(&topology)
        return port
    }

    @Test(arguments: [("t/inner", "192.0.2.2/24"), ("t/web", "192.0.2.1/24"), ("t/web", "127.0.0.2/8")])
    mutating func `a tenant can't point a published port at a host`(_ bridge: String, _ address: String) throws {
        try connect(
            HostLeg(DevicePath(tenant: "t", name: "inner")).boundInterface, ["bridge": "t/inner", "owner": "attach"])
        let port = try connect("c1", ["bridge": .string(bridge), "published": [["port": "8080", "target": "80"]]])
        #expect(plan.network.forwards.map(\.target) == port.addresses.map(\.address))
        topology.ports[port.path]?.addresses = [try InterfaceAddress(parsing: address)]
        #expect(plan.network.forwards.isEmpty && plan.issues.contains { $0.subject == "\(port.path)" })
    }

    @Test
    mutating func `a port at the IPv6 loopback address is forwarded, except for clients that no reply could reach`()
        throws
    {
        topology = try draw(
            """
            hosts: { h1: { address: 192.0.2.1 } }
            tenants:
              t:
                bridges: { web: { subnet: "fd00:1::/64" } }
                routers: { gw: { links: [{ bridge: web }], outside: hosts } }
            """)
        state.hasIPv6 = true
        try connect("c1", ["bridge": "t/web", "published": [["address": "::1", "port": "8080", "target": "80"]]])
        let rules = plan.network.rules.packets.chains["published"]?.rules ?? []
        let first = try #require(rules.filter { $0.contains("daddr") && $0.contains("::1") }.first)
        #expect(first.contains("dnat") && rules.prefix { $0 != first }.contains("ip6 saddr ::1 return"))
    }

    @Test mutating func `a host isn't attached to a subnet that contains a node`() throws {
        topology.hosts["h2"] = Topology().host("h2", at: "10.0.1.7")
        let leg = HostLeg(DevicePath(tenant: "t", name: "web"))
        try connect(leg.boundInterface, ["bridge": "t/web", "owner": "attach"])
        #expect(!plan.network.pairs.contains { $0.name == leg.interface })
        #expect(plan.issues.contains { $0.isRefusal && $0.cause.hasSuffix("it overlaps the node at 10.0.1.7") })
    }

    @Test(arguments: ["169.254.169.254", "169.254.169.253", "168.63.129.16", "fd00:ec2::253"], [true, false])
    mutating func `only pods on dedicated hosts reach a cloud's resolver, and only its DNS port`(
        _ resolver: String, isDedicated: Bool
    ) throws {
        topology = try draw(
            """
            hosts: { h1: { address: 192.0.2.1 } }
            tenants:
              t:
                kubernetes: { kubeconfig: /etc/kube.conf, serviceNetworks: [10.96.0.0/16], dedicatedHosts: \(isDedicated) }
                bridges: { pods: { subnet: [10.0.1.0/24, "fd00:1::/64"] } }
                routers: { gw: { links: [{ bridge: pods }], outside: hosts } }
            """)
        var environment = HostEnvironment(state)
        environment.otherHosts = []
        let policy = HostPlan(DesiredHostState(topology, host: "h1"), in: environment).policy
        let (router, address) = (DevicePath(tenant: "t", name: "gw"), try #require(IPAddress(resolver)))
        for ipProtocol in [IPProtocol.udp, IPProtocol.tcp] {
            for port: UInt16 in [53, 80] {
                let verdict = policy.verdict(from: router, to: address, ipProtocol: ipProtocol, port: port)
                let isRefused = if case .refused = verdict { true } else { false }
                #expect(isRefused == (port == 80 || !isDedicated))
            }
        }
    }

    @Test mutating func `a way keeps the number of its interface`() {
        var bound = RouteNetlink.Link(
            index: 7, name: HostInterface.name(outsideOf: DevicePath(tenant: "t", name: "second")))
        bound.lower = 8
        state.links = [bound, RouteNetlink.Link(index: 8, name: "sel-way1")]
        #expect(plan.network.pairs.map(\.name) == ["sel-way2", "sel-way1", HostProbe.peerLink])
    }

    @Test mutating func `a large map is written once`() throws {
        try connect("c1", ["bridge": "t/web", "published": [["port": "20000", "target": "30000", "count": "16384"]]])
        let before = plan.network.rules
        try connect("c2", ["bridge": "t/web", "published": [["port": "8080", "target": "80"]]])
        #expect(before.script(after: nil).contains("36383 : 46383") && before.script(after: before).isEmpty)
        let update = plan.network.rules.script(after: before)
        #expect(update.contains("8080") && !update.contains("36383 : 46383") && !update.contains("46383 : 36383"))
        #expect(update.utf8.count < before.script(after: nil).utf8.count / 100)
    }

    @Test mutating func `machines get no source port that is published`() throws {
        try connect(
            "c1",
            ["bridge": "t/web", "published": [["protocol": "udp", "port": "9000", "target": "9000", "count": "3000"]]])
        #expect(plan.network.rules.script(after: nil).contains("meta l4proto 17 masquerade to :12000-29999"))
    }

    @Test func `joined ranges have the same ports`() {
        var random = SeededRandom(seed: SeededRandom.seed)
        let singles = (UInt16(65_000)...65_535).filter { _ in random.next() % 20 > 0 }.map { port in
            PublishedPort(
                random.next() % 20 > 0 ? .udp : .tcp, ports: PortRange(port, port),
                target: random.next() % 20 > 0 ? port : 80)
        }
        let ranges = singles.shuffled(using: &random).joinedToRanges
        #expect(ranges.singlePorts == singles && ranges.count < singles.count / 2, "SELVAGE_SEED=\(SeededRandom.seed)")
    }

    @Test(arguments: [
        ("", ["10.0.1.128-10.0.1.254"]), ("assign: 10.0.1.100-10.0.1.254,", ["10.0.1.2-10.0.1.99"]),
        ("assign: [10.0.1.50-10.0.1.59, 10.0.1.1-10.0.1.9],", ["10.0.1.10-10.0.1.49", "10.0.1.60-10.0.1.254"]),
    ]) func `DHCP leases what containers don't get`(_ assign: String, _ ranges: [String]) throws {
        let topology = try draw(
            """
            tenants:
              t:
                bridges: { b: { subnet: 10.0.1.0/24, \(assign) dhcp: true } }
                routers: { gw: { links: [{ bridge: b }], outside: hosts } }
            """)
        let bridge = try topology.bridge(named: "t/b")
        let leased = topology.withOutsideDefaults(bridge).dhcp[0].ranges
        #expect(leased.map(\.description) == ranges)
        for number in 0..<50 {
            let given = try AddressPool(of: bridge, in: topology).addresses(for: "c\(number)")[0].address
            #expect(!leased.contains { $0.contains(given) })
        }
    }

    @Test(arguments: [("10.0.1.5/24", 1), ("203.0.113.5/24", 0)])
    mutating func `a published port forwards only to an address that its router has a route to`(
        address: String, forwards: Int
    ) throws {
        topology = try draw(
            """
            hosts: { h1: { address: 192.0.2.1 } }
            tenants:
              t:
                bridges: { web: { subnet: 10.0.1.0/24, ports: { vm: { address: 10.0.1.5/24 } } } }
                routers: { gw: { links: [{ bridge: web }], outside: hosts, publish: [{ port: 80, to: web/vm }] } }
            """)
        topology.ports[try #require(PortPath("t/web/vm"))]?.addresses = [try InterfaceAddress(parsing: address)]
        #expect(plan.network.forwards.count == forwards)
    }
}
