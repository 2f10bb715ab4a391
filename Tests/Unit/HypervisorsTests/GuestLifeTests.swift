// SPDX-License-Identifier: Apache-2.0
import HostStack
import Hypervisors
import Machines
import Manifest
import TestSupport
import Testing
import Topology
import Wire

/// Hosts with separate hypervisors, which reuse interface names, and one topology.
private struct HypervisorRack {
    struct Guest {
        var id: Int
        var name: String
        /// The host whose hypervisor defines it.
        var home: Int
        var interfaces: [Int: BridgeMember] = [:]
    }

    var topology: Topology
    var guests: [Guest] = []
    var isUnreadable = false
    var now = 0.0
    private var index: Int32 = 0
    private(set) var trackers = (0..<3).map { GuestTracker(hostMark: "h\($0)") }
    private var planners = (0..<3).map { GuestPorts(host: "h\($0)") }

    init() throws {
        let text = """
            hosts: { h0: { address: 192.0.2.1 }, h1: { address: 192.0.2.2 }, h2: { address: 192.0.2.3 } }
            tenants: { t: { bridges: { lan: { subnet: 10.0.0.0/28, hostBridge: vmbr10 } } } }
            """
        topology = try ManifestReader.read(text, file: "").topology
    }

    /// Gives the bridge other settings, and returns the first guest's addresses once its host has followed.
    mutating func changeBridge(_ settings: String) throws -> [String] {
        let text = "tenants: { t: { bridges: { lan: { \(settings), hostBridge: vmbr10 } } } }"
        let path = DevicePath(tenant: "t", name: "lan")
        topology.bridges[path] = try ManifestReader.read(text, file: "").topology.bridges[path]
        try run(rounds: 3, every: 1)
        try #require(try run(rounds: 3, every: 1) == 0)
        return port(of: guests[0])?.addresses.map(\.description) ?? []
    }

    /// As if the bridge had got these settings under version 0.6, whose node didn't follow them.
    mutating func upgrade(withBridge settings: String) throws {
        let text = "tenants: { t: { bridges: { lan: { \(settings), hostBridge: vmbr10 } } } }"
        let path = DevicePath(tenant: "t", name: "lan")
        topology.bridges[path] = try ManifestReader.read(text, file: "").topology.bridges[path]
        planners[0] = GuestPorts(host: "h0", stored: topology)
    }

    func port(of guest: Guest) -> Port? { topology.ports.values.first { $0.guest?.id == "\(guest.id)" } }

    mutating func plug(_ guest: Int, on host: Int) {
        index += 1
        let taken = guests.compactMap { $0.interfaces[host]?.name }
        let name = (0...taken.count).map { "vnet\($0)" }.first { !taken.contains($0) }
        guests[guest].interfaces[host] = BridgeMember(bridge: "vmbr10", name: name ?? "", index: index)
    }

    mutating func restart(_ host: Int) {
        (trackers[host], planners[host]) = (GuestTracker(hostMark: "h\(host)"), GuestPorts(host: "h\(host)"))
    }

    /// Returns the number of steps.
    @discardableResult
    mutating func run(rounds: Int, every seconds: Double) throws -> Int {
        var count = 0
        for host in (0..<3 * rounds).map({ $0 % 3 }) {
            now += seconds / 3
            trackers[host].see(Set(guests.compactMap { $0.interfaces[host] }), now: now) { _ in nil }
            if now >= trackers[host].nextPoll { trackers[host].identify(by: inventory(of: host), now: now) }
            let ports = topology.ports.values.sorted { $0.path < $1.path }
            for step in planners[host].steps(
                trackers[host], ports: ports, in: topology, nodes: ["h0", "h1", "h2"], now: now, timeOfDay: Int64(now))
            {
                var edit = TopologyEdit(topology)
                try planners[host].perform(step, in: &edit)
                planners[host].noteDone(step)
                topology = edit.topology
                try #require(topology.problems() == [])
                count += 1
            }
        }
        return count
    }

    private func inventory(of host: Int) -> GuestInventory {
        var inventory = GuestInventory()
        guard !isUnreadable else {
            inventory.failures[.libvirt] = "unreadable"
            return inventory
        }
        inventory.complete = [.libvirt]
        inventory.nics = guests.filter { $0.home == host || $0.interfaces[host] != nil }.map {
            GuestNIC(
                .libvirt, id: "\($0.id)", name: $0.name, mac: MACAddress(bits: UInt64($0.id + 1)), bridge: "vmbr10",
                interfaces: [$0.interfaces[host]?.name].compactMap(\.self))
        }
        return inventory
    }
}

