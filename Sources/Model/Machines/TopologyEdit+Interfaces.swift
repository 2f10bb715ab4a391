// SPDX-License-Identifier: Apache-2.0
import Fields
import Topology
import Wire

/// Connecting and releasing the interfaces of machines. Both can be repeated: runtimes retry, and lose calls.
extension TopologyEdit {
    /// - Parameter isPresent: whether an interface of the same host leads to a machine.
    package mutating func connect(_ place: HostInterface, _ request: InterfaceRequest, isPresent: (String) -> Bool)
        throws -> Port
    {
        var port: Port
        if let name = request.port {
            port = try topology.port(named: name)
            if let uuid = request.uuid, port.uuid != uuid {
                throw MachineError(
                    .notFound, name, "belongs to another workload of that name", "wait until its owner has replaced it")
            }
            if port.owner == KubernetesCluster.owner { try topology.checkGrants(of: port, at: place, request) }
            if port.endsWithInterface, request.keep != nil, port.binding != place {
                throw MachineError(
                    .inUse, port.path, "belongs to \(port.owner ?? ""), and would be deleted with the interface",
                    "give it a uuid, or remove its owner")
            }
            // Hypervisors reuse names such as vnet0.
            if topology.port(at: place)?.path != port.path { release(place) }
            if let bound = port.binding, bound != place {
                if bound.host != place.host, request.migrates {
                    // `keep` holds for both interfaces, so it lasts if either does.
                    if request.keep == nil, !port.endsWithInterface { port.keep = nil }
                    port.next = place
                    put(port)
                    return port
                }
                // A hypervisor knows its guest's interface. A container must not take the port of a machine that is only stopped.
                guard bound.host == place.host, request.migrates || port.keep != nil && !isPresent(bound.interface)
                else {
                    throw MachineError(
                        .inUse, port.path, "is bound to \(bound.interface) of \(bound.host)",
                        "stop that workload, or run selvage unbind \(port.path)")
                }
                port.forgetMAC()
            }
        } else {
            port = try newPort(at: place, request, isPresent)
        }
        (port.attachment, port.keep) = (.exterior(host: place.host, interface: place.interface), request.keep)
        port.container = request.container
        let isUnanswered = !request.hasDefaultRoute && topology.needsDefaultRoute(toPublish: port)
        try publish(isUnanswered ? [] : request.published, by: &port, isPresent: isPresent)
        if request.port == nil { port = putWorkload(port) } else { put(port) }
        connected.append(port.path)
        return port
    }

    /// Ends the use of an interface. A port that was made for it is deleted; another one is unbound, or goes where it is awaited.
    @discardableResult
    package mutating func release(_ place: HostInterface) -> Port? {
        guard var port = topology.port(at: place) else { return nil }
        if port.next == nil, port.endsWithInterface {
            delete(port.key)
        } else {
            if port.next == place { port.next = nil } else { port.advance() }
            put(port)
        }
        return port
    }

    private mutating func newPort(at place: HostInterface, _ request: InterfaceRequest, _ isPresent: (String) -> Bool)
        throws -> Port
    {
        let bridge = try topology.bridge(named: request.bridge ?? "")
        // A runtime that crashed has left ports, and now starts their containers again.
        func isLeftOver(_ port: Port) -> Bool {
            port.owner == request.owner && port.endsWithInterface && port.host == place.host && port.keep != nil
                && !isPresent(port.interface ?? "")
        }
        let same = release(place).flatMap { $0.path.device == bridge.path && $0.owner == request.owner ? $0 : nil }
        let path =
            same?.path
            ?? topology.freePath(
                on: bridge.path, like: request.name ?? (request.owner == HostLeg.owner ? place.host : ""), at: place,
                orTaking: isLeftOver)
        var port = Port(path: path, kind: .bridge)
        port.owner = request.owner
        port.attachment = .exterior(host: place.host, interface: place.interface)
        port.keep = request.keep
        if port.takesDeclarations { port.workloadName = request.workloadName(at: path) }
        let declared = port.takesDeclarations ? bridge.declarations(for: port).compactMap(\.addresses).last ?? [] : []
        let chosen = request.addresses.filter { own in !declared.contains { $0.address.family == own.family } }
        if let other = chosen.first(where: bridge.declaredAddresses.contains) {
            throw MachineError(.inUse, other, "is declared for another workload of \(bridge.path)", "choose another")
        }
        let wanted = chosen + declared.map(\.address)
        for other in wanted.isEmpty && request.mac == nil ? [] : topology.ports(of: bridge.path)
        where other.path != path {
            let shared = other.addresses.first { wanted.contains($0.address) }?.address.description
            guard let shared = shared ?? (other.mac == request.mac ? "\(other.mac)" : nil) else { continue }
            guard isLeftOver(other) else {
                throw MachineError(.inUse, shared, "belongs to \(other.path)", "choose another")
            }
            delete(other.key)
        }
        let kept = ((same ?? topology.ports[path])?.addresses ?? []).filter { bridge.networks.contains($0.network) }
        port.addresses = try AddressPool(of: bridge, in: topology, except: path).addresses(
            for: path.name, wanted: chosen, kept: declared + kept)
        port.take(declared)
        // The ARP caches of neighbors stay right when the address goes to another container.
        port.mac = request.mac ?? Port.derivedMAC(of: "\(bridge.path) \(port.addresses[0].address)")
        port.security = request.security
        port.quality = request.quality
        port.aliases = request.aliases.subtracting([path.name])
        if let same, same.owner == HostLeg.owner, port.security.isEmpty { port.security = same.security }
        if request.owner == HostLeg.owner {
            port.hostRoutes = request.hostRoutes ?? same?.hostRoutes ?? []
            try refuseOverlappingRoutes(of: port, on: place.host)
        }
        return port
    }

