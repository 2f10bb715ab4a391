// SPDX-License-Identifier: Apache-2.0
import Fields
import Machines
import TestSupport
import Testing
import Topology
import Wire

@Suite struct ReattachmentTests {
    private var stored: Topology
    private var pending = Reattachments(host: "h1")

    init() throws {
        stored = try draw(
            """
            hosts: { h1: { address: 192.0.2.1 }, h2: { address: 192.0.2.2 } }
            tenants:
              t:
                securityGroups: { web: {}, db: {} }
                bridges:
                  b:
                    subnet: 10.0.0.0/24
                    ports:
                      one: { address: 10.0.0.2/24, host: h1, interface: vnet0 }
                      two: { address: 10.0.0.3/24, host: h1, interface: vnet1 }
                      far: { host: h2, interface: vnet0 }
                      idle: {}
            """)
        for name in ["one", "two", "far"] { stored.ports[path(name)]?.keep = 0 }
        var edit = TopologyEdit(stored)
        _ = try edit.connect(place("c1"), request(Self.container), isPresent: { _ in false })
        stored = edit.topology.withClusterKeys
        stored.ports[path("www")]?.tunnelKey = 99
    }

    private static let container: Value = ["bridge": "t/b", "name": "www", "keep": "60", "security": ["web"]]
    private func path(_ name: String) -> PortPath { PortPath(device: DevicePath(tenant: "t", name: "b"), name: name) }
    private func place(_ interface: String) -> HostInterface { HostInterface(host: "h1", interface: interface) }
    private func request(_ fields: Value) throws -> InterfaceRequest {
        try InterfaceRequest(checking: fields, as: "test")
    }
    private func guest(_ name: String) -> Value { ["port": .text(path(name)), "migrates": true, "keep": "0"] }
    private var local: Topology { pending.applied(to: stored) }

    private mutating func edit(_ plan: (inout TopologyEdit) throws -> Void) rethrows -> Bool {
        var edit = TopologyEdit(local, isLocal: true)
        try plan(&edit)
        guard let next = pending.adding(edit, stored: stored, isPresent: { _ in false }) else { return false }
        pending = next
        #expect(local.problems() == [])
        #expect((try? Reattachments(host: "h1", bytes: pending.bytes)) == pending)
        return true
    }

    private mutating func connect(_ interface: String, _ fields: Value) throws -> Bool {
        let (place, request) = (place(interface), try request(fields))
        return try edit { _ = try $0.connect(place, request, isPresent: { _ in false }) }
    }

    @Test mutating func `a container gets its port at a new interface, also after its removal`() throws {
        var expected = try #require(stored.ports[path("www")])
        let old = place("c1")
        #expect(edit { $0.release(old) } && local == stored)
        #expect(try connect("c2", Self.container))
        expected.attachment = .exterior(host: "h1", interface: "c2")
        #expect(local.ports[expected.path] == expected)
    }

    @Test(
        arguments: [["name": "other"], ["security": ["db"]], ["addresses": ["10.0.0.99"]], ["owner": "podman"]]
            as [Value])
    mutating func `another container needs quorum`(_ difference: Value) throws {
        #expect(try !connect("c2", Self.container.merging(difference)))
    }

    @Test(arguments: ["far", "idle"])
    mutating func `a guest that didn't run here needs quorum`(_ name: String) throws {
        #expect(try !connect("vnet5", guest(name)))
    }

    @Test mutating func `guests can swap their interfaces, and a repeated commit changes nothing`() throws {
        #expect(try connect("vnet0", guest("two")) && connect("vnet1", guest("one")))
        #expect(local.ports[path("one")]?.mac == stored.ports[path("one")]?.mac)
        pending.noteAttempt()
        for _ in 0..<2 {
            var edit = TopologyEdit(stored)
            pending.commit(in: &edit)
            stored = edit.topology
            #expect(["one", "two"].map { stored.ports[path($0)]?.interface } == ["vnet1", "vnet0"])
        }
    }

    @Test mutating func `a swap of interfaces holds although the majority has taken another workload's MAC`() throws {
        let mac = "02:00:00:00:00:09"
        #expect(try connect("vnet0", guest("two")) && connect("vnet1", guest("one")))
        #expect(try connect("c2", Self.container.merging(["mac": .string(mac)])))
        stored.ports[path("idle")]?.mac = try #require(MACAddress(mac))
        #expect(["vnet0", "vnet1", "c2"].map { local.port(at: place($0))?.path.name } == ["two", "one", nil])
    }

    @Test mutating func `the majority wins`() throws {
        #expect(try connect("c2", Self.container) && connect("vnet7", guest("one")) && connect("vnet8", guest("two")))
        stored.ports[path("www")]?.security = ["db"]
        stored.ports[path("one")]?.attachment = .exterior(host: "h2", interface: "vnet1")
        stored.ports[path("two")] = nil
        #expect(local.port(at: place("c2"))?.security == ["db"])
        #expect(local.port(at: place("vnet7")) == nil && local.port(at: place("vnet8")) == nil)
    }
}
