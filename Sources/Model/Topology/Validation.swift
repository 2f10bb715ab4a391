// SPDX-License-Identifier: Apache-2.0
import Fields
import HashTreeCollections
import Wire

/// A validation error: object, reason and remedy.
package struct Problem: ExplainedError, Sendable, Equatable {
    /// Name of the object: a path, a host or a zone.
    package var object: String
    package var reason: String
    package var remedy: String
    /// The link peer, service or mirror target that doesn't exist, if that is the problem. Not stored or sent.
    package var missingPort: PortPath?

    package init(_ object: some CustomStringConvertible, _ reason: String, remedy: String) {
        self.object = object.description
        self.reason = reason
        self.remedy = remedy
    }

    package var explanation: Explanation { Explanation(reason, remedy, about: object.isEmpty ? nil : object) }

    /// A refusal lists the first so many problems. They are replicated state, so all versions must agree on them.
    package static let maxReported = 50

    /// Compares the stored fields, so that a problem equals its decoded copy.
    package static func == (a: Problem, b: Problem) -> Bool {
        (a.object, a.reason, a.remedy) == (b.object, b.reason, b.remedy)
    }
}

extension [Problem] {
    mutating func add(
        _ object: some CustomStringConvertible, _ reason: String, remedy: String, missingPort: PortPath? = nil
    ) {
        var problem = Problem(object, reason, remedy: remedy)
        problem.missingPort = missingPort
        append(problem)
    }
}

extension Topology {
    /// Validates the whole topology. Problems are sorted by object.
    package func problems() -> [Problem] {
        let others = ObjectKind.all.filter { $0 != Port.kind }.flatMap { keys(of: $0) }
        return problems(ports: Set(ports.keys), others: Set(others), newMirrors: Set(mirrors.keys), hosts: true)
    }

    /// The problems of a manifest's topology, together with the objects that have owners in a cluster: these stay.
    ///
    /// - Parameter deletes: whether the tenants lose their other objects, which those may need.
    package func problems(besideOwnedObjectsOf cluster: Topology, tenants: Set<String>, deletes: Bool) -> [Problem] {
        let oversize = routers.values.compactMap(\.oversizeProblem)
        if !oversize.isEmpty { return oversize }
        var (whole, owners): (Topology, [String: String]) = (self, [:])
        let objects = ObjectKind.all.filter { $0.naming == .ofTenant }.flatMap { cluster.keys(of: $0) }.filter {
            tenants.contains($0.path.tenant) && cluster[$0]?.content.ownership.owner != nil
        }
        let devices = cluster.ports.ownedCounts.keys.filter { tenants.contains($0.tenant) }
        let ownedPorts = devices.flatMap { cluster.ports.ports(of: $0) }.filter { $0.owner != nil }.map(\.key)
        for key in objects + objects.flatMap(cluster.cascade) + ownedPorts {
            guard let owner = cluster.manager(of: key) else { continue }
            if self[key] != nil {
                return [
                    Problem(
                        key.label, "belongs to \(owner)",
                        remedy: "choose another name, or delete that \(key.kind.words) first")
                ]
            }
            (whole[key], owners[key.label]) = (cluster[key], owner)
            // Services of other tenants aren't in the manifest.
            if key.kind == Port.kind {
                whole.ports[key.portPath]?.services.removeAll { !tenants.isSuperset(of: $0.ports.map(\.device.tenant)) }
            }
        }
        return whole.problems().compactMap { problem in
            guard let owner = owners[problem.object] ?? owners[String(problem.object.prefix { $0 != " " })] else {
                return problem
            }
            return deletes
                ? Problem(
                    problem.object, "belongs to \(owner) and is kept, but \(problem.reason)", remedy: problem.remedy)
                : nil
        }
    }

