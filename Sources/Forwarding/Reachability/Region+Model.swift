// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

extension Region {
    /// The only host of a model.
    static let host = "hosts"

    /// The topology that samples are simulated in. All machines run, also at unbound ports, and on one host. Uplinks lead everywhere, services in line
    /// let everything pass, and nothing answers in a bridge's name.
    ///
    /// - Parameter sharesHost: whether `sender: same-host` matches between different ports.
    func model(keeping kept: [PortPath: Int], sharesHost: Bool) -> Topology {
        var model = Topology()
        var host = Host(name: Self.host)
        // No examined address, so that no packet is taken for the host's.
        host.tunnelAddresses["default"] = IPAddress(number: 1)
        model.hosts[host.name] = host
        model.zones["default"] = TunnelZone(name: "default", encapsulation: .vxlan)
        for kind in [Chain.kind, PortGroup.kind, AddressGroup.kind, SecurityGroup.kind, Pool.kind] {
            for key in tenants.flatMap({ whole.keys(of: kind, tenant: $0) }) { model[key] = whole[key] }
        }
        for var pool in model.pools.values where pool.members.contains(where: { $0.host != nil }) {
            for place in pool.members.indices { pool.members[place].host = Self.host }
            model.pools[pool.path] = pool
        }
        for chain in model.chains.values where !sharesHost {
            for place in chain.rules.indices where chain.rules[place].condition.sender == .sameHost {
                model.chains[chain.path]?.rules[place].condition.sender = .samePort
            }
        }
        for vip in vips { model.vips[vip.path] = vip }
        for router in routers { model.routers[router.path] = router.publishingEverywhere }
        model.assumptions = whole.assumptions
        model.assumptions.closedToDomains = closedToDomains
        for bridge in bridges {
            var plain = Bridge(path: bridge.path)
            plain.isEnabled = bridge.isEnabled
            plain.subnets = bridge.subnets
            plain.filters = bridge.filters
            model.bridges[bridge.path] = plain
        }
        for (number, port) in (fixtures + kept.keys.sorted().compactMap { whole.ports[$0] }).enumerated() {
            model.ports[port.path] = plain(port, interface: "tap\(number)")
            guard port.uplink != nil else { continue }
            model.routers[port.path.device]?.routes += Transit.families.map {
                Route(destination: .all($0), weight: .max, nextHop: .port(port.path))
            }
        }
        TunnelKeys.assign(&model)
        return model.withOutside(on: Self.host).withEntryAddresses(on: Self.host, bypassesContainers: false) { _ in [] }
    }

    /// Whether a link leads to a device that the region lacks, as that of a single manifest may.
    func dangles(_ port: Port) -> Bool {
        port.peer.map {
            !devices.contains($0.device) || whole.bridges[$0.device] == nil && whole.routers[$0.device] == nil
        } ?? false
    }

    private func plain(_ port: Port, interface: String) -> Port {
        var plain = Port(path: port.path, kind: port.kind)
        plain.attachment =
            dangles(port) || onlyReserves(port)
            ? .none : port.peer.map(Attachment.peer) ?? .exterior(host: Self.host, interface: interface)
        plain.isEnabled = port.isEnabled
        plain.mac = port.mac
        if plain.awaitsMAC, port.peer == nil { plain.learnedAt = 0 }
        plain.addresses = port.addresses
        plain.vlan = port.vlan
        plain.groups = port.groups
        plain.security = port.security
        plain.allowed = port.allowed
        if whole.assumptions.hasOnlyLeases(port), port.allowed.isEmpty, !port.security.isEmpty {
            plain.allowed = .init(Transit.families.map { AllowedAddress(.all($0)) })
        }
        plain.filters = port.filters
        if port.owner == Port.attachmentOwner { plain.owner = port.owner }
        plain.granted = port.granted
        plain.published = port.published
        return plain
    }
}