@Suite struct GuestLifeTests {
    @Test func `a running guest's automatic addresses follow the subnets of each family`() throws {
        var rack = try HypervisorRack()
        rack.guests = [.init(id: 0, name: "web", home: 0)]
        rack.plug(0, on: 0)
        let ipv4 = try rack.changeBridge("subnet: 10.0.0.0/28")
        let both = "subnet: [10.0.0.0/28, 'fd00:1::/64']"
        let generated = try rack.changeBridge(both)
        #expect(generated.count == 2 && generated[0] == ipv4[0] && generated[1].hasPrefix("fd00:1::"))
        #expect(try rack.changeBridge(both + ", ra: true") == ipv4 + ["fd00:1::200:ff:fe00:1/64"])
        #expect(
            try rack.changeBridge("subnet: [10.0.0.0/28, 'fd00:2::/64'], ra: true") == ipv4 + [
                "fd00:2::200:ff:fe00:1/64"
            ])
        #expect(try rack.changeBridge("subnet: 10.0.0.0/24") == ipv4)
        let moved = try rack.changeBridge("subnet: 10.0.9.0/24")
        #expect(moved.count == 1 && moved[0].hasPrefix("10.0.9."))
        #expect(try rack.changeBridge("subnet: 10.0.0.0/24") == ipv4)
    }

    @Test func `an upgrade alone gives a running guest no new address`() throws {
        var rack = try HypervisorRack()
        rack.guests = [.init(id: 0, name: "web", home: 0)]
        rack.plug(0, on: 0)
        let ipv4 = try rack.changeBridge("subnet: 10.0.0.0/28")
        let both = "subnet: [10.0.0.0/28, 'fd00:1::/64']"
        try rack.upgrade(withBridge: both)
        #expect(try rack.changeBridge(both) == ipv4)
        #expect(try rack.changeBridge(both + ", ra: true").count == 2)
    }

    @Test func `a running guest keeps a declared address whose subnet is gone`() throws {
        var rack = try HypervisorRack()
        rack.guests = [.init(id: 0, name: "web", home: 0)]
        rack.plug(0, on: 0)
        let declaration = "workloads: { web: { address: 10.0.0.9/28 } }"
        #expect(try rack.changeBridge("subnet: 10.0.0.0/28, \(declaration)") == ["10.0.0.9/28"])
        #expect(try rack.changeBridge("subnet: 10.0.9.0/24, \(declaration)") == ["10.0.0.9/28"])
    }

    /// The rule: a guest keeps one port and address for life, a running one is bound where it runs, and nothing is left in the end.
    @Test(arguments: 0..<UInt64(scaled(20))) func `ports follow guests through any life cycle`(_ run: UInt64) throws {
        var (rack, random) = (try HypervisorRack(), SeededRandom(seed: SeededRandom.seed &+ run))
        var first: [Int: Port] = [:]
        for step in 0..<100 {
            let host = Int.random(in: 0..<3, using: &random)
            let guest = Int.random(in: 0..<8, using: &random)
            switch guest < rack.guests.count ? Int.random(in: 0..<6, using: &random) : -1 {
            case -1:
                rack.guests.append(.init(id: step, name: step % 2 == 0 ? "web" : "g\(step)", home: host))
                rack.plug(rack.guests.count - 1, on: host)
            case 0: rack.guests.remove(at: guest)
            case 1: rack.guests[guest].interfaces = [:]
            case 2: rack.restart(host)
            case 3:
                (rack.guests[guest].interfaces, rack.guests[guest].home) = ([:], host)
                try rack.run(rounds: 40, every: 20)
            default:
                // A start or migration. Its first frame may come before the source ends, or never.
                rack.plug(guest, on: host)
                try rack.run(rounds: 1, every: 1)
                if var port = rack.port(of: rack.guests[guest]), port.next != nil, Bool.random(using: &random) {
                    port.advance()
                    rack.topology.ports[port.path] = port
                    try rack.run(rounds: 1, every: 1)
                    #expect(rack.topology.ports[port.path]?.next == nil)
                }
                rack.guests[guest].interfaces = rack.guests[guest].interfaces.filter { $0.key == host }
                rack.guests[guest].home = host
            }
            try rack.run(rounds: 4, every: 1)
            for guest in rack.guests {
                let note: Comment = "SELVAGE_SEED=\(SeededRandom.seed), step \(step), \(guest)"
                let port = try #require(rack.port(of: guest), note)
                first[guest.id] = first[guest.id] ?? port
                let relay = rack.trackers[guest.home].plugged.first { $0.member == guest.interfaces[guest.home] }?.relay
                    .boundName
                try #require(port.path == first[guest.id]?.path && port.addresses == first[guest.id]?.addresses, note)
                try #require(
                    port.host == guest.interfaces.keys.first.map { "h\($0)" } && port.interface == relay
                        && port.next == nil, note)
            }
        }
        try rack.run(rounds: 40, every: 20)
        #expect(try rack.run(rounds: 3, every: 30) == 0)
        rack.guests = []
        try rack.run(rounds: 40, every: 20)
        #expect(Array(rack.topology.ports.keys) == [])
    }

    @Test func `an unreadable hypervisor costs no port, and its new guests wait`() throws {
        var rack = try HypervisorRack()
        rack.guests = [.init(id: 1, name: "old", home: 0), .init(id: 2, name: "new", home: 0)]
        rack.plug(0, on: 0)
        try rack.run(rounds: 1, every: 1)
        (rack.guests[0].interfaces, rack.isUnreadable) = ([:], true)
        rack.plug(1, on: 0)
        try rack.run(rounds: 40, every: 20)
        #expect(rack.topology.ports.values.map { [$0.path.name, $0.host] } == [["old", nil]])
        #expect(rack.trackers[0].overdue(now: rack.now).map(\.name) == ["vnet0"])
    }
}
