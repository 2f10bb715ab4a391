// SPDX-License-Identifier: Apache-2.0
import CLinux
import FoundationEssentials
import Gateway
import Glibc
import Linux
import Manifest
import Netlink
import Topology
import Wire

/// Routers between hosts (`fabric`), instead of switches. Each host has a cable to each router. Its tunnel addresses are on the
/// loopback interface, not on a card.
extension Supervisor {
    /// AS number of all routers, and the base to which a host's number is added for its AS number.
    static let (routerAS, hostASBase): (UInt32, UInt32) = (65_000, 4_200_000_000)

    /// Addresses of both ends of a cable.
    ///
    /// - Parameters:
    ///   - router: index of the router.
    ///   - host: the host's number, see ``number(_:_:)``.
    static func cable(_ router: Int, _ host: UInt32) -> (router: IPAddress, host: IPAddress) {
        let base = UInt32(10) << 24 | UInt32(248 + router) << 16 | host << 2
        return (IPAddress(IPv4Address(bits: base + 1)), IPAddress(IPv4Address(bits: base + 2)))
    }

    /// A host's number: the last byte of its tunnel address.
    static func number(_ host: String, _ topology: Topology) -> UInt32? {
        topology.hosts[host]?.tunnelAddresses["default"]?.v4.map { $0.bits & 0xff }
    }

    /// Creates missing routers, without their daemons.
    func addFabric(_ world: inout World, _ plan: LabPlan) throws {
        for name in plan.fabric where world.otherNamespaces[name] == nil {
            let namespace = try NetworkNamespace.create(at: directory.hostNamespace(name))
            world.otherNamespaces[name] = namespace
            try namespace.inside {
                try RouteNetlink().setUp("lo")
                Self.forward()
            }
        }
    }

    /// Configures all hosts as neighbors of all routers. Their cables must exist: starting daemons miss some interfaces that
    /// appear at that moment.
    func runFabric(_ world: inout World, _ manifest: Manifest) throws {
        guard let plan = manifest.lab else { return }
        for (place, name) in plan.fabric.enumerated() {
            guard let namespace = world.otherNamespaces[name] else { continue }
            if world.outsideProcesses[name] == nil {
                try startOutside(name, &world, manifest)
            } else {
                try tellRouter(
                    FabricConfiguration(place, plan, manifest.topology, files: outsideFiles(name)), namespace)
            }
        }
    }

    /// Adds new hosts to the configuration of a running router.
    private func tellRouter(_ configuration: FabricConfiguration, _ namespace: NetworkNamespace) throws {
        let shell = SystemProgram.path("vtysh") ?? "/usr/bin/vtysh"
        let file = configuration.files + "/more.conf"
        try (configuration.lines.joined(separator: "\n") + "\n").write(toFile: file, atomically: true, encoding: .utf8)
        let pid = try Spawn(
            program: shell, arguments: ["vtysh", "--vty_socket", configuration.files, "-f", file],
            namespaces: [namespace.descriptor.number]
        )
        .start()
        var status: Int32 = 0
        // The thread that waits for all child processes may get the status first.
        if cl_wait(pid, 0, &status) > 0, status != 0 {
            throw LabError(
                "a fabric router rejected the configuration for new hosts",
                "restart the lab: selvage lab down, then selvage lab up FILE")
        }
    }

    /// Connects a host to all routers, and writes the configuration of its underlay routing.
    func addFabricCables(_ host: String, _ world: World, _ namespace: NetworkNamespace) throws {
        guard let plan = world.manifest?.lab, let topology = world.manifest?.topology,
            let number = Self.number(host, topology), let place = topology.hosts[host]
        else { return }
        var peers: [String] = []
        for (at, name) in plan.fabric.enumerated() {
            guard let router = world.otherNamespaces[name] else { continue }
            let (addresses, cable) = (Self.cable(at, number), Self.cableName(host, 0))
            peers.append("  - { address: \(addresses.router), as: \(Self.routerAS), bfd: [100, 3] }")
            let isThere = try namespace.inside { interfaceExists("eth\(at)") }
            if isThere { continue }
            try router.inside {
                let route = try RouteNetlink()
                try route.addVeth(
                    cable, mtu: topology.zones["default"]?.underlayMTU ?? 1500, peer: "eth\(at)",
                    peerNamespace: namespace.descriptor.number)
                Supervisor.sendSinglePackets(by: cable)
                Supervisor.quietIPv6(on: cable)
                try route.setUp(cable)
                try route.addAddress(InterfaceAddress(addresses.router, length: 30), to: cable)
                Self.forward()
            }
            try namespace.inside {
                Supervisor.joinPackets(on: "eth\(at)")
                Supervisor.quietIPv6(on: "eth\(at)")
                let route = try RouteNetlink()
                try route.setUp("lo")
                try route.setUp("eth\(at)")
                try route.addAddress(InterfaceAddress(addresses.host, length: 30), to: "eth\(at)")
            }
        }
        let loopbacks = place.tunnelAddresses.sorted { $0.key < $1.key }.map(\.value.description)
        let text = """
            # Underlay routing of \(host), for selvage node --underlay.
            loopback: [\(loopbacks.joined(separator: ", "))]
            as: \(Self.hostASBase + number)
            peers:
            \(peers.joined(separator: "\n"))

            """
        try text.write(toFile: directory.nodeUnderlay(host), atomically: true, encoding: .utf8)
    }

    /// Options of the node's command for underlay routing.
    func underlayOptions(_ host: String, _ world: World) -> [String] {
        world.manifest?.lab?.fabric.isEmpty == false ? ["--underlay", directory.nodeUnderlay(host)] : []
    }

    /// Kills a host's underlay routing daemon, which outlives the node, and removes the host's cables.
    func removeFabricCables(_ host: String, _ world: World) {
        let configuration = "\(directory.nodeData(host))/underlay/bird.conf"
        for process in RunningProcess.all where process.name == "bird" && process.command.contains(configuration) {
            Glibc.kill(process.pid, SIGKILL)
        }
        for name in world.manifest?.lab?.fabric ?? [] {
            try? world.otherNamespaces[name]?.inside { try RouteNetlink().remove(Self.cableName(host, 0)) }
        }
        unlink(directory.nodeUnderlay(host))
    }
}

/// FRRouting's configuration of a router between hosts.
struct FabricConfiguration {
    let files: String
    private let place: Int
    private let plan: LabPlan
    private let topology: Topology

    /// - Parameter place: index of the router.
    init(_ place: Int, _ plan: LabPlan, _ topology: Topology, files: String) {
        (self.place, self.files, self.plan, self.topology) = (place, files, plan, topology)
    }

    var programs: [OutsideConfiguration.Program] { OutsideConfiguration.Program.frr(lines, files: files) }

    /// Configuration lines. All hosts of the plan are neighbors, including those that don't exist yet.
    var lines: [String] {
        var router = FRRRouter(Supervisor.routerAS, identifier: "10.\(248 + place).0.1")
        router.set("timers bgp 3 9")
        router.set("maximum-paths 8", in: .ipv4)
        for number in plan.hosts.compactMap({ Supervisor.number($0, topology) }) {
            router.neighbor(
                Supervisor.cable(place, number).host, system: Supervisor.hostASBase + number,
                session: ["timers connect 2", "bfd profile quick"], family: .ipv4)
        }
        return router.lines
    }
}
