// SPDX-License-Identifier: Apache-2.0
import CLinux
import FoundationEssentials
import Gateway
import Glibc
import Linux
import Manifest
import Netlink
import Synchronization
import Topology
import Wire

/// The network outside uplinks: routers that run other software than Selvage, and a server behind them.
extension Supervisor {
    /// Name of the server's namespace.
    static let outsideServerName = "outside"
    private static let exchange = "exchange"

    /// Creates the routers and the server. `selvage lab apply` doesn't change them: that takes a new lab.
    func addOutside(_ world: inout World, _ manifest: Manifest) throws {
        guard let outside = manifest.lab?.outside else { return }
        let route = try RouteNetlink()
        if !interfaceExists(Self.exchange) {
            try route.addBridge(Self.exchange)
            try route.setUp(Self.exchange)
        }
        let server = try NetworkNamespace.create(at: directory.hostNamespace(Self.outsideServerName))
        world.otherNamespaces[Self.outsideServerName] = server
        try connect(server, "out-server", outside.exchangeAddresses(nil))
        try server.inside {
            let route = try RouteNetlink()
            for address in outside.addresses {
                try route.addAddress(InterfaceAddress(address.address, length: address.address.family.width), to: "lo")
            }
            Self.forward()
        }
        for (place, (name, router)) in outside.routers.sorted(by: { $0.key < $1.key }).enumerated() {
            let namespace = try NetworkNamespace.create(at: directory.hostNamespace(name))
            world.otherNamespaces[name] = namespace
            try connect(namespace, "out\(place)", outside.exchangeAddresses(place))
            for (number, (path, addresses)) in router.links.sorted(by: { $0.key < $1.key }).enumerated() {
                guard case .exterior(let host, let interface)? = manifest.topology.ports[path]?.attachment,
                    let there = world.hosts[host]
                else { continue }
                try there.inside {
                    let route = try RouteNetlink()
                    try route.addVeth(
                        interface, mtu: 1500, peer: "link\(number)", peerNamespace: namespace.descriptor.number)
                    Supervisor.disableIPv6(on: interface)
                    try route.setUp(interface)
                }
                try namespace.inside {
                    let route = try RouteNetlink()
                    Supervisor.quietIPv6(on: "link\(number)")
                    try route.setUp("link\(number)")
                    for address in addresses { try route.addAddress(address, to: "link\(number)") }
                }
            }
            try namespace.inside { Self.forward() }
        }
        for name in outside.names { try startOutside(name, &world, manifest) }
    }

    /// Makes root a member of FRRouting's group `frrvty`, inside the lab only. FRRouting refuses to run as any user outside
    /// that group.
    func letRootRunFRR() throws {
        let groups = (try? String(contentsOfFile: "/etc/group", encoding: .utf8)) ?? ""
        guard groups.contains("frrvty:") else { return }
        let lines = groups.split(separator: "\n").map { line in
            line.hasPrefix("frrvty:") ? line + (line.hasSuffix(":") ? "" : ",") + "root" : line
        }
        let file = "\(directory.path)/group"
        try (lines.joined(separator: "\n") + "\n").write(toFile: file, atomically: true, encoding: .utf8)
        try SystemError.check(cl_mount_bind(file, "/etc/group"), "let root run FRRouting")
        for (number, shared) in FRRInstallation.stateDirectories.enumerated()
        where FRRInstallation.hasManager && access(shared, F_OK) == 0 {
            let own = "\(directory.path)/frr\(number)"
            mkdir(own, 0o755)
            try SystemError.check(cl_mount_bind(own, shared), "give the lab its own \(shared)")
        }
    }

    static func forward() {
        var names = [
            "ipv4/ip_forward", "ipv6/conf/all/forwarding", "ipv4/fib_multipath_hash_policy",
            "ipv6/fib_multipath_hash_policy",
        ]
        // Ignore routes whose interface has no carrier, as routers do.
        for interface in (try? RouteNetlink().links().map(\.name)) ?? [] {
            for family in ["ipv4", "ipv6"] { names.append("\(family)/conf/\(interface)/ignore_routes_with_linkdown") }
        }
        for name in names { setSysctl("net/\(name)", "1") }
    }

    private func connect(_ namespace: NetworkNamespace, _ cable: String, _ addresses: [InterfaceAddress]) throws {
        let route = try RouteNetlink()
        try route.addVeth(cable, mtu: 1500, peer: Self.exchange, peerNamespace: namespace.descriptor.number)
        try route.setMaster(cable, bridge: Self.exchange)
        try route.setUp(cable)
        try namespace.inside {
            Supervisor.quietIPv6(on: Self.exchange)
            let route = try RouteNetlink()
            try route.setUp("lo")
            try route.setUp(Self.exchange)
            for address in addresses { try route.addAddress(address, to: Self.exchange) }
        }
    }

    /// Directory of the daemons' files for a router or server outside.
    func outsideFiles(_ name: String) -> String { "\(directory.path)/outside/\(name)" }

    /// Starts the daemons of a router outside, a router between hosts, or the server.
    func startOutside(_ name: String, _ world: inout World, _ manifest: Manifest) throws {
        guard let namespace = world.otherNamespaces[name], let lab = manifest.lab else { return }
        let files = outsideFiles(name)
        try FileManager.default.createDirectory(atPath: files, withIntermediateDirectories: true)
        // Delete sockets and process IDs of an earlier run: daemons would conclude that another instance is running.
        for file in (try? FileManager.default.contentsOfDirectory(atPath: files)) ?? []
        where [".sock", ".api", ".ctl", ".vty", ".pid"].contains(where: file.hasSuffix) { unlink("\(files)/\(file)") }
        let programs: [OutsideConfiguration.Program]
        if let place = lab.fabric.firstIndex(of: name) {
            programs = FabricConfiguration(place, lab, manifest.topology, files: files).programs
        } else if let outside = lab.outside {
            let configuration = OutsideConfiguration(outside, manifest.topology, files: files)
            programs = name == Self.outsideServerName ? configuration.server() : configuration.router(name)
        } else {
            return
        }
        let log = Glibc.open("\(files)/log", O_CREAT | O_WRONLY | O_APPEND | O_CLOEXEC, 0o600)
        if log < 0 { throw SystemError(errno, "open \(files)/log") }
        defer { close(log) }
        var pids: [Int32] = []
        for program in programs {
            guard program.arguments[0].hasPrefix("/") else {
                throw LabError(
                    "\(name): \(program.arguments[0]) is not installed", "install the package \(program.package)")
            }
            for (file, text) in program.files { try text.write(toFile: file, atomically: true, encoding: .utf8) }
            pids.append(
                try Spawn(
                    program: program.arguments[0], arguments: program.arguments,
                    namespaces: [namespace.descriptor.number], output: log, error: log
                )
                .start())
            // The next programs need this one's socket: wait up to 2 s for it.
            for _ in 0..<200 {
                if program.socket.map({ access($0, F_OK) == 0 }) ?? true { break }
                usleep(10_000)
            }
        }
        world.outsideProcesses[name] = pids
    }

    /// Kills the daemons of a router or server outside; false if there is none of that name.
    func killOutside(_ name: String, _ world: inout World) -> Bool {
        guard world.otherNamespaces[name] != nil else { return false }
        for pid in world.outsideProcesses.removeValue(forKey: name) ?? [] { Glibc.kill(pid, SIGKILL) }
        return true
    }
}
