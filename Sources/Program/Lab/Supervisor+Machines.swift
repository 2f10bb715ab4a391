// SPDX-License-Identifier: Apache-2.0
import Glibc
import Linux
import Manifest
import Netlink
import Topology
import Wire

/// Machines: network namespaces with a cable to their host.
extension Supervisor {
    func addMachine(
        _ path: PortPath, _ machine: LabPlan.Machine, _ topology: Topology, _ world: inout World
    ) throws {
        guard let host = world.hosts[machine.host] else { return }
        let namespace = try NetworkNamespace.create(at: directory.machineNamespace(path))
        world.machines[path] = (namespace, machine)
        let mtu = topology.zones.values.map { $0.overlayMTU(underlay: .ipv4) }.min() ?? 1450
        let number = namespace.descriptor.number
        try host.inside {
            let route = try RouteNetlink()
            try route.addVeth(
                machine.interface, mtu: mtu, peer: "eth0", peerNamespace: number, peerMAC: machine.mac)
            if let wire = machine.wire {
                try route.addVeth(wire.interface, mtu: mtu, peer: "eth1", peerNamespace: number)
            }
            for interface in machine.interfaces {
                Supervisor.quietIPv6(on: interface)
                try route.setUp(interface)
            }
        }
        try namespace.inside { try Supervisor.setUp(machine, mtu: mtu) }
    }

    /// Configures a machine's interfaces, addresses and routes. This thread must be in the machine's namespace.
    static func setUp(_ machine: LabPlan.Machine, mtu: Int) throws {
        quietIPv6(on: "eth0")
        let route = try RouteNetlink()
        try route.setUp("lo")
        try route.setUp("eth0")
        for address in machine.addresses { try route.addAddress(address, to: "eth0") }
        try addVLANs(machine, mtu: mtu)
        if machine.wire != nil { try join("eth0", "eth1") }
        for gateway in machine.gateways { try route.addRoute(to: .all(gateway.family), via: gateway) }
    }

    /// Creates the VLAN interfaces of a machine behind a trunk: by the kernel if it has 802.1Q, else by ``VLANSplitter``.
    private static func addVLANs(_ machine: LabPlan.Machine, mtu: Int) throws {
        if machine.vlans.isEmpty { return }
        let route = try RouteNetlink()
        let ids = machine.vlans.keys.sorted()
        do {
            for id in ids { try route.addVLAN("vlan\(id)", of: "eth0", id: id) }
        } catch let error as SystemError where error.code == EOPNOTSUPP {
            try VLANSplitter.start(on: "eth0", ids: ids, mtu: mtu)
            for id in ids {
                try route.setMAC("vlan\(id)", machine.mac)
            }
        }
        for id in ids {
            quietIPv6(on: "vlan\(id)")
            try route.setUp("vlan\(id)")
            for address in machine.vlans[id] ?? [] { try route.addAddress(address, to: "vlan\(id)") }
        }
    }

    /// Bridges two interfaces of this thread's namespace like a wire, which sends nothing of its own.
    private static func join(_ one: String, _ other: String) throws {
        let route = try RouteNetlink()
        // No learning: packets may pass twice with different tags, so that their sender appears on both sides.
        try route.addBridge("wire", learns: false)
        for interface in [one, other] {
            try route.setMaster(interface, bridge: "wire")
            try route.setUp(interface)
        }
        for interface in ["wire", one, other] { disableIPv6(on: interface) }
        try route.setUp("wire")
    }

    func removeMachine(_ path: PortPath, _ host: String, _ interfaces: [String], _ world: inout World) throws {
        world.machines[path] = nil
        for interface in interfaces { try? world.hosts[host]?.inside { try RouteNetlink().remove(interface) } }
        remove(directory.machineNamespace(path))
    }
}