    /// Validates only the objects that a change can affect: changed ports and devices, their neighbors, and hosts.
    ///
    /// - Parameter isUndo: A mirror outlives its sources, so one that is restored may name a missing one.
    package func problems(after change: TopologyDifference, isUndo: Bool = false) -> [Problem] {
        var (touched, others) = (change.ports, Set<ObjectKey>())
        for path in change.neighbors { touched.insert(path) }
        // Most changes concern ports alone.
        let isOfPorts = change.paths.isEmpty && change.routes.isEmpty
        let gone = isOfPorts ? [] : change.portGroups.union(change.addressGroups).union(change.securityGroups)
        let withHosts = !isOfPorts && !(change.hosts.isEmpty && change.zones.isEmpty)
        if !isOfPorts { findAffected(byObjectsOf: change, &touched, &others) }
        if withHosts { touched.formUnion(ports.vxlans) }
        if !vips.isEmpty { others.formUnion(vips(affectedBy: change).map(\.key)) }
        for changed in change.portChanges {
            guard let port = changed.after else { continue }
            // Check every port of the segment: a conflict is reported at either of the two ports.
            if port.segment != nil { touched.formUnion(members(ofSegmentAt: port.path).map(\.path)) }
            if port.vxlan != nil, case .exterior(let host, _) = port.attachment {
                touched.formUnion(ports.bound(to: host).values.joined().filter { ports[$0]?.vxlan != nil })
            }
        }
        // Mirrors depend on the ports that they send to, and on the groups in their conditions.
        if !mirrors.isEmpty {
            for mirror in mirrors.values
            where mirror.target.port.map(change.ports.contains) == true
                || gone.contains(where: { $0.tenant == mirror.path.tenant })
            {
                others.insert(mirror.key)
            }
        }
        if !ports.served.isEmpty {
            // So do ports with services.
            for path in ports.served.keys {
                let isNamed = ports[path]?.services.contains { $0.ports.contains(where: change.ports.contains) }
                if isNamed == true || gone.contains(where: { $0.tenant == path.device.tenant }) { touched.insert(path) }
            }
        }
        for path in touched {
            // Routes may name the port.
            if routers.keys.contains(path.device) { others.insert(ObjectKey(Router.kind, path.device)) }
            guard let port = ports[path] else { continue }
            // A bridge's station is the router port behind the link.
            if case .peer(let other) = port.attachment { touched.insert(other) }
            if case .exterior(let host, let interface) = port.attachment {
                touched.formUnion(ports.bound(to: host, interface: interface))
            }
        }
        return problems(ports: touched, others: others, newMirrors: isUndo ? [] : change.mirrors, hosts: withHosts)
    }

    /// Adds the ports and other objects to check because of changed objects that aren't ports.
    private func findAffected(
        byObjectsOf change: TopologyDifference, _ touched: inout Set<PortPath>, _ others: inout Set<ObjectKey>
    ) {
        for device in change.bridges.union(change.routers).union(change.routes.keys) {
            // The device was added, removed or changed kind: check its ports.
            touched.formUnion(ports.ports(of: device).map(\.path))
        }
        for host in change.hosts where hosts[host] == nil { touched.formUnion(ports.bound(to: host).values.joined()) }
        others.formUnion(change.routes.keys.map { ObjectKey(Router.kind, $0) })
        for (kind, paths) in change.paths {
            let keys = paths.map { ObjectKey(kind, $0) }
            others.formUnion(keys)
            // Other objects of the tenant may name one that was deleted.
            let tenants = Set(keys.filter { self[$0] == nil }.compactMap(\.tenant))
            for user in tenants.isEmpty ? [] : kind.users {
                let keys = self.keys(of: user).filter { tenants.contains($0.path.tenant) }
                if user == Port.kind { touched.formUnion(keys.map(\.portPath)) } else { others.formUnion(keys) }
            }
        }
        // A pool's members may be virtual addresses by now, or the pool is gone.
        for path in change.pools { others.formUnion(routers.values.lazy.filter { $0.balances(path) }.map(\.key)) }
        // Both kinds of groups of ports share one set of names.
        others.formUnion(change.portGroups.map { ObjectKey(SecurityGroup.kind, $0) })
    }

    private func problems(
        ports touched: Set<PortPath>, others: Set<ObjectKey>, newMirrors: Set<DevicePath>, hosts withHosts: Bool
    ) -> [Problem] {
        var found: [Problem] = []
        var linked: Set<DevicePath> = []
        var promising = withHosts ? Set(hosts.values.lazy.filter { $0.rate != nil }.map(\.name)) : []
        var shared = [DevicePath: Set<PortTable.StationName>]()
        for path in touched {
            guard let port = ports[path] else { continue }
            check(port, &found)
            checkBinding(port, &found)
            checkReferences(of: port, &found)
            if !port.security.isEmpty || !port.allowed.isEmpty { checkSecurity(of: port, &found) }
            if ports.mayShareNames(port) {
                for name in ports.stationNames(of: port) where ports.mayBeShared(name) {
                    shared[path.device, default: []].insert(name)
                }
            }
            let quality = quality(of: port)
            if !quality.isEmpty { check(quality, of: port, &found) }
            if quality.guarantee != nil, case .exterior(let host, _) = port.attachment { promising.insert(host) }
            if link(of: port) != nil { linked.insert(path.device) }
        }
        for key in others {
            guard let object = self[key]?.content else { continue }
            object.check(in: self, &found)
            checkReferences(of: object, &found)
        }
        var tenants = Set<String>()
        for key in others where key.kind == Chain.kind && tenants.insert(key.path.tenant).inserted {
            checkJumps(of: key.path.tenant, &found)
        }
        for path in newMirrors { if let mirror = mirrors[path] { checkSources(of: mirror, &found) } }
        for (bridge, names) in shared { checkStations(of: bridge, names, &found) }
        if !linked.isEmpty { checkBridgeLoops(from: linked.sorted(), &found) }
        if withHosts { checkTunnels(&found) }
        checkPromises(of: promising, &found)
        if !ports.moving.isEmpty { checkNextBindings(&found) }
        if found.isEmpty { return [] }
        // Refusals are replicated state, so every node must produce the same order.
        return found.sorted { ($0.object, $0.reason, $0.remedy) < ($1.object, $1.reason, $1.remedy) }
    }

