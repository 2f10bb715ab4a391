// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology

/// Devices and ports of other tenants that a manifest names. They join its topology while it is checked, and leave it afterwards.
package struct Surroundings {
    /// `nil`: there is no cluster to ask, and all that the manifest names is assumed to exist.
    private let cluster: Topology?
    private let tenants: Set<String>
    private var borrowed: Set<ObjectKey> = []
    private var assumedPorts: Set<PortPath> = []

    package init(of tenants: Set<String>, in cluster: Topology?) {
        self.tenants = tenants
        self.cluster = cluster
    }

    /// Adds the device at the far end of a link.
    package mutating func lend(endOf link: Value, to topology: inout Topology) {
        let link = Link.spelling.expand(link)
        for kind in [Bridge.kind, Router.kind] {
            guard let key = link[kind.name]?.text.flatMap({ ObjectKey(kind, $0) }), !tenants.contains(key.path.tenant)
            else { continue }
            lend(cluster == nil ? TopologyObject(kind.type.init(key)) : cluster?[key], to: &topology)
        }
    }

    /// An end of a link, with the settings that its own tenant gave it and that links can't express.
    package func completed(_ end: TopologyObject) -> TopologyObject {
        guard let new = end.as(Port.self), !tenants.contains(new.path.device.tenant),
            var port = cluster?.ports[new.path]
        else { return end }
        // A port with another use stays as it is, and the link is refused.
        guard let near = port.peer, near == new.peer else { return TopologyObject(port) }
        if port.kind == .router {
            port.addresses = new.addresses
        } else if cluster?.routers[near.device] != nil {
            port.vlan = new.vlan
        }
        return TopologyObject(port)
    }

    /// Runs checks of the manifest's topology with all that it names, and returns the problems of its own objects.
    package mutating func check(_ topology: inout Topology, _ checks: (Topology) -> [Problem]) -> [Problem] {
        for path in topology.foreignPorts(usedBy: tenants) where topology.ports[path] == nil {
            if cluster == nil { assumedPorts.insert(path) }
            for key in [.port(path), ObjectKey(Bridge.kind, path.device), ObjectKey(Router.kind, path.device)] {
                lend(cluster?[key], to: &topology)
            }
        }
        if cluster == nil { assumeHosts(&topology) }
        let others = Set(borrowed.compactMap(\.tenant))
        let problems = checks(topology).filter { problem in
            !others.contains { problem.object.hasPrefix($0 + "/") }
                && problem.missingPort.map(assumedPorts.contains) != true
        }
        for key in borrowed { topology[key] = nil }
        return problems
    }

    private mutating func assumeHosts(_ topology: inout Topology) {
        lend(TopologyObject(TunnelZone(name: "default")), to: &topology)
        for (index, name) in Set(topology.ports.values.compactMap(\.host)).enumerated()
        where topology.hosts[name]?.tunnelAddresses.isEmpty ?? true {
            // No real host has an address in 240.0.0.0/4.
            topology.hosts[name] = topology.host(name, at: "240.0.\(index / 250).\(index % 250 + 1)")
        }
    }

    private mutating func lend(_ object: TopologyObject?, to topology: inout Topology) {
        guard let object, topology[object.key] == nil else { return }
        topology[object.key] = object
        borrowed.insert(object.key)
    }
}