    /// The host has one routing table, so a new attachment could otherwise take traffic from an older one.
    private func refuseOverlappingRoutes(of port: Port, on host: String) throws {
        for other in topology.ports(on: host, where: { $0.owner == HostLeg.owner && $0.path != port.path }) {
            for network in port.hostRoutes + port.addresses.map(\.network)
            where other.hostRoutes.contains(where: network.overlaps) {
                throw MachineError(
                    .inUse, network, "overlaps a route through \(other.path.device)",
                    "change that attachment's --route first")
            }
        }
    }
}

extension Port {
    /// Whether a program made the port for one interface. A port with a UUID waits for its machine's next start.
    package var endsWithInterface: Bool { owner != nil && uuid == nil && guest == nil }
}

extension Topology {
    /// The ports that are bound on a host, or awaited there, in order.
    package func ports(on host: String, where isWanted: (Port) -> Bool = { _ in true }) -> [Port] {
        let awaited = ports.moving.filter { ports[$0]?.next?.host == host }
        var found: [Port] = []
        for path in Array(ports.bound(to: host).values.joined()) + awaited {
            if let port = ports[path], isWanted(port) { found.append(port) }
        }
        return found.sorted { $0.path < $1.path }
    }

    /// A name for a machine's port: its own, else with the host's name, else with a hash.
    package func freePath(
        on bridge: DevicePath, like name: String, at place: HostInterface, orTaking isFree: (Port) -> Bool
    ) -> PortPath {
        let plain = String(name.map { isValidName("a\($0)") ? $0 : "-" }.drop { !isValidName("\($0)") }.prefix(63))
        let paths = [plain, "\(plain)-\(place.host)"].filter { isValidName($0) }.map {
            PortPath(device: bridge, name: $0)
        }
        return paths.first { !$0.isMonitor && (ports[$0].map(isFree) ?? true) }
            ?? PortPath(
                device: bridge,
                name: "\(plain.isEmpty ? "port" : plain.prefix(50))-"
                    + shortHash("\(place.host) \(place.interface)", 12))
    }

    /// A pod's port may be bound only by that pod, and within what an operator has granted its cluster.
    fileprivate func checkGrants(of port: Port, at place: HostInterface, _ request: InterfaceRequest) throws {
        guard request.uuid != nil else {
            throw MachineError(.inUse, port.path, "belongs to a pod", "specify another port")
        }
        let tenant = port.path.device.tenant
        guard let settings = kubernetesCluster(of: tenant)?.settings,
            settings.hosts.isEmpty || settings.hosts.contains(place.host)
        else {
            throw MachineError(
                .invalid, place.host, "is not a Kubernetes node of tenant \(tenant)",
                "add it to the tenant's kubernetes.hosts")
        }
        if let node = port.scheduledOn, node != place.host {
            // A pod of a StatefulSet may have moved here a moment ago.
            throw MachineError(
                .notFound, port.path, "belongs to a pod on \(node)", "wait until the pod is scheduled here")
        }
        for item in request.published.singlePorts where !settings.hostPorts.contains(where: { $0.contains(item.port) })
        {
            throw MachineError(
                .invalid, "hostPort \(item.port)", "isn't granted to tenant \(tenant)",
                "ask an operator to add it to kubernetes.hostPorts")
        }
    }

    fileprivate func port(named name: String) throws -> Port {
        // A pod can influence its uuid, and must not make that of a VM ambiguous.
        let uuid = name.lowercased()
        let found =
            PortPath(name).map { [ports[$0]].compactMap { $0 } }
            ?? ports.values.filter { $0.uuid == uuid && $0.owner != KubernetesCluster.owner }
        guard let port = found.first else {
            throw MachineError(
                .notFound, name, "there is no such port",
                PortPath(name) == nil ? "set uuid: \(name) on the workload's port" : "selvage get ports lists them")
        }
        if found.count > 1 {
            throw MachineError(
                .invalid, name, "is the uuid of \(port.path) and \(found[1].path)", "give each port a unique uuid")
        }
        if port.kind == .router || port.peer != nil {
            throw MachineError(
                .invalid, port.path, "is not a workload port", "specify a bridge port that isn't linked")
        }
        return port
    }
}
