// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Stateful port groups. Their ports can take over from each other, so their hosts learn of a connection before its first packet
/// is forwarded.
extension FabricTables {
    /// Enters a port's host in those of its groups that are stateful, and removes it from all others.
    mutating func noteStandIn(_ index: Int32, _ groups: [UInt64]) {
        let record = ports[Int(index)]
        let isBound = record.attachment == .local || record.attachment == .remote
        for tag in Array(standIns.keys) {
            standIns[tag]?[index] = isBound && record.host >= 0 && groups.contains(tag) ? record.host : nil
        }
    }

    /// Updates the table after a port group was added, removed or changed. Changed ports have to be entered afterwards.
    mutating func updateStandIns(_ path: DevicePath, _ topology: Topology) {
        let tag = Tag.portGroup(path).bits
        guard topology.portGroups[path]?.isStateful == true else {
            standIns[tag] = nil
            return
        }
        if standIns[tag] != nil { return }
        standIns[tag] = [:]
        for index in ports.indices {
            let groups = groups(of: Int32(index))
            if groups.contains(tag) { noteStandIn(Int32(index), groups) }
        }
    }

    /// Tags of the groups that a port is in.
    func groups(of index: Int32) -> [UInt64] {
        let record = ports[Int(index)]
        guard record.groupCount > 0 else { return [] }
        return Array(portGroups[Int(record.groupStart)..<Int(record.groupStart + record.groupCount)])
    }
}

extension Fabric {
    /// Whether any port group is stateful.
    package var hasStandIns: Bool { !tables.standIns.isEmpty }

    /// The port with a tunnel key; `nil` for unknown keys and for flood keys of bridges.
    package func port(ofKey key: UInt32) -> PortIndex? { tables.portOfKey.first(UInt64(key)).map(PortIndex.init) }

    /// Whether a port's stateful groups reach beyond its router. A router's own ports take over from each other without a group.
    func needsStandIns(_ index: PortIndex) -> Bool {
        let port = ports[Int(index.value)]
        return tables.groups(of: index.value).contains { tag in
            tables.standIns[tag]?.keys.contains { member in
                !port.isRouter || !ports[Int(member)].isRouter || ports[Int(member)].device != port.device
            } == true
        }
    }

    /// Hosts of all ports that can take over from a port, including its own.
    package func standIns(of port: PortIndex) -> Set<HostIndex> {
        var hosts: Set<HostIndex> = []
        for tag in tables.groups(of: port.value) {
            for host in tables.standIns[tag]?.values ?? [:].values { hosts.insert(HostIndex(host)) }
        }
        return hosts
    }
}
