// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Prefixes that a router announces.
extension Topology {
    /// Prefixes that a router's uplinks on a host announce, apart from learned routes. Each announcement has a form:
    ///
    /// - `whole`: the prefix itself, if the router has any part of it.
    /// - `each`: each network and address of the router in the prefix, unless it is omitted.
    /// - `local`: floating addresses in the prefix whose machines are on this host, and have their interfaces.
    package func announced(by router: Router, on host: String, omitting omissions: Omissions = Omissions())
        -> Set<Prefix>
    {
        guard let speaker = router.bgp, router.isEnabled, !speaker.announced.isEmpty else { return [] }
        let held = destinations(of: router)
        var local: Set<Prefix>?
        var result: Set<Prefix> = []
        let omitted = omitted(by: router, omissions)
        for announcement in speaker.announced {
            let prefix = announcement.prefix
            switch announcement.form {
            case .whole: if held.contains(where: { $0.overlaps(prefix) }) { result.insert(prefix) }
            case .each:
                let within = held.filter { prefix.contains($0) }
                result.formUnion(within.subtracting(omitted))
                // The whole announcement is part of a larger network.
                if within.isEmpty, held.contains(where: { $0.contains(prefix) }) { result.insert(prefix) }
            case .local:
                let near = local ?? floating(behind: router, on: host, except: omissions.unbound)
                local = near
                result.formUnion(near.filter { prefix.contains($0) })
            }
        }
        return result
    }

    /// Single addresses that `each` leaves out.
    private func omitted(by router: Router, _ omissions: Omissions) -> Set<Prefix> {
        var omitted: Set<Prefix> = []
        if !omissions.unserved.isEmpty {
            let addresses = routers(around: router).flatMap { omissions.unserved[$0] ?? [] }
            omitted = Set(addresses.map { Prefix($0, length: $0.family.width) })
        }
        for host in uplinks(of: router.path).keys where omissions.apart.contains(host) {
            omitted.formUnion(floating(behind: router, on: host, except: []))
        }
        return omitted
    }

    /// A router, and the routers behind it.
    private func routers(around router: Router) -> Set<DevicePath> {
        var found: Set<DevicePath> = [router.path]
        for port in ports(of: router.path) where port.isEnabled { found.formUnion(neighbors(of: port)) }
        return found
    }

    /// Floating addresses whose machines are on a host, of a router and of the routers behind it.
    package func floating(behind router: Router, on host: String, except unbound: Set<PortPath>) -> Set<Prefix> {
        // Addresses of the host's machines, by bridge.
        var machines: [DevicePath: Set<IPAddress>] = [:]
        for path in ports.bound(to: host).values.joined() where !unbound.contains(path) {
            guard let port = ports[path], port.kind == .bridge, port.isEnabled else { continue }
            machines[path.device, default: []].formUnion(port.addresses.map(\.address))
        }
        if machines.isEmpty { return [] }
        var found: Set<Prefix> = []
        for path in routers(around: router) {
            guard let other = routers[path], other.isEnabled, !other.translation.floating.isEmpty else { continue }
            var own: Set<IPAddress> = []
            for port in ports(of: path) {
                if case .peer(let link) = port.attachment { own.formUnion(machines[link.device] ?? []) }
            }
            for floating in other.translation.floating where own.contains(floating.target) {
                found.insert(Prefix(floating.address, length: floating.address.family.width))
            }
        }
        return found
    }

    /// Networks that a router reaches without its uplinks, and single addresses that it answers for. Includes addresses that other routers
    /// answer for in its networks.
    func destinations(of router: Router) -> Set<Prefix> {
        var held = Set(router.translation.answered.map { Prefix($0, length: $0.family.width) })
        for virtual in router.translation.virtual {
            held.insert(Prefix(virtual.address, length: virtual.address.family.width))
        }
        for route in router.routes {
            switch route.nextHop {
            case .gateway, .port: if route.destination.length > 0 { held.insert(route.destination) }
            case .blackhole, .reject: break
            }
        }
        for port in ports(of: router.path) where port.isEnabled && port.uplink == nil && !port.isMonitor {
            for address in port.addresses { held.insert(address.network) }
            for neighbor in neighbors(of: port) where neighbor != router.path {
                guard let other = routers[neighbor], other.isEnabled else { continue }
                for address in other.translation.answered
                where port.addresses.contains(where: { $0.network.contains(address) }) {
                    held.insert(Prefix(address, length: address.family.width))
                }
            }
        }
        return held
    }

    /// Routers behind a router's port: the other end of its cable, or those linked to the same bridge.
    private func neighbors(of port: Port) -> Set<DevicePath> {
        guard case .peer(let other) = port.attachment, let peer = ports[other] else { return [] }
        if peer.kind == .router { return [peer.path.device] }
        var found: Set<DevicePath> = []
        for link in ports.linked(of: peer.path.device) {
            if case .peer(let far) = link.attachment, ports[far]?.kind == .router { found.insert(far.device) }
        }
        return found
    }
}

extension Prefix {
    /// Whether it includes all of another prefix.
    func contains(_ other: Prefix) -> Bool { other.length >= length && contains(other.address) }
}
