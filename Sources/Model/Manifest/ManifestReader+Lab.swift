// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology
import Wire

/// Reads the `lab` section: hosts, machines and expectations for `selvage lab`.
extension ManifestReader {
    /// Underlay addresses of lab hosts, zone by zone: TEST-NET-1, 2 and 3 (RFC 5737).
    private static let underlays: [UInt32] = [0xc000_0200, 0xc633_6400, 0xcb00_7100]

    mutating func readLab(_ node: Value) {
        var (plan, node) = (LabPlan(), node)
        // Not in `KeyAliases`, where the alias would also apply to the `workloads` of bridges.
        if node["workloads"] == nil, let index = node.members.firstIndex(where: { $0.key == "machines" }) {
            node.members[index].key = "workloads"
        }
        let fields = Dictionary(
            yaml.members(
                node, "lab", known: ["hosts", "userspace", "fabric", "workloads", "outside", "lans", "expect"]
            )
            .map {
                ($0.key, $0.value)
            },
            uniquingKeysWith: { a, _ in a })
        let zones = ["default"] + topology.zones.keys.filter { $0 != "default" }.sorted()
        if zones.count > LabPlan.mostZones {
            yaml.mistake(node, "lab", "has \(zones.count) zones", "a lab has at most \(LabPlan.mostZones)")
        }
        for (name, item) in hostNames(fields["hosts"]) {
            if plan.hosts.contains(name) {
                yaml.mistake(item, name, "appears twice", "name each host once")
            } else if plan.hosts.count == LabPlan.mostHosts {
                yaml.mistake(
                    item, name, "is host number \(LabPlan.mostHosts + 1)",
                    "a lab has at most \(LabPlan.mostHosts) hosts")
            } else {
                plan.hosts.append(name)
                var host = topology.hosts[name] ?? Host(name: name)
                // A host with explicit zones joins only those.
                let isSaid = host.tunnelAddresses.keys.contains { $0 != "default" }
                for (zone, network) in zip(zones, Self.underlays) where zone == "default" || !isSaid {
                    let address = IPv4Address(bits: network + UInt32(plan.hosts.count))
                    host.tunnelAddresses[zone] = IPAddress(address)
                }
                topology.hosts[name] = host
                others.insert(.host(name))
            }
        }
        if plan.hosts.isEmpty { yaml.mistake(node, "lab", "has no hosts", "write hosts: [h1, h2], or how many") }
        for item in fields["userspace"]?.items ?? [] {
            guard let name = yaml.read(.string, item, "lab", "userspace") else { continue }
            if !plan.hosts.contains(name) {
                yaml.mistake(item, name, "is not a host of the lab", suggestion(name, plan.hosts))
            }
            plan.userspaceHosts.insert(name)
        }
        for item in fields["fabric"]?.items ?? [] {
            guard let name = yaml.read(.string, item, "lab", "fabric"), yaml.name(name, item, "router") else {
                continue
            }
            if plan.hosts.contains(name) || plan.fabric.contains(name) || name == "outside" {
                yaml.mistake(item, name, "already exists", "choose another name for the router")
            } else if plan.fabric.count == LabPlan.mostRouters {
                yaml.mistake(
                    item, name, "is router number \(LabPlan.mostRouters + 1)",
                    "there are at most \(LabPlan.mostRouters) between hosts")
            } else {
                plan.fabric.append(name)
            }
        }
        for entry in yaml.members(fields["workloads"], "lab") { readMachine(entry.key, entry.name, entry.value, &plan) }
        if let node = fields["outside"] { readOutside(node, &plan) }
        if let node = fields["lans"] { readLANs(node, &plan) }
        for (path, machine) in plan.machines {
            plan.machines[path]?.gateways = gateways(of: machine, on: path.device)
        }
        for item in fields["expect"]?.items ?? [] {
            if let expectation = readExpectation(item, plan) { plan.expectations.append(expectation) }
        }
        lab = plan
    }

    /// Names of the lab's hosts. A number in place of a list means that many, named `h1`, `h2` and so on.
    private mutating func hostNames(_ node: Value?) -> [(name: String, node: Value)] {
        if let node, case .integer = node.content {
            let count = yaml.read(.number(1...LabPlan.mostHosts), node, "lab", "hosts") ?? 1
            return (0..<count).map { ("h\($0 + 1)", node) }
        }
        return (node?.items ?? []).compactMap { item in
            guard let name = yaml.read(.string, item, "lab", "hosts"), yaml.name(name, item, "host") else { return nil }
            return (name, item)
        }
    }