    private func check(_ port: Port, _ found: inout [Problem]) {
        if port.mac.isGroup || port.mac == .zero {
            found.add(
                port.path, "MAC \(port.mac) is not a valid unicast address",
                remedy: "use an address whose first byte is even, such as \(Port.derivedMAC(for: port.path))")
        }
        let owner =
            port.kind == .bridge ? bridges.keys.contains(port.path.device) : routers.keys.contains(port.path.device)
        if !owner {
            found.add(port.path, "\(port.path.device) does not exist", remedy: "add the device, or remove the port")
        }
        switch port.vlan {
        case .access(let id) where id > 4094:
            found.add(port.path, "VLAN \(id) does not exist", remedy: "use 1 to 4094")
        case .trunk(let allowed, let native):
            for id in (allowed ?? []).union(native.map { [$0] } ?? []).sorted() where id > 4094 {
                found.add(port.path, "VLAN \(id) does not exist", remedy: "use 1 to 4094")
            }
        default: break
        }
        if case .peer(let other) = port.attachment {
            if let peer = ports[other] {
                if peer.attachment != .peer(port.path) {
                    found.add(
                        port.path, "is linked to \(other), which is linked elsewhere",
                        remedy: "a port has one peer: link both to each other, or use another port")
                } else if port.kind == .router, peer.kind == .router, port.path < peer.path {
                    checkCable(port, peer, &found)
                }
            } else {
                found.add(
                    port.path, "is linked to \(other), which does not exist", remedy: "add it, or unlink the port",
                    missingPort: other)
            }
        }
        if port.owner != nil, port.kind == .router || port.peer != nil {
            found.add(
                port.path, "has an owner, but is not a workload port",
                remedy: "set owner only on bridge ports that aren't linked")
        }
        if port.filters.egress != nil, port.kind == .router || port.peer != nil {
            found.add(
                port.path, "has an egress chain, but no workload",
                remedy: "use inbound or outbound on links and routers")
        }
        if port.guest != nil, port.owner == nil {
            found.add(
                port.path, "belongs to a guest on a host bridge, and needs its owner",
                remedy: "change its other keys with selvage set")
        }
        if !port.services.isEmpty { checkServices(of: port, &found) }
        if port.uplink != nil { checkUplink(of: port, &found) }
        if port.segment != nil { checkSegment(of: port, &found) }
        if port.card != nil { checkSharedCards(beside: port, &found) }
        if port.vxlan != nil { checkVXLAN(of: port, &found) }
        if !port.dhcpRelay.isEmpty { checkDHCPRelay(of: port, &found) }
        if port.addresses.count > Topology.addressesPerPort {
            found.add(
                port.path, "has \(port.addresses.count) addresses, but the limit is \(Topology.addressesPerPort)",
                remedy: "spread them over several ports")
        }
        for address in port.addresses.prefix(Topology.addressesPerPort) { checkAddress(address, port, &found) }
    }

    /// The two ends of a cable between routers are neighbors in one network.
    private func checkCable(_ port: Port, _ peer: Port, _ found: inout [Problem]) {
        for address in port.addresses {
            let others = peer.addresses.filter { $0.address.family == address.address.family }
            if others.contains(where: { $0.address == address.address }) {
                found.add(
                    port.path, "has the address of its peer \(peer.path), \(address.address)",
                    remedy: "give each end of the link a unique address")
            } else if !others.isEmpty, !others.contains(where: { address.network.contains($0.address) }) {
                found.add(
                    port.path, "\(address) and its peer's \(others[0]) are in different networks",
                    remedy: "give both ends addresses in the same network, such as 100.64.0.1/30 and 100.64.0.2/30")
            }
        }
    }

