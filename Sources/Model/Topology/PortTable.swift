// SPDX-License-Identifier: Apache-2.0
import HashTreeCollections
import Wire

/// All ports by name, indexed by device and by host so that frequent queries need no scan.
///
/// Each device has its own tree. A change copies a few nodes of that tree, and comparisons skip shared trees.
package struct PortTable: Sendable, Equatable {
    private var devices: [DevicePath: TreeDictionary<Name, Shared>] = [:]
    /// Ports by host and interface. Validation rejects several ports on one interface.
    private var bindings: [String: [String: [PortPath]]] = [:]
    /// Counts bridge ports per hashed ``StationName``. A count above one is a hash collision, an address that one port
    /// lists twice, or a duplicate that validation reports.
    private var stations = FingerprintCounts()
    /// Names of ports that are linked to other virtual ports, by device: few, where a device has many.
    private var links = NamedTable<Set<String>>()
    package private(set) var served = ServedPorts()
    /// Ports to the outside that have a daemon.
    package private(set) var uplinks: Set<PortPath> = []
    /// Ports in segments that are bound.
    package private(set) var shared: Set<PortPath> = []
    /// Ports that lead to external VTEPs.
    package private(set) var vxlans: Set<PortPath> = []
    /// Bound ports with a ``Port/next`` interface.
    package private(set) var moving: Set<PortPath> = []
    /// Bytes of the ports' metadata, by tenant.
    private(set) var metadataBytes: [String: Int] = [:]
    /// The number of ports with an owner, for each device that has any.
    private(set) var ownedCounts: [DevicePath: Int] = [:]
    package private(set) var count = 0
    /// The ports that have an ``Port/originalName``, by ``Port/originalPath``.
    package private(set) var renamed: [String: Set<PortPath>] = [:]

    /// A MAC or an address in one VLAN of one bridge.
    struct StationName: Hashable, Sendable {
        var bridge: DevicePath
        var vlan: UInt16
        /// `nil` if the name is a MAC.
        var address: IPAddress?
        var mac = MACAddress.zero

        /// The key in the station index.
        var fingerprint: UInt64 { StationName.fingerprint(StationName.hash(bridge, vlan), mac, address) }

        static func hash(_ bridge: DevicePath, _ vlan: UInt16) -> NameHash {
            var hash = NameHash(seed: Int(vlan))
            bridge.add(to: &hash)
            return hash
        }

        /// - Parameter network: the ``hash(_:_:)`` of bridge and VLAN.
        static func fingerprint(_ network: NameHash, _ mac: MACAddress, _ address: IPAddress?) -> UInt64 {
            var hash = network
            hash.add(address?.high ?? 1, address?.low ?? mac.bits)
            return UInt64(truncatingIfNeeded: hash.value)
        }
    }

    package init() {}

    /// Looks up a port. An uplink's daemon port is found too, although no listing includes it.
    package subscript(_ path: PortPath) -> Port? {
        get {
            if let port = devices[path.device]?[Name(path.name)]?.port { return port }
            return path.isDaemon ? devices[path.device]?[Name(path.uplink.name)]?.port.daemon : nil
        }
        set {
            let old = self[path]
            if old == newValue { return }
            if (old?.owner == nil) != (newValue?.owner == nil) {
                let owned = ownedCounts[path.device, default: 0] + (old?.owner == nil ? 1 : -1)
                ownedCounts[path.device] = owned > 0 ? owned : nil
            }
            // A linked bridge port has the router port behind its link as its station.
            let peers = PortTable.peers(of: old, newValue)
            let isSameStation = old?.isSameStation(as: newValue) == true
            if !isSameStation { countStation(at: old, by: -1) }
            for peer in peers { countStation(at: self[peer], by: -1) }
            if let old {
                unbind(old)
                count -= 1
            }
            if let port = newValue {
                devices[path.device, default: [:]][Name(path.name)] = port.storage
                bind(port)
                count += 1
            } else {
                devices[path.device]?[Name(path.name)] = nil
                if devices[path.device]?.isEmpty == true { devices[path.device] = nil }
            }
            if old?.rare != nil || newValue?.rare != nil {
                let tenant = path.device.tenant
                let bytes = (metadataBytes[tenant] ?? 0) + (newValue?.metadata.bytes ?? 0) - (old?.metadata.bytes ?? 0)
                metadataBytes[tenant] = bytes == 0 ? nil : bytes
                if let old, old.originalName != nil {
                    renamed[old.originalPath]?.remove(path)
                    if renamed[old.originalPath]?.isEmpty == true { renamed[old.originalPath] = nil }
                }
                if let port = newValue, port.originalName != nil {
                    renamed[port.originalPath, default: []].insert(path)
                }
            }
            if old?.isLinked != newValue?.isLinked { link(path, newValue?.isLinked == true) }
            if old?.services != newValue?.services || old?.vlan != newValue?.vlan {
                served.replace(path, old, newValue)
            }
            if !isSameStation { countStation(at: newValue, by: 1) }
            for peer in peers { countStation(at: self[peer], by: 1) }
        }
    }

    /// Adds the names of the station at a port to the index, or removes them.
    private mutating func countStation(at port: Port?, by step: Int) {
        guard let port, let (station, vlan) = station(of: port) else { return }
        PortTable.forEachFingerprint(port.path.device, vlan, station) {
            if step > 0 { stations.add($0) } else { stations.remove($0) }
        }
    }

    /// Other ports that a port was linked to, or is.
    private static func peers(of old: Port?, _ new: Port?) -> [PortPath] {
        var peers: [PortPath] = []
        if let other = old?.peer, other != old?.path { peers.append(other) }
        if let other = new?.peer, other != new?.path, !peers.contains(other) { peers.append(other) }
        return peers
    }

    private static func forEachFingerprint(
        _ bridge: DevicePath, _ vlan: UInt16, _ station: Port, _ body: (UInt64) -> Void
    ) {
        let network = StationName.hash(bridge, vlan)
        body(StationName.fingerprint(network, station.mac, nil))
        for address in station.addresses { body(StationName.fingerprint(network, .zero, address.address)) }
        if station.kind == .router {
            body(StationName.fingerprint(network, .zero, IPAddress(IPv6Address.linkLocal(for: station.mac))))
        }
    }

    /// The station at a bridge port: the linked router port, or else the machine. Trunks and links between bridges
    /// declare no station. Nor does a link that the router port doesn't name: its changes wouldn't reach the index.
    func station(of port: Port) -> (station: Port, vlan: UInt16)? {
        guard port.kind == .bridge, case .access(let vlan) = port.vlan else { return nil }
        guard case .peer(let other) = port.attachment else { return (port, vlan) }
        guard let peer = self[other], peer.kind == .router, peer.peer == port.path else { return nil }
        return (peer, vlan)
    }

    /// The addresses of a station; a router has the link-local one of its MAC as well.
    private static func addresses(of station: Port) -> [IPAddress] {
        let list = station.addresses.map(\.address)
        return station.kind == .router ? list + [IPAddress(IPv6Address.linkLocal(for: station.mac))] : list
    }

    /// The MAC and the addresses of the station at a bridge port.
    func stationNames(of port: Port) -> [StationName] {
        guard let (station, vlan) = station(of: port) else { return [] }
        var names = [StationName(bridge: port.path.device, vlan: vlan, address: nil, mac: station.mac)]
        for address in PortTable.addresses(of: station) {
            let name = StationName(bridge: port.path.device, vlan: vlan, address: address)
            if !names.contains(name) { names.append(name) }
        }
        return names
    }

    /// Whether another port seems to have the MAC or an address of a port's station; hashes may clash.
    func mayShareNames(_ port: Port) -> Bool {
        guard let (station, vlan) = station(of: port) else { return false }
        var isShared = false
        PortTable.forEachFingerprint(port.path.device, vlan, station) { if stations[$0] > 1 { isShared = true } }
        return isShared
    }

    /// Whether more than one port seems to have a MAC or an address; hashes may clash.
    func mayBeShared(_ name: StationName) -> Bool { stations[name.fingerprint] > 1 }

    private mutating func link(_ path: PortPath, _ isLinked: Bool) {
        var names = links[path.device] ?? []
        if isLinked { names.insert(path.name) } else { names.remove(path.name) }
        links[path.device] = names.isEmpty ? nil : names
    }

    /// The ports of a device that are linked to other virtual ports, unordered.
    package func linked(of device: DevicePath) -> some Sequence<Port> {
        (links[device] ?? []).lazy.compactMap { self[PortPath(device: device, name: $0)] }
    }

    private mutating func bind(_ port: Port) {
        guard case .exterior(let host, let interface) = port.attachment else { return }
        bindings[host, default: [:]][interface, default: []].append(port.path)
        if port.segment != nil { shared.insert(port.path) }
        if port.vxlan != nil { vxlans.insert(port.path) }
        if port.next != nil { moving.insert(port.path) }
        if let daemon = port.daemon {
            bindings[host, default: [:]][port.path.daemonInterface, default: []].append(daemon.path)
            uplinks.insert(port.path)
        }
    }

    private mutating func unbind(_ port: Port) {
        guard case .exterior(let host, let interface) = port.attachment else { return }
        let daemon = port.daemon.map { ($0.path, port.path.daemonInterface) }
        for (path, interface) in [(port.path, interface), daemon].compactMap(\.self) {
            bindings[host]?[interface]?.removeAll { $0 == path }
            if bindings[host]?[interface]?.isEmpty == true { bindings[host]?[interface] = nil }
        }
        uplinks.remove(port.path)
        shared.remove(port.path)
        vxlans.remove(port.path)
        moving.remove(port.path)
        if bindings[host]?.isEmpty == true { bindings[host] = nil }
    }

    /// All ports, unordered.
    package var values: some Sequence<Port> { devices.values.lazy.flatMap { $0.values.lazy.map(\.port) } }
    /// All names, unordered.
    package var keys: some Sequence<PortPath> { devices.values.lazy.flatMap { $0.values.lazy.map(\.port.path) } }
    package var isEmpty: Bool { devices.isEmpty }

    /// All ports and the daemon ports of uplinks, in order of path.
    package var sortedWithDaemons: [Port] {
        let daemons = Dictionary(grouping: uplinks.compactMap { self[$0.daemon] }) { $0.path.device }
        return devices.keys.sorted().flatMap { device in
            let all = ports(of: device) + (daemons[device] ?? [])
            let names = all.map { $0.path.name }
            return all.indices.sorted { names[$0] < names[$1] }.map { all[$0] }
        }
    }

    /// The ports of a device, unordered.
    package func ports(of device: DevicePath) -> some Sequence<Port> {
        (devices[device] ?? [:]).values.lazy.map(\.port)
    }

    package func count(of device: DevicePath) -> Int { devices[device]?.count ?? 0 }

    func count(ofTenant tenant: String) -> Int {
        devices.reduce(0) { $0 + ($1.key.tenant == tenant ? $1.value.count : 0) }
    }

    /// Names of the ports that are bound to interfaces of a host.
    package func bound(to host: String) -> [String: [PortPath]] { bindings[host] ?? [:] }

    /// The ports bound to an interface: at most one in a valid topology.
    package func bound(to host: String, interface: String) -> [PortPath] { bindings[host]?[interface] ?? [] }

    /// Whether they hold the same ports. The order in which ports were bound does not matter.
    package static func == (a: PortTable, b: PortTable) -> Bool { a.devices == b.devices }

    /// The ports that are not the same in both, with the daemon ports of uplinks.
    func changes(to other: PortTable) -> [PortChange] {
        var changes = drawnChanges(to: other)
        if uplinks.isEmpty, other.uplinks.isEmpty { return changes }
        for change in changes {
            let (before, after) = (change.before?.daemon, change.after?.daemon)
            if before != after { changes.append(PortChange(path: change.path.daemon, before: before, after: after)) }
        }
        return changes
    }

    private func drawnChanges(to other: PortTable) -> [PortChange] {
        var changes: [PortChange] = []
        func add(new port: Port) { changes.append(PortChange(path: port.path, before: nil, after: port)) }
        for (device, old) in devices {
            let new = other.devices[device] ?? [:]
            // Shared storage compares equal without a scan.
            if old == new { continue }
            // Trees of the same names have the same order, so ports that are only replaced need no lookup.
            var (others, kept) = (new.values.makeIterator(), 0)
            for box in old.values {
                let next = others.next()
                let isInStep = next === box || next?.port.path.name == box.port.path.name
                let counterpart = isInStep ? next : new[Name(box.port.path.name)]
                if counterpart != nil { kept += 1 }
                if counterpart != box {
                    changes.append(PortChange(path: box.port.path, before: box.port, after: counterpart?.port))
                }
            }
            if kept == new.count { continue }
            for (name, box) in new where old[name] == nil { add(new: box.port) }
        }
        for (device, new) in other.devices where devices[device] == nil {
            for box in new.values { add(new: box.port) }
        }
        return changes
    }
}

extension Port {
    fileprivate var isLinked: Bool { if case .peer = attachment { true } else { false } }

    /// A quick test for two versions of a port that leave the station index as it is.
    fileprivate func isSameStation(as other: Port?) -> Bool {
        guard let other else { return false }
        return mac == other.mac && addresses == other.addresses && vlan == other.vlan && kind == other.kind
            && !isLinked && !other.isLinked
    }
}
