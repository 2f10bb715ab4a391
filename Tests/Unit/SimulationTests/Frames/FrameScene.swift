// SPDX-License-Identifier: Apache-2.0
import TestSupport
import Topology
import Wire

/// A random topology, and what is true of it. The search judges by these facts, never by the compiled tables.
struct FrameScene {
    /// A machine or cable.
    struct Station {
        var path: String
        var host: String
        var mac: MACAddress
        var isMachine = true
        /// Whether the name of its interface or its settings show that it is a cable.
        var isPlainCable = false
        /// The network of its untagged frames.
        var network: String
        /// A trunk's networks by tag, the native one included.
        var tagged: [UInt16: String] = [:]
        var addresses: [IPAddress] = []
        /// `open` lets everything in, `shut` nothing.
        var group: String?
        /// The only address that its egress chain lets it open connections to.
        var confinedTo: IPAddress?
        /// Whether it is a host's end of an egress link. The host's own firewall guards that, not the router.
        var isHost = false
        /// Whether it publishes port 4000 as a container does.
        var isContainer = false

        var tenant: String { String(path.prefix { $0 != "/" }) }
    }

    private(set) var text = ""
    private(set) var hosts: [String: IPAddress] = [:]
    private(set) var stations: [Station] = []
    /// Networks that routers join have the same value.
    private(set) var realms: [String: String] = [:]
    /// MACs of routers and of bridges' services, by network.
    private(set) var deviceMACs: [String: [MACAddress]] = [:]
    /// Addresses that routers translate sources to.
    private(set) var translated: [IPAddress] = []
    /// Networks and addresses that the provider has, or gave to a tenant. The longest prefix counts.
    private(set) var given: [(prefix: Prefix, tenant: String)] = []
    /// All addresses that occur.
    private(set) var addresses: [IPAddress] = []
    private var random: SeededRandom
    private var providerRoutes: [String] = []
    /// Networks in which unbound ports reserve the addresses that machines share.
    private var reserving: Set<String> = []
    private var macCount: UInt64 = 0
    private var tenantNumber = 0

    static let vtepPort: UInt16 = 4790
    private(set) var hasVTEP = false

    init(seed: UInt64) {
        random = SeededRandom(seed: seed)
        // The hosts' network may be one that a tenant uses too.
        let underlay = pick(["192.0.2.", "192.0.2.", "10.0.1."])
        for number in 1...pick([2, 3]) { hosts["h\(number)"] = address("\(underlay)\(10 + number)") }
        let names = hosts.keys.sorted()
        addresses = names.compactMap { hosts[$0] }
        let list = zip(names, addresses).map { "\($0): { address: \($1) }" }
        text = "hosts: { \(list.joined(separator: ", ")) }\ntenants:\n"
        for (number, tenant) in zip(1..., ["acme", "beta", "gamma"].prefix(pick([2, 3]))) { addTenant(tenant, number) }
        addProvider(underlay)
        addresses += translated + stations.flatMap(\.addresses)
        let macs = stations.map(\.mac) + deviceMACs.keys.sorted().flatMap { deviceMACs[$0] ?? [] }
        addresses += macs.map { IPAddress(IPv6Address.linkLocal(for: $0)) }
    }

    private mutating func pick<Choice>(_ choices: [Choice]) -> Choice {
        choices[Int.random(in: choices.indices, using: &random)]
    }

    private mutating func chance(_ oneIn: Int) -> Bool { Int.random(in: 0..<oneIn, using: &random) == 0 }

    private mutating func newMAC() -> MACAddress {
        macCount += 1
        return MACAddress(bits: 0x0e00_0000_0000 | macCount)
    }

