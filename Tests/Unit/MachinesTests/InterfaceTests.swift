// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import TestSupport
import Testing
import Topology
import Wire

@Suite struct InterfaceTests {
    private var edit: TopologyEdit
    private var present: Set<String> = []

    init() throws {
        edit = TopologyEdit(
            try draw(
                """
                hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 } }
                tenants:
                  t:
                    bridges:
                      b:
                        subnet: 10.0.0.0/28
                        dhcp: { range: 10.0.0.8-10.0.0.12 }
                        ports: { vm: { address: 10.0.0.2/28 }, other: {} }
                    routers:
                      gw: { links: [{ bridge: b }], floating: { 10.0.0.3: 10.0.0.2 } }
                """))
    }

    @discardableResult
    private mutating func connect(_ host: String, _ interface: String, _ fields: Value = [:]) throws -> Port {
        let request = try InterfaceRequest(
            checking: fields["port"] == nil ? fields.merging(["bridge": "t/b", "keep": "60"]) : fields, as: "test")
        present.insert(interface)
        let port = try edit.connect(
            HostInterface(host: host, interface: interface), request, isPresent: present.contains)
        #expect(edit.topology.problems() == [])
        return port
    }

    private mutating func refusal(_ interface: String, _ fields: Value = [:]) -> MachineError.Kind? {
        do { try connect("h1", interface, fields) } catch { return (error as? MachineError)?.kind }
        return nil
    }

    @Test mutating func `every free address is given once, and no other`() throws {
        let given = try (1...6).map { try connect("h1", "c\($0)").addresses[0].address }
        #expect(given.sorted().map(\.description) == [4, 5, 6, 7, 13, 14].map { "10.0.0.\($0)" })
        #expect(refusal("c7") == .noFreeAddress)
    }

    @Test(arguments: ["10.0.0.2", "10.0.0.3", "10.0.0.9"])
    mutating func `addresses of ports, routers and leases can't be chosen`(_ address: String) {
        #expect(refusal("c", ["addresses": .string(address)]) == .inUse)
    }

    @Test mutating func `a name is taken only from a container of the same host that is gone`() throws {
        let first = try connect("h1", "c1", ["name": "www"])
        #expect(try connect("h1", "c1", ["name": "www"]) == first)
        #expect(try connect("h1", "c2", ["name": "www"]).path.name == "www-h1")
        present.remove("c1")
        #expect(try connect("h2", "c3", ["name": "www"]).path.name == "www-h2")
        let again = try connect("h1", "c4", ["name": "www"])
        #expect((again.path, again.addresses, again.mac) == (first.path, first.addresses, first.mac))
        #expect(try connect("h1", "c5", ["name": "vm"]).path.name == "vm-h1")
        #expect(try connect("h1", "c6", ["name": "/größe 1"]).path.name == "gr--e-1")
    }

    @Test(arguments: [("h1", "h2"), ("h2", "h1")])
    mutating func `a migrating machine stays with the host that doesn't release it`(
        _ leaving: String, _ staying: String
    ) throws {
        try connect("h1", "vnet0", ["port": "t/b/vm", "migrates": true])
        let port = try connect("h2", "vnet0", ["port": "t/b/vm", "migrates": true])
        #expect(port.host == "h1" && port.next?.host == "h2")
        edit.release(HostInterface(host: leaving, interface: "vnet0"))
        #expect(edit.topology.ports[port.path]?.host == staying && edit.topology.ports.moving.isEmpty)
    }

    @Test mutating func `an interface's name goes to the next machine, a lasting binding doesn't`() throws {
        let old = try connect("h1", "vnet0", ["port": "t/b/vm"])
        present = []
        #expect(refusal("c", ["port": "t/b/vm"]) == .inUse)
        try connect("h1", "vnet0", ["port": "t/b/other"])
        #expect(edit.topology.ports[old.path].map { $0.host == nil } == true)
    }

    @Test mutating func `a host's port leads to one machine`() throws {
        let published: Value = ["published": [["port": "8080", "target": "80"]]]
        try connect("h1", HostLeg(DevicePath(tenant: "t", name: "b")).boundInterface, ["owner": "attach"])
        try connect("h1", "c1", published)
        #expect(refusal("c2", published) == .inUse)
    }

    @Test func `ports are collected later after a start, and not if their interface returns`() {
        var collector = PortCollector()
        let steps: [(now: Double, missing: [String], due: [String])] = [
            (0, ["boot"], []), (1, ["boot", "a", "b"], []), (30, ["boot", "a"], []), (61, ["boot", "a", "b"], ["a"]),
            (300, ["boot"], ["boot"]),
        ]
        for step in steps {
            let due = collector.due(
                missing: Dictionary(uniqueKeysWithValues: step.missing.map { ($0, 60) }), now: step.now)
            #expect(due == step.due)
        }
    }

    @Test func `DHCP and DNS that lack something get warnings, unless a way out supplies it`() throws {
        func warnings(_ outside: String) throws -> [String] {
            try draw(
                """
                tenants:
                  t:
                    bridges: { b: { subnet: 10.0.0.0/24, dhcp: true, dns: true, ports: [vm] } }
                    routers: { gw: { links: [{ bridge: b }], outside: \(outside) } }
                """
            ).warnings(of: ["t"])
        }
        #expect(try warnings("none").count == 2 && warnings("hosts").isEmpty)
    }

    @Test(
        arguments: [
            ("10.96.0.1", 80, "VIP t/v takes tcp port 80 away from VIP 10.96.0.1 of router t/r"),
            ("192.0.2.1", 81, "VIP t/v takes tcp port 81 away from published port"),
            ("0.0.0.0", 82, "published port of t/b/c takes tcp port 82 away from VIP t/v"),
            ("10.96.0.1", 81, nil), ("10.96.0.2", 80, nil),
        ] as [(String, Int, String?)])
    func `a VIP object that overlaps with another frontend gets a warning`(address: String, port: Int, text: String?)
        throws
    {
        var topology = try draw(
            """
            hosts: { h1: { address: 192.0.2.1 } }
            tenants:
              t:
                bridges: { b: { subnet: 10.0.0.0/24, ports: { c: { host: h1, interface: c } } } }
                pools: { p: {} }
                routers:
                  r:
                    links: [b]
                    outside: hosts
                    vips: [{ address: 10.96.0.1, port: 70-80, pool: p }]
                    publish: [{ port: 81, pool: p }]
                vips: { v: { router: r, address: \(address), port: \(port), pool: p, publish: true } }
            """)
        topology.ports[try #require(PortPath("t/b/c"))]?.published = [
            PublishedPort(.tcp, ports: PortRange(82, 82), target: 80)
        ]
        let warnings = topology.warnings(of: ["t"]).filter { $0.contains("away from") }
        #expect(warnings.map { $0.contains(text ?? "") } == (text == nil ? [] : [true]))
    }

    @Test func `addresses outside the subnet and an MTU beyond the tunnels get warnings`() throws {
        let odd = try draw(
            """
            hosts: { h1: { address: 192.0.2.1 } }
            tenants: { t: { bridges: { b: { subnet: 10.0.0.0/24, dhcp: { mtu: 1500 }, ports: { vm: { address: 10.9.0.2/24 } } } } } }
            """)
        #expect(odd.warnings(of: ["t"]).count == 2 && edit.topology.warnings(of: ["t"]).isEmpty)
    }
}
