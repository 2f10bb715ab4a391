// SPDX-License-Identifier: Apache-2.0
import HashTreeCollections
import Topology
import Wire

/// Tables of a topology that differs little from the previous one.
extension FabricTables {
    /// Patches the previous tables; `nil`: too much differs, or too many places are unused. Patched tables must decide every
    /// packet as newly compiled ones do.
    init?(patching previous: Fabric, to topology: Topology, _ difference: TopologyDifference) {
        let old = previous.tables
        let mirrored = difference.mirroredPorts(previous.topology, topology)
        let touched = difference.ports.union(difference.neighbors).union(mirrored)
            .union(difference.servicePorts(previous.topology, topology).filter { topology.ports[$0] != nil })
        guard difference.hosts.isEmpty, difference.zones.isEmpty, touched.count * 4 <= max(64, old.ports.count),
            old.waste <= max(4096, old.sizeOfRuns / 2),
            old.policy.waste <= 1024
        else { return nil }
        self = old
        policy.update(topology, chains: difference.chains, groups: difference.addressGroups)
        policy.updatePools(topology, difference.pools, on: localHost)
        policy.updateVIPs(difference.affectedVIPs(in: topology), from: previous.topology, to: topology)
        policy.updateSecurity(topology, difference.securityGroups)
        policy.updateMembers(difference.ports, topology)
        domains.update(
            topology, chains: difference.chains, groups: difference.securityGroups,
            networks: difference.tenantsWithOtherNetworks)
        let linkedBridges = LinkedBridges(previous.topology, topology)

        // Declared stations are removed and added again: those at changed ports, and those of all bridges that links join to
        // theirs.
        var (joined, seen) = (Set<DevicePath>(), Set<DevicePath>())
        for path in touched where !seen.contains(path.device) {
            for port in [previous.topology.ports[path], topology.ports[path]] {
                guard let port, port.kind == .bridge, !joined.contains(port.path.device) else { continue }
                seen.insert(path.device)
                let near = linkedBridges.bridges(near: port)
                if near.count > 1 { joined.formUnion(near) }
            }
        }
        // Addresses that a router answers for are declared at the bridge ports that lead to it.
        var moving = touched
        for path in difference.routers {
            let (was, router) = (previous.topology.routers[path], topology.routers[path])
            guard was?.translation.answered ?? [] != router?.translation.answered ?? [] else { continue }
            for port in previous.topology.ports(of: path) + topology.ports(of: path) {
                guard case .peer(let other) = port.attachment else { continue }
                moving.insert(other)
                let near = linkedBridges.bridges(near: port)
                if near.count > 1 { joined.formUnion(near) }
            }
        }
        for path in joined {
            for index in old.indexOfBridge[path].map({ old.portsOfBridge[Int($0)] }) ?? [] {
                removeStation(index, of: old)
            }
        }
        for path in moving where !joined.contains(path.device) {
            if let index = old.index(of: path) { removeStation(index, of: old) }
        }

        for path in difference.bridges where topology.bridges[path] != nil && old.indexOfBridge[path] == nil {
            placeBridge(path)
        }
        for path in difference.routers where topology.routers[path] != nil && old.indexOfRouter[path] == nil {
            placeRouter(path)
        }
        var bridgesToFill = difference.bridges
        var routersToFill = difference.routers.union(difference.routes.keys)
        routersToFill.formUnion(difference.podRouters(in: topology))
        for path in touched {
            let was = previous.topology.ports[path]
            let port = topology.ports[path]
            for kind in [was?.kind, port?.kind].compactMap(\.self) {
                if kind == .router { routersToFill.insert(path.device) } else { bridgesToFill.insert(path.device) }
            }
            if let was, was.kind != port?.kind { removePort(path) }
            if let port, was?.kind != port.kind { enlist(placePort(path), port) }
        }
        for path in difference.portGroups { updateStandIns(path, topology) }
        if !topology.mirrors.isEmpty || !mirrors.isEmpty {
            // Conditions refer to address groups by index, which changes when groups are added or removed.
            mirrors = MirrorTable(topology, self, after: difference.addressGroups.isEmpty ? mirrors : nil)
        }
        if difference.changesServices(previous.topology, topology) {
            serviceChains = HopTable(topology, self, after: difference.addressGroups.isEmpty ? serviceChains : nil)
        }
        for path in touched {
            if let port = topology.ports[path], let index = index(of: path) { fillPort(index, port, topology) }
        }
        for path in bridgesToFill {
            guard let index = indexOfBridge[path] else { continue }
            if let bridge = topology.bridges[path] { fillBridge(index, bridge) } else { removeBridge(path, index) }
        }
        for path in difference.routersOfPools(previous.topology, topology).subtracting(routersToFill) {
            guard let index = indexOfRouter[path], let router = topology.routers[path],
                policy.updateServers(
                    of: path, pools: difference.changedPools(of: path, in: topology), before: old.policy)
            else {
                routersToFill.insert(path)
                continue
            }
            if difference.poolsMayChangeHairpins(of: path, previous.topology, topology) {
                fillHairpins(index, router, topology)
            }
        }
        for path in routersToFill {
            guard let index = indexOfRouter[path] else { continue }
            if let router = topology.routers[path] {
                fillRouter(index, router, topology)
            } else {
                removeRouter(path, index)
            }
        }
        for path in joined.sorted() {
            for index in indexOfBridge[path].map({ portsOfBridge[Int($0)] }) ?? [] { addStation(index) }
        }
        for path in moving.sorted() where !joined.contains(path.device) {
            if let index = index(of: path) { addStation(index) }
        }
    }

