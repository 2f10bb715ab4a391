// SPDX-License-Identifier: Apache-2.0
import Gateway
import Linux
import Manifest
import Topology
import Wire

/// Configuration of the server and the routers outside a lab's uplinks.
struct OutsideConfiguration {
    /// A program to start, with its configuration.
    struct Program {
        /// Path of the program, then its arguments.
        var arguments: [String]
        /// Texts of its configuration files, by path.
        var files: [String: String]
        /// A socket that exists once the program is ready; `nil`: nobody waits for it.
        var socket: String?
        /// The package that has the program.
        var package: String
    }
    /// A BGP neighbor of a router.
    private struct Neighbor {
        var address: IPAddress
        var system: UInt32
        var password: String?
        /// Whether BFD watches the session.
        var usesBFD: Bool
        /// Whether it is one of the lab's uplinks.
        var isUplink: Bool
    }

    private let outside: LabPlan.Outside
    private let topology: Topology
    private let files: String

    init(_ outside: LabPlan.Outside, _ topology: Topology, files: String) {
        self.outside = outside
        self.topology = topology
        self.files = files
    }

    /// Programs of the server. It announces its own networks to all routers and learns other networks from them.
    func server() -> [Program] {
        let own = outside.exchangeAddresses(nil)
        var lines = birdHead(own[0].address, sources: outside.addresses.map(\.address))
        for family in [AddressFamily.ipv4, .ipv6] {
            let networks = outside.addresses.map(\.network).filter { $0.family == family }
            lines += BirdText.routes("own", family, networks.map { "\($0) blackhole" })
        }
        for (place, name) in outside.routers.keys.sorted().enumerated() {
            for (address, near) in zip(outside.exchangeAddresses(place), own) {
                lines += bird(
                    "\(name.filter(\.isLetter))\(place)_\(address.address.family == .ipv4 ? 4 : 6)",
                    near.address, LabPlan.Outside.system,
                    Neighbor(
                        address: address.address, system: outside.routers[name]?.system ?? 0, password: nil,
                        usesBFD: outside.routers[name]?.daemon != .gobgp, isUplink: false),
                    exports: "where source = RTS_STATIC")
            }
        }
        return [birdProgram(lines)]
    }

    /// Programs of a router.
    func router(_ name: String) -> [Program] {
        guard let router = outside.routers[name] else { return [] }
        switch router.daemon {
        case .bird:
            var lines = birdHead(identifier(name))
            lines += BirdText.routes("anywhere", .ipv4, ["0.0.0.0/0 blackhole"])
            lines += BirdText.routes("anywhere", .ipv6, ["::/0 blackhole"])
            for (number, (own, neighbor)) in neighbors(name, router).enumerated() {
                lines += bird("n\(number)", own, router.system, neighbor, exports: "all")
            }
            return [birdProgram(lines)]
        case .frr: return frr(name, router)
        case .gobgp: return gobgp(name, router)
        }
    }

    // MARK: - Neighbors

    private func identifier(_ name: String) -> IPAddress {
        let place = outside.routers.keys.sorted().firstIndex(of: name)
        return outside.exchangeAddresses(place)[0].address
    }

    private func neighbors(_ name: String, _ router: LabPlan.Router) -> [(own: IPAddress, neighbor: Neighbor)] {
        let place = outside.routers.keys.sorted().firstIndex(of: name)
        var list: [(own: IPAddress, neighbor: Neighbor)] = []
        for (own, server) in zip(outside.exchangeAddresses(place), outside.exchangeAddresses(nil)) {
            list.append(
                (
                    own.address,
                    Neighbor(
                        address: server.address, system: LabPlan.Outside.system, password: nil, usesBFD: true,
                        isUplink: false)
                ))
        }
        for (path, links) in router.links.sorted(by: { $0.key < $1.key }) {
            guard let port = topology.ports[path], let speaker = topology.routers[path.device]?.bgp else { continue }
            for own in links {
                let peer = port.uplink?.peers.first { $0.address == own.address }
                for address in port.addresses where own.network.contains(address.address) {
                    list.append(
                        (
                            own.address,
                            Neighbor(
                                address: address.address, system: speaker.system, password: peer?.password,
                                usesBFD: peer?.liveness != nil, isUplink: true)
                        ))
                }
            }
        }
        return list
    }

