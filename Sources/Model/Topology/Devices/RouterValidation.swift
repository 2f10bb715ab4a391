// SPDX-License-Identifier: Apache-2.0
import Wire

/// Checks of a router's networks and routes.
extension Topology {
    func check(_ router: Router, _ found: inout [Problem]) {
        if router.routes.count > Topology.routesPerRouter {
            found.add(
                router.path, "has \(router.routes.count) routes, but the limit is \(Topology.routesPerRouter)",
                remedy: "summarize them")
            return
        }
        checkSpeaker(of: router, &found)
        let own = ports(of: router.path)
        let index = PrefixIndex(own.flatMap { $0.addresses.prefix(Topology.addressesPerPort) }.map(\.network))
        let overlaps = index.firstOverlaps
        var networks: [(Prefix, Port)] = []
        for port in own {
            for address in port.addresses.prefix(Topology.addressesPerPort) {
                if !port.isMonitor,
                    let kept = Port.monitorAddresses.first(where: { $0.network.overlaps(address.network) })
                {
                    found.add(
                        port.path, "\(address) overlaps \(kept.network), which is reserved for health checks",
                        remedy: "use another network")
                }
                if overlaps[networks.count] < networks.count {
                    let (other, holder) = networks[overlaps[networks.count]]
                    let reason =
                        holder.path == port.path && other == address.network
                        ? nil : "\(address) overlaps \(holder.path) \(other)"
                    if let reason {
                        found.add(
                            port.path, reason,
                            remedy:
                                "a router's subnets must not overlap: narrow one of them, or link them to different routers"
                        )
                    }
                }
                networks.append((address.network, port))
            }
            if port.addresses.isEmpty {
                found.add(port.path, "a router port has no address", remedy: "give it one, as in address: 10.0.0.1/24")
            }
        }
        if router.routes.isEmpty { return }
        let (paths, addresses) = (Set(own.map(\.path)), Set(own.flatMap(\.addresses).map(\.address)))
        lazy var portRemedy = knownPorts(own)
        lazy var known = networks.map { $0.0.description }.joined(separator: ", ")
        lazy var gatewayRemedy = "use a neighbor in \(known.isEmpty ? "a network of a port" : known), or name the port"
        for route in router.routes {
            let name = "\(router.path) route to \(route.destination)"
            if let source = route.source, source.family != route.destination.family {
                found.add(
                    name, "from \(source) is in a different address family",
                    remedy: "use IPv4 with IPv4, IPv6 with IPv6")
            }
            if let group = route.group, !isPortGroup(group, of: router.path.tenant) {
                found.add(
                    name, "port group \(group) does not exist",
                    remedy: "add it to tenant \(router.path.tenant), or specify another")
            }
            switch route.nextHop {
            case .blackhole, .reject: break
            case .port(let path):
                if path.isMonitor {
                    found.append(checksOnly(name, path))
                } else if !paths.contains(path) {
                    found.add(name, "\(path) is not a port of this router", remedy: portRemedy)
                }
            case .gateway(let gateway, let via):
                if gateway.family != route.destination.family {
                    found.add(
                        name, "via \(gateway) is in a different address family",
                        remedy: "use IPv4 with IPv4, IPv6 with IPv6")
                } else if via?.isMonitor == true
                    || Port.monitorAddresses.contains(where: { $0.network.contains(gateway) })
                {
                    found.append(checksOnly(name, via))
                } else if let via {
                    if !paths.contains(via) {
                        found.add(name, "\(via) is not a port of this router", remedy: portRemedy)
                    }
                } else if index.first(containing: gateway) == nil {
                    found.add(
                        name, "via \(gateway) is in none of the router's networks",
                        remedy: gatewayRemedy)
                } else if addresses.contains(gateway) {
                    found.add(
                        name, "via \(gateway) is the router's own address", remedy: "use the next hop's address")
                }
            }
        }
    }

    /// Routes can't use the health-check port, because the cluster creates and deletes it.
    private func checksOnly(_ route: String, _ port: PortPath?) -> Problem {
        Problem(
            route,
            "goes to \(port.map { "port \($0.name)" } ?? "the network"), which is reserved for health checks",
            remedy: "specify another port or neighbor")
    }

    private func knownPorts(_ ports: [Port]) -> String {
        ports.isEmpty ? "the router has no ports" : "it has " + ports.map(\.path.name).joined(separator: ", ")
    }
}
