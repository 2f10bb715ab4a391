// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Manifest
import Netlink
import Synchronization
import Topology
import Wire

/// The network between hosts: a switch for each tunnel zone, and a cable to it from each host that is in the zone.
extension Supervisor {
    /// Tunnel zones. A zone's index is the number of the hosts' interface in it: `default` is `eth0`.
    private static func zones(_ topology: Topology) -> [String] {
        ["default"] + topology.zones.keys.filter { $0 != "default" }.sorted()
    }

    /// Interface name of a host's cable to a zone's switch: the host's name, or a shortened one with a hash if that is too
    /// long.
    static func cableName(_ host: String, _ zone: Int) -> String {
        // Host names can't contain `~`.
        let name = zone == 0 ? host : "\(host)~\(zone)"
        return name.utf8.count <= 15 ? name : "\(host.prefix(9))\(String(stableHash(name) & 0xffff, radix: 16))"
    }

    private static func switchName(_ zone: Int, _ group: Int = 0) -> String {
        "underlay" + (zone == 0 ? "" : "-\(zone)") + (group == 0 ? "" : ".\(group)")
    }

    /// Creates the missing cables of a host.
    func addCables(_ host: String, _ world: World, _ namespace: NetworkNamespace) throws {
        guard let topology = world.manifest?.topology else { return }
        if world.manifest?.lab?.fabric.isEmpty == false { return try addFabricCables(host, world, namespace) }
        for (number, zone) in Self.zones(topology).enumerated() {
            guard let address = topology.hosts[host]?.tunnelAddresses[zone] else { continue }
            let cable = Self.cableName(host, number)
            if interfaceExists(cable) { continue }
            try plug(
                namespace, cable: cable, zone: number, address: address, mtu: topology.zones[zone]?.underlayMTU ?? 1500)
        }
    }

    /// Connects a computer to the switch of a zone.
    func plug(_ namespace: NetworkNamespace, cable: String, zone: Int, address: IPAddress, mtu: Int) throws {
        let route = try RouteNetlink()
        let bridge = Self.switchName(zone)
        if !interfaceExists(bridge) {
            try route.addBridge(bridge)
            try route.setUp(bridge)
        }
        let interface = "eth\(zone)"
        try route.addVeth(cable, mtu: mtu, peer: interface, peerNamespace: namespace.descriptor.number)
        Supervisor.sendSinglePackets(by: cable)
        try route.setMaster(cable, bridge: bridge)
        try route.setUp(cable)
        try namespace.inside {
            Supervisor.joinPackets(on: interface)
            Supervisor.quietIPv6(on: interface)
            let route = try RouteNetlink()
            try route.setUp("lo")
            try route.setUp(interface)
            try route.addAddress(InterfaceAddress(address, length: 24), to: interface)
        }
    }

    func requireSwitches() throws {
        guard let router = world.withLock({ $0.manifest?.lab?.fabric.first }) else { return }
        throw LabError(
            "this lab can't be partitioned: its hosts are connected by routers, not by switches",
            "take down a link instead: selvage lab exec \(router) -- ip link set HOST down")
    }

    func removeCables(_ host: String) {
        for number in 0..<LabPlan.mostZones { try? RouteNetlink().remove(Self.cableName(host, number)) }
    }

    /// Moves each group of hosts to a switch of its own, in one zone or in all. Packets on the way are lost, as when a switch
    /// fails.
    func partition(_ groups: [[String]], zone: String?) throws {
        try requireSwitches()
        let (hosts, zones) = try cables(zone)
        for host in groups.joined() { try requireHost(host) }
        guard Set(groups.joined()).count == groups.joined().count else {
            throw LabError("a host is in two groups", "name each host once")
        }
        var all = groups
        let left = hosts.filter { host in !groups.contains { $0.contains(host) } }
        if !left.isEmpty { all.append(left) }
        guard all.count > 1 else {
            throw LabError("a partition needs at least two groups", "write selvage lab partition h1,h2 h3")
        }
        let route = try RouteNetlink()
        for number in zones {
            for (index, group) in all.enumerated() {
                let bridge = Self.switchName(number, index)
                if !interfaceExists(bridge) {
                    try route.addBridge(bridge)
                    try route.setUp(bridge)
                }
                for host in group where interfaceExists(Self.cableName(host, number)) {
                    try route.setMaster(Self.cableName(host, number), bridge: bridge)
                }
            }
        }
        if zone == nil { world.withLock { $0.groups = all } }
    }

    /// Moves all hosts back to the same switch, in all zones, and ends all cuts.
    func heal() throws {
        world.withLock { $0.groups = [] }
        try world.withLock { try filter(by: [], &$0) }
        let (hosts, zones) = try cables(nil)
        let route = try RouteNetlink()
        for number in zones {
            for host in hosts where interfaceExists(Self.cableName(host, number)) {
                try route.setMaster(Self.cableName(host, number), bridge: Self.switchName(number))
            }
        }
    }

    /// All hosts, and the index of `zone`, or of every zone if it is `nil`.
    private func cables(_ zone: String?) throws -> (hosts: [String], zones: [Int]) {
        let (hosts, topology) = world.withLock { ($0.manifest?.lab?.hosts ?? [], $0.manifest?.topology ?? Topology()) }
        let zones = Self.zones(topology)
        guard let zone else { return (hosts, Array(zones.indices)) }
        guard let number = zones.firstIndex(of: zone) else {
            throw LabError("there is no zone \(zone)", "name one of \(zones.joined(separator: ", "))")
        }
        return (hosts, [number])
    }
}