    private mutating func readMachine(_ name: String, _ key: Value, _ node: Value, _ plan: inout LabPlan) {
        guard let path = PortPath(name), var port = topology.ports[path] else {
            let known = topology.ports.values.filter { $0.attachment == .none }.map(\.path.description).sorted()
            return yaml.mistake(
                key, name, "no such port",
                known.isEmpty ? "a workload is named tenant/device/port" : suggestion(name, known))
        }
        guard port.attachment == .none else {
            return yaml.mistake(key, name, "the port is linked or bound already", "put the workload on an unused port")
        }
        var host: String?
        var addresses: [InterfaceAddress] = []
        var vlans: [UInt16: [InterfaceAddress]] = [:]
        var isDeclared = true
        var wire: LabPlan.Machine.Wire?
        for field in yaml.members(node, name, known: ["host", "address", "vlans", "declared", "wire"]) {
            switch field.key {
            case "host": host = yaml.read(.string, field.value, name, "host")
            case "address": addresses = self.addresses(field.value, name)
            case "declared": isDeclared = yaml.read(.flag, field.value, name, "declared") ?? true
            case "wire": wire = readWire(field.value, of: path)
            default: vlans = readVLANAddresses(field.value, name)
            }
        }
        guard let host, plan.hosts.contains(host) else {
            return yaml.mistake(
                key, name, host.map { "host \($0) does not exist" } ?? "has no host",
                "use host: with one of \(plan.hosts.joined(separator: ", "))")
        }
        if let wire { topology.ports[wire.port]?.attachment = .exterior(host: host, interface: wire.interface) }
        let interface = path.labInterface
        port.attachment = .exterior(host: host, interface: interface)
        // A hypervisor gives its machines MACs of its own.
        let mac = port.awaitsMAC ? Port.derivedMAC(of: "machine \(path)") : port.mac
        if isDeclared {
            if port.addresses.isEmpty { port.addresses = addresses }
        } else {
            // The topology must not know the machine: it gets a MAC that the machine does not have.
            port.mac = Port.derivedMAC(for: PortPath(device: path.device, name: path.name + "-undeclared"))
        }
        topology.ports[path] = port
        plan.machines[path] = LabPlan.Machine(
            host: host, interface: interface, mac: mac, addresses: addresses, vlans: vlans, isDeclared: isDeclared,
            wire: wire)
    }

    func addresses(_ value: Value, _ object: String) -> [InterfaceAddress] {
        yaml.read(.list(.interfaceAddress), value, object, "address") ?? []
    }

    mutating func readVLANAddresses(_ node: Value, _ name: String) -> [UInt16: [InterfaceAddress]] {
        var vlans: [UInt16: [InterfaceAddress]] = [:]
        for vlan in yaml.members(node, name) {
            guard let id = yaml.read(.number(1...4094), vlan.name, name, "vlans") else { continue }
            vlans[UInt16(id)] = addresses(vlan.value, name)
        }
        return vlans
    }

    /// The other end of a machine that is a wire.
    private mutating func readWire(_ node: Value, of path: PortPath) -> LabPlan.Machine.Wire? {
        let name = path.description
        guard let text = yaml.read(.string, node, name, "wire") else { return nil }
        guard let other = PortPath(text) ?? PortPath("\(path.device.tenant)/\(text)"), other != path,
            let port = topology.ports[other], port.kind == .bridge
        else {
            yaml.mistake(
                node, name, "wire \"\(text)\" does not name another port", "name a port of a bridge: tenant/bridge/port"
            )
            return nil
        }
        guard port.attachment == .none else {
            yaml.mistake(node, name, "wire \(other) is linked or bound already", "name a free port")
            return nil
        }
        return LabPlan.Machine.Wire(port: other, interface: other.labInterface)
    }