    /// BFD interval, milliseconds: the shortest that an uplink has. Thus a lab on a slow machine sets it in one place.
    private var bfdInterval: UInt32 {
        topology.ports.uplinks.compactMap { topology.ports[$0]?.uplink?.peers }.joined()
            .compactMap(\.liveness?.interval).min() ?? Self.defaultBFDInterval
    }
    /// BFD interval if no uplink sets one, milliseconds.
    static let defaultBFDInterval: UInt32 = 75

    // MARK: - BIRD

    /// - Parameter sources: source addresses for connections that begin here.
    private func birdHead(_ identifier: IPAddress, sources: [IPAddress] = []) -> [String] {
        var lines = [
            "log stderr all;", "router id \(identifier);", "protocol device { scan time 5; }",
            "protocol bfd { interface \"*\" { interval \(bfdInterval) ms; multiplier 3; }; }",
        ]
        for family in [AddressFamily.ipv4, .ipv6] {
            let name = family.keyword
            let source = sources.first { $0.family == family }.map { "krt_prefsrc = \($0)" }
            lines += BirdText.filter(
                "\(name)_out", ["if dest = RTD_BLACKHOLE || source = RTS_DEVICE then reject", source])
            lines.append("protocol kernel { merge paths on; \(name) { import none; export filter \(name)_out; }; }")
        }
        return lines
    }

    private func bird(
        _ name: String, _ own: IPAddress, _ system: UInt32, _ neighbor: Neighbor, exports: String
    ) -> [String] {
        let session = [
            "local \(own) as \(system); neighbor \(neighbor.address) as \(neighbor.system); direct",
            "hold time 9; connect delay time 1; connect retry time 2; error wait time 1, 5; graceful restart on",
            neighbor.password.map { "password \"\($0)\"" }, neighbor.usesBFD ? "bfd on" : nil,
            "\(own.family.keyword) { import all; export \(exports); next hop self; }",
        ]
        return BirdText.block("protocol bgp \(name)", session)
    }

    private func birdProgram(_ lines: [String]) -> Program {
        Program(
            arguments: [
                SystemProgram.path("bird") ?? "bird", "-f", "-c", "\(files)/bird.conf", "-s", "\(files)/bird.ctl",
            ],
            files: ["\(files)/bird.conf": lines.fileText], socket: nil, package: "bird2 or bird")
    }

    // MARK: - FRRouting

    private func frr(_ name: String, _ router: LabPlan.Router) -> [Program] {
        var bgp = FRRRouter(router.system, identifier: identifier(name))
        bgp.set("timers bgp 3 9")
        for family in [FRRRouter.Family.ipv4, .ipv6] { bgp.set("maximum-paths 8", in: family) }
        for (_, neighbor) in neighbors(name, router) {
            let password = neighbor.password.map { "password \($0)" }
            bgp.neighbor(
                neighbor.address, system: neighbor.system,
                session: ["timers connect 2", password, neighbor.usesBFD ? "bfd profile quick" : nil],
                family: .init(neighbor.address.family),
                routes: ["next-hop-self", neighbor.isUplink ? "default-originate" : nil])
        }
        return Program.frr(bgp.lines, files: files, bfdInterval: bfdInterval)
    }

    // MARK: - GoBGP

