// SPDX-License-Identifier: Apache-2.0
extension Topology {
    /// The part of the topology that a tenant knows of. An error that is found in this part can name nothing else.
    ///
    /// It has the tenant's objects, the hosts and zones, and the ports of others that the tenant's links, services and
    /// mirrors lead to, with their devices.
    package func view(of tenant: String) -> Topology {
        var view = Topology()
        view.revision = revision
        view.hosts = hosts
        view.zones = zones
        for kind in ObjectKind.all where kind.naming == .ofTenant {
            for key in keys(of: kind, tenant: tenant) {
                view[key] = self[key]
                guard kind.layout == .devices else { continue }
                for port in ports.ports(of: key.path) { view.ports[port.path] = port }
            }
        }
        for path in view.foreignPorts(usedBy: [tenant]) {
            view.ports[path] = ports[path]
            view.bridges[path.device] = bridges[path.device]
            view.routers[path.device] = routers[path.device]
        }
        return view
    }
}

extension Topology {
    /// Ports of other tenants that the links, services and mirrors of some tenants lead to.
    package func foreignPorts(usedBy tenants: Set<String>) -> Set<PortPath> {
        var used: [PortPath] = []
        for port in ports.values where tenants.contains(port.path.device.tenant) {
            if let peer = port.peer { used.append(peer) }
            for service in port.services { used += service.ports }
        }
        for mirror in mirrors.values where tenants.contains(mirror.path.tenant) {
            if let port = mirror.target.port { used.append(port) }
        }
        return Set(used.filter { !tenants.contains($0.device.tenant) })
    }
}