    func checkAddress(_ address: InterfaceAddress, _ port: Port, _ found: inout [Problem]) {
        let ip = address.address
        let network = address.network
        if ip.isMulticast || (ip.high | ip.low) == 0 || ip.v4?.isBroadcast == true {
            found.add(port.path, "\(ip) is not a valid host address", remedy: "use a unicast address")
        } else if ip.family == .ipv4, address.length < 31 {
            let hostMask = ~UInt32(truncatingIfNeeded: prefixMask(address.length).high >> 32)
            let host = UInt32(truncatingIfNeeded: ip.high >> 32) & hostMask
            if host == 0 || host == hostMask {
                let what = host == 0 ? "network" : "broadcast"
                found.add(
                    port.path, "\(ip) is the \(what) address of \(network)",
                    remedy: "use an address between the network and broadcast addresses")
            }
        }
    }

    /// Reports the candidate MACs and addresses that several stations of a bridge share. The first port by name is the
    /// owner.
    private func checkStations(
        of bridge: DevicePath, _ names: Set<PortTable.StationName>, _ found: inout [Problem]
    ) {
        var holders: [PortTable.StationName: [Port]] = [:]
        // One walk over the bridge, however many are shared.
        for port in ports.ports(of: bridge) {
            for name in ports.stationNames(of: port) where names.contains(name) {
                holders[name, default: []].append(port)
            }
        }
        for (name, holders) in holders where holders.count > 1 {
            let stations = holders.sorted { $0.path < $1.path }.compactMap { ports.station(of: $0)?.station.path }
            guard let first = stations.first else { continue }
            for station in stations.dropFirst() {
                let problem =
                    if let address = name.address {
                        Problem(
                            station, "\(address) is already the address of \(first)",
                            remedy: "give each workload and router port on \(bridge) a unique address")
                    } else {
                        Problem(
                            station, "MAC \(name.mac) is already used by \(first)",
                            remedy: "give each port on \(bridge) a unique MAC, or leave it out")
                    }
                found.append(problem)
            }
        }
    }

    private func checkBinding(_ port: Port, _ found: inout [Problem]) {
        guard case .exterior(let host, let interface) = port.attachment else { return }
        if hosts[host] == nil {
            found.add(
                port.path, "host \(host) does not exist",
                remedy: hosts.isEmpty
                    ? "list it under hosts" : "use one of \(hosts.keys.sorted().joined(separator: ", "))")
        }
        if !HostInterface.isValid(interface) {
            found.add(
                port.path, "\"\(interface)\" is not a valid interface name",
                remedy: "use 1 to 15 characters without spaces or slashes")
        }
        let holders = ports.bound(to: host, interface: interface)
        if holders.count > 1, let first = holders.min(), first != port.path {
            found.add(
                port.path, "interface \(interface) on host \(host) is already bound to \(first)",
                remedy: "an interface belongs to one port")
        }
    }

    /// The bridge port at the other end of a link between bridges.
    private func link(of port: Port) -> Port? {
        guard port.kind == .bridge, case .peer(let other) = port.attachment, let peer = ports[other],
            peer.kind == .bridge
        else { return nil }
        return peer
    }

    /// Bridges linked in a circle would multiply each broadcast for ever: there is no spanning tree inside the fabric.
    private func checkBridgeLoops(from devices: [DevicePath], _ found: inout [Problem]) {
        var seen: Set<DevicePath> = []
        for start in devices where !seen.contains(start) {
            seen.insert(start)
            // Each link of a bridge but the one that led to it must lead to a bridge that was not seen.
            var queue: [(device: DevicePath, via: PortPath?)] = [(start, nil)]
            while let (device, via) = queue.popLast() {
                for port in ports.linked(of: device).sorted(by: { $0.path < $1.path }) where port.path != via {
                    guard let peer = link(of: port) else { continue }
                    if seen.insert(peer.path.device).inserted {
                        queue.append((peer.path.device, peer.path))
                    } else if port.path < peer.path {
                        found.add(
                            port.path, "the link to \(peer.path) creates a bridge loop",
                            remedy: "remove one of the links: frames would loop forever")
                    }
                }
            }
        }
    }

    private func checkTunnels(_ found: inout [Problem]) {
        var taken: [String: String] = [:]
        for host in hosts.values.sorted(by: { $0.name < $1.name }) {
            for (zone, address) in host.tunnelAddresses.sorted(by: { $0.key < $1.key }) {
                if zones[zone] == nil {
                    found.add(host.name, "tunnel zone \(zone) does not exist", remedy: "list it under zones")
                }
                // A host may use one address in several zones. Two hosts with one address would be indistinguishable.
                if let other = taken.updateValue(host.name, forKey: "\(address)"), other != host.name {
                    found.add(
                        host.name, "\(address) is already the address of host \(other)",
                        remedy: "each host needs a tunnel address of its own")
                }
            }
        }
    }
}