    private func gobgp(_ name: String, _ router: LabPlan.Router) -> [Program] {
        var lines = [
            "[global.config]", "  as = \(router.system)", "  router-id = \"\(identifier(name))\"",
            "[global.use-multiple-paths.config]", "  enabled = true",
        ]
        for (own, neighbor) in neighbors(name, router) {
            lines += [
                "[[neighbors]]", "  [neighbors.config]", "    neighbor-address = \"\(neighbor.address)\"",
                "    peer-as = \(neighbor.system)",
            ]
            if let password = neighbor.password { lines.append("    auth-password = \"\(password)\"") }
            lines += [
                "  [neighbors.transport.config]", "    local-address = \"\(own)\"", "  [neighbors.timers.config]",
                "    hold-time = 9", "    keepalive-interval = 3", "    connect-retry = 2",
                "  [neighbors.graceful-restart.config]", "    enabled = true", "    helper-only = true",
                "    restart-time = 5", "  [[neighbors.afi-safis]]", "    [neighbors.afi-safis.config]",
                "      afi-safi-name = \"\(neighbor.address.family.keyword)-unicast\"",
                "    [neighbors.afi-safis.mp-graceful-restart.config]", "      enabled = true",
            ]
        }
        // GoBGP installs no routes in the kernel. BIRD receives them from it by BGP and installs them.
        lines += [
            "[[neighbors]]", "  [neighbors.config]", "    neighbor-address = \"127.0.0.2\"",
            "    peer-as = \(router.system)", "  [neighbors.transport.config]", "    passive-mode = true",
            "    local-address = \"127.0.0.1\"",
        ]
        for family in ["ipv4", "ipv6"] {
            lines += [
                "  [[neighbors.afi-safis]]", "    [neighbors.afi-safis.config]",
                "      afi-safi-name = \"\(family)-unicast\"", "    [neighbors.afi-safis.add-paths.config]",
                "      send-max = 8",
            ]
        }
        let listener = [
            "protocol direct { ipv4; ipv6; }", "protocol bgp gobgp {",
            "  local 127.0.0.2 port 1790 as \(router.system); neighbor 127.0.0.1 as \(router.system);",
            "  connect delay time 1; connect retry time 1; error wait time 1, 2; hold time 9; multihop;",
            "  ipv4 { add paths rx; import all; export none; gateway recursive; };",
            "  ipv6 { add paths rx; import all; export none; gateway recursive; };", "}",
        ]
        return [
            Program(
                arguments: [
                    SystemProgram.path("gobgpd") ?? "gobgpd", "-f", "\(files)/gobgp.toml", "--api-hosts",
                    "unix://\(files)/gobgp.sock",
                ],
                files: ["\(files)/gobgp.toml": lines.fileText], socket: nil, package: "gobgpd"),
            birdProgram(birdHead(IPAddress(IPv4Address(bits: 0x7f00_0002))) + listener),
        ]
    }
}

extension OutsideConfiguration.Program {
    /// FRRouting's daemons for a BGP router.
    ///
    /// - Parameter bfdInterval: BFD interval of neighbors with `bfd profile quick`, milliseconds.
    static func frr(
        _ lines: [String], files: String, bfdInterval: UInt32 = OutsideConfiguration.defaultBFDInterval
    ) -> [Self] {
        func program(_ name: String, _ text: String, socket: String? = nil) -> Self {
            Self(
                arguments: [
                    SystemProgram.path(frrDaemon: name) ?? name, "-f", "\(files)/\(name).conf", "-i",
                    "\(files)/\(name).pid", "-z",
                    "\(files)/zserv.api", "--vty_socket", files, "-u", "root", "-g", "root", "-P", "0", "--log",
                    "stdout",
                ] + FRRInstallation.options(of: name, in: files), files: ["\(files)/\(name).conf": text],
                socket: socket, package: "frr")
        }
        let profile =
            "bfd\n profile quick\n  transmit-interval \(bfdInterval)\n  receive-interval \(bfdInterval)\n exit\nexit\n"
        return [
            program("zebra", "", socket: "\(files)/zserv.api"),
            program("bfdd", profile, socket: "\(files)/bfdd.vty"),
            program("bgpd", lines.fileText),
        ]
    }
}