    /// The router addresses that a machine finds in its own networks.
    func gateways(of machine: LabPlan.Machine, on device: DevicePath) -> [IPAddress] {
        var result: [IPAddress] = []
        for family in [AddressFamily.ipv4, .ipv6] {
            let networks = machine.addresses.map(\.network).filter { $0.family == family }
            let candidates = topology.ports.values.filter { port in
                guard port.path.device == device, case .peer(let other) = port.attachment else { return false }
                return topology.ports[other]?.kind == .router
            }
            .sorted { $0.path < $1.path }
            .flatMap { port -> [IPAddress] in
                guard case .peer(let other) = port.attachment else { return [] }
                return topology.ports[other]?.addresses.map(\.address) ?? []
            }
            if let gateway = candidates.first(where: { address in networks.contains { $0.contains(address) } }) {
                result.append(gateway)
            }
        }
        return result
    }

    /// A machine, or the server outside.
    private func place(_ name: String, _ plan: LabPlan) -> PortPath? {
        if name == "outside", plan.outside != nil { return LabPlan.outside }
        if plan.stations[name] != nil { return LabPlan.station(name) }
        return PortPath(name).flatMap { plan.machines[$0] == nil ? nil : $0 }
    }

    /// `A reaches B [icmp | tcp PORT | udp PORT] [ipv4 | ipv6] [at MACHINE [PORT]] [as ADDRESS]`, or `A cannot reach B ...`.
    private mutating func readExpectation(_ node: Value, _ plan: LabPlan) -> Expectation? {
        guard let text = yaml.read(.string, node, "lab", "expect") else { return nil }
        var words = text.split(separator: " ").map(String.init)
        let usage =
            "write \"a/b/vm1 reaches a/b/vm2\", \"... cannot reach ...\", with tcp 80, udp 53, ipv4 or ipv6 after it, at a/b/vm3 8080 and as 203.0.113.5"
        func wrong(_ reason: String, _ remedy: String? = nil) -> Expectation? {
            yaml.mistake(node, "\"\(text)\"", reason, remedy ?? usage)
            return nil
        }
        guard words.count >= 3 else { return wrong("is not an expectation") }
        let fromText = words.removeFirst()
        guard let from = place(fromText, plan) else {
            return wrong(
                "there is no workload \(fromText)",
                suggestion(fromText, plan.machines.keys.sorted().map(\.description)))
        }
        let reaches: Bool
        if words[0] == "reaches" {
            reaches = true
            words.removeFirst()
        } else if words.count >= 3, words[0] == "cannot", words[1] == "reach" {
            reaches = false
            words.removeFirst(2)
        } else {
            return wrong("is not an expectation")
        }
        let toText = words.removeFirst()
        let target: Expectation.Target
        if let path = PortPath(toText), plan.machines[path] != nil {
            target = .machine(path)
        } else if let address = IPAddress(toText) {
            target = .address(address)
        } else if let address = plan.stations[toText]?.addresses.first {
            target = .address(address.address)
        } else {
            return wrong(
                "there is no workload \(toText)", suggestion(toText, plan.machines.keys.sorted().map(\.description))
            )
        }
        var expectation = Expectation(from: from, to: target, probe: .icmp, family: nil, reaches: reaches)
        while !words.isEmpty {
            let word = words.removeFirst()
            switch word.lowercased() {
            case "icmp": expectation.probe = .icmp
            case "ipv4": expectation.family = .ipv4
            case "ipv6": expectation.family = .ipv6
            case "tcp", "udp":
                guard let port = words.first.flatMap(UInt16.init), port > 0 else {
                    return wrong("\(word) needs a port")
                }
                words.removeFirst()
                expectation.probe = word.lowercased() == "tcp" ? .tcp(port) : .udp(port)
            case "at":
                guard let path = words.first.flatMap({ place($0, plan) }) else { return wrong("at needs a workload") }
                words.removeFirst()
                expectation.answerer = path
                if let port = words.first.flatMap(UInt16.init), port > 0 {
                    words.removeFirst()
                    expectation.listening = port
                }
            case "as":
                guard let address = words.first.flatMap({ IPAddress($0) }) else { return wrong("as needs an address") }
                words.removeFirst()
                expectation.seenAs = address
            default: return wrong("\"\(word)\" is not known here")
            }
        }
        if expectation.seenAs != nil, expectation.probe == .icmp {
            return wrong("the source address can be checked for tcp and udp only", "add tcp PORT or udp PORT")
        }
        if expectation.seenAs != nil, expectation.answerer == nil, case .address = target {
            return wrong("names no workload that sees the address", "add at and the workload that replies")
        }
        return expectation
    }
}
