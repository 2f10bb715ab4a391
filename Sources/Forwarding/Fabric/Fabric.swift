// SPDX-License-Identifier: Apache-2.0
import Synchronization
import Topology
import Wire

/// A topology compiled for one host: flat arrays of plain records, indices instead of names, hash tables and tries for lookups.
/// Immutable and shared by all packet threads. ``Simulator`` reads it without reference counting and without locks.
///
/// A small change patches a copy of the previous fabric's tables, so that its cost depends on what it touches. Ports keep their
/// indices then: such fabrics form a lineage.
package final class Fabric: Sendable {
    /// The topology that this was compiled from.
    package let topology: Topology
    /// The host that this was compiled for.
    package let localHost: String
    /// Identifies the lineage. Fabrics of one lineage give a port the same index.
    package let lineage: UInt64
    package let tables: FabricTables
    /// Routes learned by the routing daemons of uplinks.
    package let learned: LearnedRoutes

    /// Compiles a topology that has no ``Topology/problems()``.
    ///
    /// - Parameter learned: routes learned by the routing daemons of uplinks.
    package init(_ topology: Topology, localHost: String, learned: LearnedRoutes = LearnedRoutes()) {
        self.topology = topology
        self.learned = learned
        self.localHost = localHost
        lineage = Fabric.nextLineage.wrappingAdd(1, ordering: .relaxed).newValue
        tables = FabricTables(topology, localHost: localHost)
    }

    /// Compiles a topology by patching the fabric of an earlier one, or from scratch if too much differs.
    ///
    /// - Parameter difference: everything that differs between `previous.topology` and `topology`. It may name more than that.
    package init(_ topology: Topology, after previous: Fabric, _ difference: TopologyDifference) {
        self.topology = topology
        localHost = previous.localHost
        learned = previous.learned
        if let patched = FabricTables(patching: previous, to: topology, difference) {
            lineage = previous.lineage
            tables = patched
        } else {
            lineage = Fabric.nextLineage.wrappingAdd(1, ordering: .relaxed).newValue
            tables = FabricTables(topology, localHost: localHost)
        }
    }

    /// The same topology with other learned routes.
    package init(_ fabric: Fabric, learned: LearnedRoutes) {
        topology = fabric.topology
        localHost = fabric.localHost
        lineage = fabric.lineage
        tables = fabric.tables
        self.learned = learned
    }

    private static let nextLineage = Atomic<UInt64>(0)

    package func port(_ path: PortPath) -> PortIndex? { tables.index(of: path).map(PortIndex.init) }
    /// The port with a tag, in this snapshot.
    package func port(_ tag: Tag) -> PortIndex? { tables.indexOfTag.first(tag.bits).map(PortIndex.init) }
    package func path(_ port: PortIndex) -> PortPath { portPaths[Int(port.value)] }
    package func tag(_ port: PortIndex) -> Tag { ports[Int(port.value)].tag }
    package func tag(_ host: HostIndex) -> Tag { hosts[Int(host.value)].tag }
    /// Other hosts that this one has a tunnel to.
    package var reachableHosts: [HostIndex] {
        hosts.indices.filter { hosts[$0].isReachable }.map { HostIndex(Int32($0)) }
    }
    /// The exterior ports that are bound to this host, in order of name.
    package var localPorts: [PortIndex] {
        topology.ports.bound(to: localHost).values.flatMap(\.self).sorted().compactMap(port)
    }
    /// Number of compiled rule lists: chains, translations and security groups.
    package var compiledChains: Int { tables.policy.programs.count { $0 != nil } }
    package func name(_ host: HostIndex) -> String { hostNames[Int(host.value)] }
}

/// Short names for the tables that the simulation reads.
extension Fabric {
    package var portRecords: PagedRecordTable<PortRecord> { tables.ports.table }
    package var bridgeRecords: RecordTable<BridgeRecord> { RecordTable(tables.bridges) }
    package var routerRecords: RecordTable<RouterRecord> { RecordTable(tables.routers) }
    @inline(__always) package var ports: PortRecords { tables.ports }
    @inline(__always) package var portPaths: PagedArray<PortPath> { tables.portPaths }
    @inline(__always) package var addresses: [InterfaceAddress] { tables.addresses }
    @inline(__always) package var bridges: [BridgeRecord] { tables.bridges }
    @inline(__always) package var bridgePaths: [DevicePath] { tables.bridgePaths }
    @inline(__always) package var floodPorts: [Int32] { tables.floodPorts }
    @inline(__always) package var floodHosts: [FloodHost] { tables.floodHosts }
    @inline(__always) package var routers: [RouterRecord] { tables.routers }
    @inline(__always) package var routerPaths: [DevicePath] { tables.routerPaths }
    @inline(__always) package var hosts: [HostRecord] { tables.hosts }
    @inline(__always) package var hostNames: [String] { tables.hostNames }
    @inline(__always) package var trunkSets: [UInt64] { tables.trunkSets }
    @inline(__always) package var routing: RoutingTable { tables.routing }

    @inline(__always)
    package func addresses(of port: PortRecord) -> ArraySlice<InterfaceAddress> {
        addresses[Int(port.addressStart)..<Int(port.addressStart + port.addressCount)]
    }

    /// The address from which a port sends to another one: its own in the same network, or else its first of that family.
    package func address(of port: PortRecord, toward other: IPAddress) -> IPAddress? {
        let own = addresses(of: port)
        return (own.first { $0.network.contains(other) } ?? own.first { $0.address.family == other.family })?.address
    }

    // A method of the tables that another module calls gets a copy of them all: hundreds of reference counts. So these stay here.
    @inline(never) package func owns(_ port: PortRecord, _ address: IPAddress) -> Bool { tables.owns(port, address) }
    @inline(never) package func owns(_ port: InPlace<PortRecord>, _ address: IPAddress) -> Bool {
        tables.owns(port.record, address)
    }
    @inline(never) package func isOnLink(_ address: IPAddress, _ port: PortRecord) -> Bool {
        tables.isOnLink(address, port)
    }
    @inline(never) package func carries(_ port: PortRecord, _ vlan: UInt16) -> Bool { tables.carries(port, vlan) }

    /// Whether a bound port of a bridge has the address and is in a security group.
    @inline(never) package func isGuarded(_ address: IPAddress, on bridge: Int32) -> Bool {
        tables.isGuarded(bridge, address)
    }

    /// The bridge port that leads to a declared MAC; -1: the topology doesn't declare the MAC.
    @inline(__always)
    package func station(bridge: Int32, vlan: UInt16, mac: MACAddress) -> Int32 { tables.station(bridge, vlan, mac) }

    /// The port of the machine or router that has a declared MAC; -1: the topology doesn't declare the MAC.
    @inline(never) package func stationOwner(bridge: Int32, vlan: UInt16, mac: MACAddress) -> Int32 {
        tables.stationOwner(bridge, vlan, mac)
    }

    /// Whether a router's port has an address, or answers for it as a translated one.
    @inline(never) package func answers(for address: IPAddress, at index: Int32) -> Bool {
        tables.owns(ports[Int(index)], address) || tables.isAnswered(address, by: index)
    }

    /// The location and MAC of an address that the topology declares.
    @inline(__always)
    package func neighbor(bridge: Int32, vlan: UInt16, address: IPAddress) -> Neighbor? {
        tables.neighbor(bridge, vlan, address)
    }

    /// Whether a port of the bridge may use an address besides its own, as keepalived's.
    package func isAllowed(_ address: IPAddress, on bridge: Int32) -> Bool {
        tables.allowedOnBridge[bridge]?.contains(address) == true
    }
}