    /// Settings of a router's link into a network.
    private mutating func link(into network: String, _ own: [String]) -> String {
        let mac = newMAC()
        deviceMACs[network, default: []].append(mac)
        addresses += own.map { address(String($0.prefix { $0 != "/" })) }
        return "mac: \"\(mac)\", address: [\(own.map { "\"\($0)\"" }.joined(separator: ", "))]"
    }

    private mutating func machine(
        _ path: String, in network: String, _ prefixes: (v4: String, v6: String), _ number: Int, groups: [String?],
        settings: String = "", tagged: [UInt16: String] = [:]
    ) -> String {
        var station = Station(
            path: path, host: pick(hosts.keys.sorted()), mac: newMAC(), network: network, tagged: tagged)
        station.group = pick(groups)
        var fields = "host: \(station.host), mac: \"\(station.mac)\"\(settings)"
        if station.group == "shut" || !chance(5) {
            station.addresses = [address("\(prefixes.v4)\(number)"), address("\(prefixes.v6)\(number)")]
            fields += ", address: [\(station.addresses[0])/24, \"\(station.addresses[1])/64\"]"
        }
        if let group = station.group { fields += ", security: \(group)" }
        if station.tenant != "provider", chance(4) {
            station.confinedTo = address("10.0.\(tenantNumber).12")
            fields += ", egress: confine"
        }
        station.isContainer = number == 12
        // Only a reserved address is guarded, and only from the machines that don't share it.
        if station.group == "open" && chance(4) || station.group == "shut" && reserving.contains(network) {
            let shared = [prefixes.v4, prefixes.v6].map { $0 + (station.group == "open" ? "200" : "201") }
            station.addresses += shared.map(address)
            fields += ", allowed: [\(shared[0]), \"\(shared[1])\"]"
        }
        let name = station.addresses.isEmpty ? "tap" : pick(["tap", "tap", "port"])
        stations.append(station)
        return "\(PortPath(path)?.name ?? ""): { interface: \(name)\(macCount), \(fields) }"
    }

    private mutating func cable(_ path: String, in network: String) -> String {
        var station = Station(path: path, host: pick(hosts.keys.sorted()), mac: newMAC(), network: network)
        station.isMachine = false
        var kinds = ["interface: eth\(macCount)", "interface: wall\(macCount)", "interface: x\(macCount), segment: s"]
        kinds.append("vxlan: { vni: \(macCount), vteps: [198.18.0.1], udp: \(Self.vtepPort) }")
        let kind = pick(kinds)
        station.isPlainCable = kind != kinds[1]
        if kind == kinds[3] { hasVTEP = true }
        stations.append(station)
        return "\(PortPath(path)?.name ?? ""): { host: \(station.host), \(kind) }"
    }

    private mutating func addTenant(_ tenant: String, _ number: Int) {
        tenantNumber = number
        let lan = "\(tenant)/lan"
        let prefixes = (v4: "10.0.\(number).", v6: "fd00:\(number)::")
        let groups = ["open", "open", "open", "shut", nil]
        let vlan: UInt16 = pick([0, 0, 10])
        let inVLAN = vlan == 0 ? "" : ", vlan: \(vlan)"
        if chance(2) { reserving.insert(lan) }
        var ports = (11...14).map { machine("\(lan)/m\($0)", in: lan, prefixes, $0, groups: groups, settings: inVLAN) }
        for end in [200, 201] where reserving.contains(lan) {
            ports.append("v\(end): { address: [\(prefixes.v4)\(end)/24, \"\(prefixes.v6)\(end)/64\"]\(inVLAN) }")
        }
        realms[lan] = tenant
        if vlan != 0 {
            let other = "\(lan) 20"
            realms[other] = other
            let trunk = ", trunk: [10, 20], native: 10"
            ports.append(
                machine(
                    "\(lan)/trunk", in: lan, prefixes, 15, groups: ["open", nil], settings: trunk,
                    tagged: [10: lan, 20: other]))
            ports.append(
                machine(
                    "\(lan)/apart", in: other, ("10.20.0.", "fd00:20::"), 16, groups: groups, settings: ", vlan: 20"))
        } else if chance(2) {
            ports.append(cable("\(lan)/wall", in: lan))
        }
        var annex = ""
        if vlan == 0, chance(3) {
            // A bridge with VLANs behind one without: it takes the tag 10 off.
            ports.append("link: { peer: annex/link }")
            let far = machine(
                "\(tenant)/annex/m", in: lan, prefixes, 17, groups: ["open", nil], settings: ", vlan: 10")
            annex = "annex: { ports: { \(far), link: { peer: lan/link, trunk: [10], native: 10 } } }"
        }
        let services = vlan == 0 && chance(2)
        if services { deviceMACs[lan, default: []].append(Port.derivedMAC(of: "ra \(lan)")) }
        var links = ["{ bridge: lan\(inVLAN), \(link(into: lan, ["\(prefixes.v4)1/24", "\(prefixes.v6)1/64"])) }"]
        let routing = connect(tenant, number, prefixes, &links)
        let frontends = addFrontends(tenant, prefixes)
        text += """
              \(tenant):
                securityGroups: { open: { in: [{}] }, shut: {} }
                chains: { confine: [{ destination: \(prefixes.v4)12, action: accept }, { action: drop }] }
                pools: { p: { members: [\(frontends.members)] } }
                \(VIP.kind.section): { \(frontends.objects) }
                bridges:
                  lan:
                    subnet: [\(prefixes.v4)0/24, "\(prefixes.v6)/64"]
                    ra: \(services)
                    ports: { \(ports.joined(separator: ", ")) }
                  \(annex)
                routers:
                  gw: { links: [\(links.joined(separator: ", "))]\(routing)\(frontends.ofRouter) }

            """
    }

    /// Frontends of all kinds at port 4000. Their addresses and servers may be a neighbor's or a host's.
    private mutating func addFrontends(_ tenant: String, _ lan: (v4: String, v6: String)) -> (
        members: String, objects: String, ofRouter: String
    ) {
        let neighbor = tenantNumber % 3 + 1
        let own = (11...14).flatMap { ["\(lan.v4)\($0)", "\(lan.v6)\($0)"] }
        let foreign = ["10.0.\(neighbor).13", "fd00:\(neighbor)::13", "203.0.113.80", "\(addresses[0])"]
        let members = Set((0..<4).map { _ in pick(own + own + foreign) }).sorted().map { "{ address: '\($0)' }" }
        let listed = [
            pick(["10.96.\(tenantNumber).1", "\(lan.v4)100", "10.0.\(neighbor).100"]),
            pick(["fd96:\(tenantNumber)::1", "\(lan.v6)100"]),
        ]
        let routed = [pick(["10.97.\(tenantNumber).1", "10.0.\(neighbor).101"]), "fd97:\(tenantNumber)::1"]
        // Hairpin connections come from the router's own addresses, and replies from the VIPs.
        translated += (listed + routed + ["\(lan.v4)1", "\(lan.v6)1"]).map(address)
        translated += ["203.0.113.1\(tenantNumber)", "2001:db8::1\(tenantNumber)"].map(address)
        translated += ["100.64.\(tenantNumber).2", "fd64:\(tenantNumber)::2"].map(address)
        let transport = pick(["tcp", "udp"])
        let vips = listed.map { "{ address: '\($0)', protocol: \(transport), port: 3999-4000, pool: p }" }
        var object =
            "router: gw, address: ['\(routed[0])', '\(routed[1])'], protocol: \(transport), port: 4000, pool: p"
        var ofRouter = ", vips: [\(vips.joined(separator: ", "))]"
        if chance(2) {
            let port = 5000 + 2 * tenantNumber
            ofRouter += """
                , outside: hosts, publish: [{ protocol: \(transport), port: \(port), to: lan/m13, target: 4000\(chance(2) ? "" : ", hosts: [h2]") }, \
                { protocol: \(transport), port: \(port + 1), pool: p, target: 4000 }]
                """
            let granted = ["\(lan.v4)12/31", "\(lan.v6)12", routed[1]]
            if chance(2), !text.contains(granted[0]) {
                let networks = granted.map { "'\($0)'" }.joined(separator: ", ")
                ofRouter += ", providerAddresses: [{ network: [\(networks)], host: \(pick(hosts.keys.sorted())) }]"
            }
            object += ", publish: true, announce: \(chance(2))"
            let network = "\(tenant) hosts"
            realms[network] = realms["\(tenant)/lan"]
            deviceMACs[network] = [Transit.mac]
            for host in hosts.keys.sorted() {
                let path = PortPath(outsideOf: DevicePath(tenant: tenant, name: "gw"), on: host)
                stations.append(
                    Station(
                        path: "\(path)", host: host, mac: Transit.hostMAC, isMachine: false, network: network,
                        isHost: true))
            }
        }
        return (members.joined(separator: ", "), "v: { \(object) }", ofRouter)
    }

    /// Links a tenant's router to the provider's bridge or router, or to nothing. Returns its routes and translations.
    private mutating func connect(
        _ tenant: String, _ number: Int, _ lan: (v4: String, v6: String), _ links: inout [String]
    ) -> String {
        if chance(6) { return "" }
        realms["\(tenant)/lan"] = "provider"
        let isShared = !chance(3)
        let own =
            isShared
            ? ["203.0.113.1\(number)", "2001:db8::1\(number)"] : ["100.64.\(number).2", "fd64:\(number)::2"]
        let next = isShared ? ["203.0.113.1", "2001:db8::1"] : ["100.64.\(number).1", "fd64:\(number)::1"]
        let settings = link(into: isShared ? "outside" : "\(tenant) link", ["\(own[0])/24", "\(own[1])/64"])
        if isShared {
            links.append("{ bridge: provider/outside, name: up, \(settings) }")
            given += own.map { (Prefix(address($0), length: address($0).family.width), tenant) }
        } else {
            links.append("{ router: provider/edge, name: up, \(settings), peer: [\(next[0])/24, \"\(next[1])/64\"] }")
            given += ["100.64.\(number).0/24", "fd64:\(number)::/64"].map { (parsedPrefix($0), tenant) }
            given += next.map { (Prefix(address($0), length: address($0).family.width), "provider") }
            addresses += next.map(address)
        }
        var fields = ", routes: [{ to: 0.0.0.0/0, via: \(next[0]) }, { to: \"::/0\", via: \"\(next[1])\" }]"
        let isRouted = chance(2) && hosts["h1"] != address("\(lan.v4)11")
        for (network, gateway) in zip(["\(lan.v4)0/24", "\(lan.v6)/64"], own) where isRouted {
            providerRoutes.append("{ to: \"\(network)\", via: \"\(gateway)\" }")
            given.append((parsedPrefix(network), tenant))
        }
        switch pick(["none", "none", "masquerade", "floating", "host"]) {
        case "masquerade":
            fields += ", nat: [{ source: \(lan.v4)0/24, outPort: gw/up, action: masquerade }]"
            translated.append(address(own[0]))
        case "floating" where isShared:
            let floating = address("203.0.113.2\(number)")
            fields += ", floating: { \(floating): \(lan.v4)11 }"
            translated.append(floating)
            given.append((Prefix(floating, length: 32), tenant))
        case "host":
            let host = addresses[0]
            fields += ", nat: [{ source: \(lan.v4)0/24, outPort: gw/up, action: snat \(host) }]"
            translated.append(host)
        default: break
        }
        return fields
    }

    private mutating func addProvider(_ underlay: String) {
        let prefixes = (v4: "203.0.113.", v6: "2001:db8::")
        let server = machine("provider/outside/server", in: "outside", prefixes, 80, groups: [nil])
        let wall = cable("provider/outside/wall", in: "outside")
        let inner = link(into: "outside", ["203.0.113.1/24", "2001:db8::1/64"])
        let card = link(into: "underlay", ["\(underlay)250/24"])
        var uplink = Station(path: "provider/edge/wan", host: "h2", mac: newMAC(), network: "underlay")
        uplink.isMachine = false
        uplink.isPlainCable = true
        stations.append(uplink)
        var (uplinks, routes) = ("wan: { host: h2, interface: wan, \(card) }", providerRoutes)
        routes.append("{ to: 0.0.0.0/0, via: \(underlay)254 }")
        if chance(2) {
            // With equal routes, connections may leave by one uplink and return by the other.
            (uplink.path, uplink.host, uplink.mac, uplink.network) = ("provider/edge/wan2", "h1", newMAC(), "transit")
            stations.append(uplink)
            realms["transit"] = "provider"
            uplinks += ", wan2: { host: h1, interface: wan2, \(link(into: "transit", ["198.51.100.250/24"])) }"
            routes.append("{ to: 0.0.0.0/0, via: 198.51.100.254 }")
        }
        realms["outside"] = "provider"
        realms["underlay"] = "provider"
        given += ["203.0.113.0/24", "2001:db8::/64"].map { (parsedPrefix($0), "provider") }
        text += """
              provider:
                bridges:
                  outside: { subnet: [203.0.113.0/24, "2001:db8::/64"], ports: { \(server), \(wall) } }
                routers:
                  edge:
                    links: [{ bridge: outside, \(inner) }]
                    ports: { \(uplinks) }
                    routes: [\(routes.joined(separator: ", "))]

            """
    }
}