    private var sizeOfRuns: Int {
        addresses.count + portGroups.count + allowed.count + floodPorts.count + floodHosts.count + trunkSets.count
            + routing.size
    }

    /// Inserts a port into its device's list, in order of name.
    private mutating func enlist(_ index: Int32, _ port: Port) {
        let name = port.path.name
        func place(in list: [Int32]) -> Int {
            list.indices.partitionPoint { portPaths[Int(list[$0])].name < name }
        }
        if port.kind == .router {
            guard let device = indexOfRouter[port.path.device] else { return }
            portsOfRouter[Int(device)].insert(index, at: place(in: portsOfRouter[Int(device)]))
        } else {
            guard let device = indexOfBridge[port.path.device] else { return }
            portsOfBridge[Int(device)].insert(index, at: place(in: portsOfBridge[Int(device)]))
        }
    }

    private mutating func removePort(_ path: PortPath) {
        guard let index = index(of: path) else { return }
        let record = ports[Int(index)]
        if record.device >= 0 {
            if record.isRouter {
                portsOfRouter[Int(record.device)].removeAll { $0 == index }
            } else {
                portsOfBridge[Int(record.device)].removeAll { $0 == index }
            }
        }
        waste += Int(record.addressCount + record.groupCount + record.allowedCount) + (record.trunkSet >= 0 ? 64 : 0)
        indexOfTag.remove(record.tag.bits, index)
        names.remove(path, index)
        if !standIns.isEmpty { noteStandIn(index, []) }
        if record.tunnelKey != 0 { portOfKey.remove(UInt64(record.tunnelKey), index) }
        daemonPeers[index] = nil
        dhcpServers[index] = nil
        dnsProxies[index] = nil
        segments.remove(index)
        tunnelEnds.set(nil, of: index)
        granted[index] = nil
        ports[Int(index)] = .none
        freePorts.append(index)
    }

    private mutating func removeBridge(_ path: DevicePath, _ index: Int32) {
        let record = bridges[Int(index)]
        waste += Int(record.floodPortCount + record.floodHostCount)
        if record.floodKey != 0 { bridgeOfKey.remove(UInt64(record.floodKey), index) }
        bridges[Int(index)].isEnabled = false
        bridges[Int(index)].floodPortCount = 0
        bridges[Int(index)].floodHostCount = 0
        linksOfBridge[index] = nil
        removeResponders(index)
        sharedBridges[index] = nil
        allowedOnBridge[index] = nil
        portsOfBridge[Int(index)] = []
        indexOfBridge[path] = nil
        names.remove(path, index)
        freeBridges.append(index)
    }

    private mutating func removeRouter(_ path: DevicePath, _ index: Int32) {
        waste += Int(routers[Int(index)].size)
        routers[Int(index)].isEnabled = false
        policy.removeTranslation(of: path)
        answeredByRouter[index] = nil
        exits[index] = nil
        groupRouteExceptions[.router(path)] = nil
        hairpins.update(index, [], ports)
        routers[Int(index)].translation = -1
        (routers[Int(index)].root4, routers[Int(index)].root6, routers[Int(index)].size) = (-1, -1, 0)
        portsOfRouter[Int(index)] = []
        indexOfRouter[path] = nil
        freeRouters.append(index)
    }
}
