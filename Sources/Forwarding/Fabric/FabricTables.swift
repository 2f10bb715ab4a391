// SPDX-License-Identifier: Apache-2.0
import HashTreeCollections
import Topology
import Wire

/// The tables of a ``Fabric``, compiled outside the packet threads. Several lists consist of runs: each port or bridge has
/// consecutive elements, and its record holds their start and count.
package struct FabricTables: Sendable {
    var ports = PortRecords()
    var portPaths = PagedArray<PortPath>()
    var addresses: [InterfaceAddress] = []
    var bridges: [BridgeRecord] = []
    var bridgePaths: [DevicePath] = []
    /// Ports that a flood is decided for one by one: ports on this host, links, and remote ports that are
    /// ``PortRecord/needsOwnCopy``. A run for each bridge.
    var floodPorts: [Int32] = []
    /// Other hosts that get a flood under the bridge's key, with the VLANs of their ports, ordered by host. A run for each
    /// bridge.
    var floodHosts: [FloodHost] = []
    var routers: [RouterRecord] = []
    var routerPaths: [DevicePath] = []
    var hosts: [HostRecord] = []
    var hostNames: [String] = []
    /// See `Topology.overlayMTU(at:)`.
    private var overlayMTU = 1500
    private var outsideMTU = 1500
    /// Bitmaps of the VLANs that trunks allow, 64 words for each trunk.
    var trunkSets: [UInt64] = []
    var routing = RoutingTable()
    /// Tags of port groups and security groups, a run for each port.
    package var portGroups: [UInt64] = []
    /// Stateful port groups by tag: the host of each bound port.
    var standIns: [UInt64: [Int32: Int32]] = [:]
    /// Addresses that machines may send from besides their own, a run for each port.
    package var allowed: [AllowedAddress] = []
    /// The single addresses in ``allowed`` of ports in security groups, on each bridge that has some.
    var allowedOnBridge: [Int32: Set<IPAddress>] = [:]
    package var policy = PolicyTables()
    var domains = DomainTables()
    /// The `dnsProxy` of each port that has one.
    package var dnsProxies: [Int32: [IPAddress]] = [:]
    /// For each router with `fromGroup` routes, the destinations that these routes don't apply to.
    var groupRouteExceptions: [Tag: AddressGroupProgram] = [:]
    /// Locations of declared MACs.
    var stations = ProbingTable<StationSlot>()
    /// Locations of declared addresses.
    var neighbors = ProbingTable<StationSlot>()
    /// Locations of addresses that routers answer for besides their own.
    var answered = ProbingTable<StationSlot>()
    var indexOfTag = ProbingTable<IndexSlot>()
    package var portOfKey = ProbingTable<IndexSlot>()
    package var bridgeOfKey = ProbingTable<IndexSlot>()

    // Indices by name, needed only to compile and patch.
    package var indexOfBridge = TreeDictionary<DevicePath, Int32>()
    var indexOfRouter = TreeDictionary<DevicePath, Int32>()
    var indexOfHost: [String: Int32] = [:]
    /// Ports of each device, in order of name.
    package internal(set) var portsOfBridge: [[Int32]] = []
    var portsOfRouter: [[Int32]] = []
    /// Addresses that routers answer for besides their own, by router.
    var answeredByRouter: [Int32: Set<IPAddress>] = [:]
    /// Gateways of static routes that lie outside the networks of the route's port, by port.
    package var farGateways: [Int32: Set<IPAddress>] = [:]
    /// Ports of each bridge that link it to other bridges. Kept apart because a bridge may have many ports, but has few links.
    package var linksOfBridge: [Int32: [Int32]] = [:]
    /// Services that bridges provide themselves, such as DHCP, router advertisements and DNS.
    package var responders: [Int32: BridgeResponders] = [:]
    /// The bridge of each MAC that these services may send from.
    package var bridgeOfMAC = ProbingTable<IndexSlot>()
    package var mirrors = MirrorTable()
    /// Services that ports' traffic is redirected through.
    package var serviceChains = HopTable()
    /// Bridges where replies between neighbors have to pass a router that translates them.
    package var hairpins = HairpinTable()
    package var segments = SegmentTable()
    var tunnelEnds = TunnelEnds()
    package var sharedBridges: [Int32: SharedBridge] = [:]
    /// Networks on another tenant's device that operators gave to routers' ports.
    package var granted: [Int32: [Prefix]] = [:]
    /// By router.
    package var exits: [Int32: [ExitRecord]] = [:]
    /// BGP peers of uplinks' daemons. An uplink whose configuration has a snippet isn't listed, because its peers aren't known.
    package var daemonPeers: [Int32: Set<IPAddress>] = [:]
    /// Servers that routers' ports relay DHCP and DHCPv6 to.
    package var dhcpServers: [Int32: [IPAddress]] = [:]
    /// Bridges and ports by name, for DNS queries of machines.
    package var names = NameTable()
    var freePorts: [Int32] = []
    var freeBridges: [Int32] = []
    var freeRouters: [Int32] = []
    /// Unused places in the lists that consist of runs. Too many of them end the lineage: the next fabric is compiled from
    /// scratch.
    var waste = 0
    let localHost: String

    /// Compiles a whole topology.
    init(_ topology: Topology, localHost: String) {
        self.localHost = localHost
        addHosts(topology)
        policy.update(topology, chains: Set(topology.chains.keys), groups: Set(topology.addressGroups.keys))
        policy.updatePools(topology, Set(topology.pools.keys), on: localHost)
        policy.updateVIPs(Set(topology.vips.keys), from: Topology(), to: topology)
        policy.updateSecurity(topology, Set(topology.securityGroups.keys))
        domains.update(topology, chains: Set(topology.chains.keys), groups: Set(topology.securityGroups.keys))
        for path in topology.bridges.keys.sorted() { placeBridge(path) }
        for path in topology.routers.keys.sorted() { placeRouter(path) }
        let all = topology.ports.sortedWithDaemons
        indexOfTag.reserve(all.count)
        portOfKey.reserve(all.count)
        for port in all {
            let path = port.path
            let index = placePort(path)
            if port.kind == .router {
                if let device = indexOfRouter[path.device] { portsOfRouter[Int(device)].append(index) }
            } else if let device = indexOfBridge[path.device] {
                portsOfBridge[Int(device)].append(index)
            }
        }
        for group in topology.portGroups.values where group.isStateful {
            standIns[Tag.portGroup(group.path).bits] = [:]
        }
        if !topology.mirrors.isEmpty { mirrors = MirrorTable(topology, self, after: nil) }
        if !topology.ports.served.isEmpty { serviceChains = HopTable(topology, self, after: nil) }
        for index in ports.indices { fillPort(Int32(index), all[index], topology) }
        for index in bridges.indices {
            if let bridge = topology.bridges[bridgePaths[index]] { fillBridge(Int32(index), bridge) }
        }
        stations.reserve(all.count)
        neighbors.reserve(all.count)
        for index in routers.indices {
            if let router = topology.routers[routerPaths[index]] { fillRouter(Int32(index), router, topology) }
        }
        for index in ports.indices { addStation(Int32(index)) }
    }

    private mutating func addHosts(_ topology: Topology) {
        hostNames = topology.hosts.keys.sorted()
        tunnelEnds = TunnelEnds(topology)
        outsideMTU = topology.outsideMTU
        overlayMTU = topology.overlayMTU(at: localHost) ?? 1500
        for (index, name) in hostNames.enumerated() {
            indexOfHost[name] = Int32(index)
            let hasTunnels = name != localHost && topology.hosts[name]?.isRemoved != true
            let tunnels = hasTunnels ? topology.tunnels(from: localHost, to: name) : []
            // A packet may take any of the tunnels, so the smallest MTU counts.
            let mtu = tunnels.map { $0.zone.overlayMTU(underlay: $0.remote.family) }.min()
            hosts.append(
                HostRecord(
                    isReachable: mtu != nil, mtu: Int32(mtu ?? 0), tag: .host(name), isDrained: topology.isDrained(name)
                ))
        }
    }

    // MARK: - Places

    @discardableResult
    mutating func placeBridge(_ path: DevicePath) -> Int32 {
        let index = freeBridges.popLast() ?? Int32(bridges.count)
        let tag = Tag.bridge(path)
        let record = BridgeRecord(
            isEnabled: false, isVLANAware: false, floodKey: 0, floodPortStart: 0, floodPortCount: 0, floodHostStart: 0,
            floodHostCount: 0, inbound: -1, outbound: -1, tag: tag, floodTag: .flood(bridge: tag),
            stationsTag: .stations(bridge: tag))
        if Int(index) == bridges.count {
            bridges.append(record)
            bridgePaths.append(path)
            portsOfBridge.append([])
        } else {
            bridges[Int(index)] = record
            bridgePaths[Int(index)] = path
        }
        indexOfBridge[path] = index
        names.add(path, index)
        return index
    }

    @discardableResult
    mutating func placeRouter(_ path: DevicePath) -> Int32 {
        let index = freeRouters.popLast() ?? Int32(routers.count)
        let tag = Tag.router(path)
        let record = RouterRecord(
            isEnabled: false, root4: -1, root6: -1, size: 0, inbound: -1, outbound: -1, translation: -1,
            tag: tag, routesTag: .routes(router: tag))
        if Int(index) == routers.count {
            routers.append(record)
            routerPaths.append(path)
            portsOfRouter.append([])
        } else {
            routers[Int(index)] = record
            routerPaths[Int(index)] = path
        }
        indexOfRouter[path] = index
        return index
    }

    /// Reserves a place for a port, to be filled by ``fillPort(_:_:_:)``.
    mutating func placePort(_ path: PortPath) -> Int32 {
        var record = PortRecord.none
        record.tag = .port(path)
        let index = freePorts.popLast() ?? Int32(ports.count)
        if Int(index) == ports.count {
            ports.append(record)
            portPaths.append(path)
        } else {
            ports[Int(index)] = record
            portPaths[Int(index)] = path
        }
        indexOfTag.insert(record.tag.bits, index)
        names.add(path, index)
        return index
    }

    package func index(of path: PortPath) -> Int32? {
        indexOfTag.first(Tag.port(path).bits) { portPaths[Int($0)] == path }
    }

    // MARK: - Ports

    /// Writes a port's record. Ports that it refers to must have their places already.
    mutating func fillPort(_ index: Int32, _ port: Port, _ topology: Topology) {
        let old = ports[Int(index)]
        var record = PortRecord.none
        record.tag = old.tag
        record.tenant = .tenant(port.path.device.tenant)
        record.isRouter = port.kind == .router
        record.isMonitor = port.isMonitor
        record.isOutside = record.isRouter && port.path.isOutside
        record.hasMetadata = !port.metadata.isEmpty
        names.setAliases(of: index, port)
        if port.uplink != nil || port.path.isDaemon {
            record.isDaemon = port.path.isDaemon
            record.companion = self.index(of: record.isDaemon ? port.path.uplink : port.path.daemon) ?? -1
        }
        if port.uplink != nil || daemonPeers[index] != nil {
            daemonPeers[index] = port.uplink.flatMap { $0.snippet == nil ? Set($0.peers.map(\.address)) : nil }
        }
        record.isEnabled = port.isEnabled
        record.isMirroredOut = mirrors.outward[index] != nil
        record.hasServiceChain = !port.services.isEmpty
        record.isServicePort = serviceChains.servicePorts[index] != nil
        record.isInSegment = port.segment != nil
        record.side = PortSide(port)
        tunnelEnds.set(port.vxlan, of: index)
        record.hasGrants = !port.granted.isEmpty
        if record.hasGrants || old.hasGrants { granted[index] = record.hasGrants ? port.granted : nil }
        record.mtu = Int32(record.isOutside ? outsideMTU : topology.vxlanMTU(of: port) ?? 0)
        if segments.segments[index] != port.segment { segments.segments[index] = port.segment }
        record.relaysDHCP = !port.dhcpRelay.isEmpty
        if record.relaysDHCP || old.relaysDHCP { dhcpServers[index] = record.relaysDHCP ? port.dhcpRelay : nil }
        record.hasDNSProxy = !port.dnsProxy.isEmpty
        if record.hasDNSProxy || old.hasDNSProxy { dnsProxies[index] = record.hasDNSProxy ? port.dnsProxy : nil }
        record.mac = port.mac
        if port.learnsMAC {
            record.macSource = port.learnedAt != nil ? .learned : port.awaitsMAC ? .awaited : .configured
        }
        record.dscp = topology.quality(of: port).dscp ?? 0xff
        record.tunnelKey = port.tunnelKey
        record.device = (record.isRouter ? indexOfRouter[port.path.device] : indexOfBridge[port.path.device]) ?? -1
        record.addressCount = Int32(port.addresses.count)
        if old.addressStart >= 0, record.addressCount <= old.addressCount {
            record.addressStart = old.addressStart
            waste += Int(old.addressCount - record.addressCount)
            for (offset, address) in port.addresses.enumerated()
            where addresses[Int(old.addressStart) + offset] != address {
                addresses[Int(old.addressStart) + offset] = address
            }
        } else {
            waste += Int(old.addressCount)
            record.addressStart = Int32(addresses.count)
            // Even an empty append would copy the shared list.
            if !port.addresses.isEmpty { addresses += port.addresses }
        }
        let tenant = port.path.device.tenant
        record.inbound = policy.chain(port.filters.inbound, of: tenant)
        record.outbound = policy.chain(port.filters.outbound, of: tenant)
        record.egress = policy.chain(port.filters.egress, of: tenant)
        record.isHostAttachment = port.owner == Port.attachmentOwner
        if port.security.isEmpty {
            (record.sentChain, record.receivedChain) = (-1, -1)
        } else {
            (record.receivedChain, record.sentChain) = policy.security(of: port.security, tenant: tenant)
        }
        (record.allowedStart, record.allowedCount) = (old.allowedStart, old.allowedCount)
        let sources = port.allowed.isEmpty ? [] : port.allowed.sorted()
        waste += Self.put(sources, &allowed, &record.allowedStart, &record.allowedCount)
        // Security groups are groups of ports, too.
        let names = port.groups.isEmpty && port.security.isEmpty ? [] : port.groups.union(port.security).sorted()
        let groups = names.map { Tag.portGroup(DevicePath(tenant: tenant, name: $0)).bits }
        (record.groupStart, record.groupCount) = (old.groupStart, old.groupCount)
        waste += Self.put(groups, &portGroups, &record.groupStart, &record.groupCount)
        switch port.attachment {
        case .none: break
        case .peer(let other):
            if let peer = self.index(of: other) {
                record.attachment = .peer
                record.peer = peer
            }
        case .exterior(let host, _):
            record.attachment = host == localHost ? .local : .remote
            record.host = indexOfHost[host] ?? -1
        }
        switch port.vlan {
        case .access(let id): record.vlan = id
        case .trunk(let allowed, let native):
            record.vlanKind = .trunk
            record.vlan = native ?? PortRecord.noVLAN
            if let allowed {
                record.trunkSet = old.trunkSet >= 0 ? old.trunkSet : Int32(trunkSets.count)
                if old.trunkSet < 0 { trunkSets += repeatElement(0, count: 64) }
                for word in 0..<64 { trunkSets[Int(record.trunkSet) + word] = 0 }
                for id in allowed where id < 4096 {
                    trunkSets[Int(record.trunkSet) + Int(id) / 64] |= 1 << UInt64(id % 64)
                }
            }
        }
        if old.trunkSet >= 0, record.trunkSet < 0 { waste += 64 }
        ports[Int(index)] = record
        if !standIns.isEmpty { noteStandIn(index, groups) }
        if old.tunnelKey != record.tunnelKey {
            if old.tunnelKey != 0 { portOfKey.remove(UInt64(old.tunnelKey), index) }
            // A router's ports to all hosts have one key, which means this host's.
            let isOthers = record.isOutside && record.attachment == .remote
            if record.tunnelKey != 0, !isOthers { portOfKey.insert(UInt64(record.tunnelKey), index) }
        }
    }

    // MARK: - Bridges

    /// Writes a bridge's record and floods. The records of its ports must be current.
    mutating func fillBridge(_ index: Int32, _ bridge: Bridge) {
        var record = bridges[Int(index)]
        record.isEnabled = bridge.isEnabled
        record.isVLANAware = false
        record.hasGuardedPorts = false
        record.floodSide = .machine
        record.snoopsMulticast = bridge.multicast != nil
        record.inbound = policy.chain(bridge.filters.inbound, of: bridge.path.tenant)
        record.outbound = policy.chain(bridge.filters.outbound, of: bridge.path.tenant)
        if record.floodKey != bridge.floodKey {
            if record.floodKey != 0 { bridgeOfKey.remove(UInt64(record.floodKey), index) }
            if bridge.floodKey != 0 { bridgeOfKey.insert(UInt64(bridge.floodKey), index) }
            record.floodKey = bridge.floodKey
        }
        var near: [Int32] = []
        var remote: [FloodHost] = []
        var links: [Int32] = []
        var routerPorts: [Int32] = []
        var allowedHere: Set<IPAddress> = []
        var hasMetadata = !bridge.metadata.isEmpty || bridge.relaysMetadata
        for number in portsOfBridge[Int(index)] {
            let port = ports[Int(number)]
            if port.vlanKind == .trunk || port.vlan != 0 { record.isVLANAware = true }
            if port.attachment == .peer, !ports[Int(port.peer)].isRouter { links.append(number) }
            if port.attachment == .peer, ports[Int(port.peer)].isRouter { routerPorts.append(port.peer) }
            if port.receivedChain >= 0 { record.hasGuardedPorts = true }
            if port.hasMetadata { hasMetadata = true }
            for entry in allowed[Int(port.allowedStart)..<Int(port.allowedStart + port.allowedCount)]
            where port.receivedChain >= 0 && entry.prefix == Prefix(entry.prefix.address) {
                allowedHere.insert(entry.prefix.address)
            }
            guard port.isEnabled else { continue }
            switch port.attachment {
            case .local, .peer: near.append(number)
            // Outbound filters and the like are decided here, at ingress. The packet is then sent to this port alone.
            case .remote where port.needsOwnCopy || record.outbound >= 0: near.append(number)
            case .remote where port.host >= 0:
                record.floodSide = max(record.floodSide, port.side)
                if port.vlanKind == .access {
                    remote.append(FloodHost(host: port.host, vlan: port.vlan))
                } else {
                    remote += vlans(of: port).map { FloodHost(host: port.host, vlan: $0) }
                }
            case .remote, .none: break
            }
        }
        if !allowedHere.isEmpty || allowedOnBridge[index] != nil {
            allowedOnBridge[index] = allowedHere.isEmpty ? nil : allowedHere
        }
        segments.update(portsOfBridge[Int(index)])
        fillSharing(index, bridge, routerPorts: routerPorts)
        if linksOfBridge[index] != links { linksOfBridge[index] = links.isEmpty ? nil : links }
        remote.sort { ($0.host, $0.vlan) < ($1.host, $1.vlan) }
        var far: [FloodHost] = []
        for entry in remote where far.last != entry { far.append(entry) }
        waste += Self.put(near, &floodPorts, &record.floodPortStart, &record.floodPortCount)
        waste += Self.put(far, &floodHosts, &record.floodHostStart, &record.floodHostCount)
        bridges[Int(index)] = record
        if hasMetadata || BridgeResponders.isWanted(by: bridge) {
            fillResponders(index, bridge, hasMetadata: hasMetadata)
        } else if responders[index] != nil {
            removeResponders(index)
        }
    }

    private mutating func fillResponders(_ index: Int32, _ bridge: Bridge, hasMetadata: Bool) {
        var routers: [DHCPProgram.RouterPort] = []
        var mtus: [Int32] = hosts.filter(\.isReachable).map(\.mtu)
        // A lease outlives the time in which this host is alone.
        if mtus.isEmpty { mtus = [Int32(overlayMTU)] }
        for place in portsOfBridge[Int(index)] {
            let port = ports[Int(place)]
            if port.mtu > 0 { mtus.append(port.mtu) }
            guard port.attachment == .peer, port.vlan == 0, ports[Int(port.peer)].isRouter else { continue }
            let far = ports[Int(port.peer)]
            let own = addresses[Int(far.addressStart)..<Int(far.addressStart + far.addressCount)]
            let relays = dhcpServers[port.peer]?.contains { $0.family == .ipv6 } ?? false
            routers.append(.init(addresses: Array(own), mac: far.mac, index: port.peer, relaysDHCPv6: relays))
        }
        let mtu = Int(mtus.min() ?? 1500)
        let services = BridgeResponders(
            bridge, routers, hasMetadata: hasMetadata, mtu: mtu, hosts: Array(hostNames), local: localHost)
        guard responders.updateValue(services, forKey: index) == nil else { return }
        for mac in services.ownMACs { bridgeOfMAC.insert(mac.bits, index) }
    }

    mutating func removeResponders(_ index: Int32) {
        for mac in responders.removeValue(forKey: index)?.ownMACs ?? [] { bridgeOfMAC.remove(mac.bits, index) }
    }

    /// Writes a run over the previous one, or at the end if it is longer. Returns the number of places that become unused.
    private static func put<Element: Equatable>(
        _ run: [Element], _ list: inout [Element], _ start: inout Int32, _ count: inout Int32
    ) -> Int {
        let before = Int(count)
        count = Int32(run.count)
        if run.count <= before {
            for (offset, element) in run.enumerated() where list[Int(start) + offset] != element {
                list[Int(start) + offset] = element
            }
            return before - run.count
        }
        start = Int32(list.count)
        list += run
        return before
    }

    /// VLANs that a port carries. For a trunk that allows all, ``FloodHost/anyVLAN`` stands for the tagged ones.
    private func vlans(of port: PortRecord) -> [UInt16] {
        guard port.vlanKind == .trunk else { return [port.vlan] }
        guard port.trunkSet >= 0 else { return port.vlan == 0 ? [0, FloodHost.anyVLAN] : [FloodHost.anyVLAN] }
        var list = port.vlan == PortRecord.noVLAN ? [] : [port.vlan]
        for id in 0..<4096
        where trunkSets[Int(port.trunkSet) + id / 64] >> UInt64(id % 64) & 1 == 1 && UInt16(id) != port.vlan {
            list.append(UInt16(id))
        }
        return list
    }
}
