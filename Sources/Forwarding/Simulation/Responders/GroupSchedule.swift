// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Schedule of IGMP and MLD queries: soon after a port is on this host, once more, and then regularly. A value: callers pass in the
/// time.
package struct GroupSchedule: Sendable {
    private struct Entry {
        var next: UInt64
        var count = 0
    }
    private var ports: [Tag: Entry] = [:]
    /// Time of the next query, nanoseconds.
    package private(set) var next = UInt64.max

    private static let second: UInt64 = 1_000_000_000
    /// Delay of the first query to a port.
    private static let delay = second / 5
    /// Delay of the second query (RFC 3376 section 8.6).
    private static let again = UInt64(GroupTimes.interval) * second / 4
    /// Maximum number of VLANs that are queried on a trunk.
    fileprivate static let vlans = 32

    /// A schedule of a host that has sent no queries.
    package init() {}

    /// Updates the schedule after a change of the fabric.
    package mutating func note(_ fabric: Fabric, now: UInt64) {
        let wanted = fabric.tables.responders.values.contains { $0.multicast?.asks == true }
        if ports.isEmpty && !wanted { return }
        var asked: Set<Tag> = []
        for port in fabric.localPorts {
            let record = fabric.ports[Int(port.value)]
            guard !record.isRouter, record.isEnabled,
                fabric.tables.responders[record.device]?.multicast?.asks == true
            else { continue }
            asked.insert(record.tag)
            if ports[record.tag] == nil { ports[record.tag] = Entry(next: now &+ GroupSchedule.delay) }
        }
        for tag in ports.keys where !asked.contains(tag) { ports[tag] = nil }
        next = ports.values.map(\.next).min() ?? .max
    }

    /// Returns the queries that are due, with the ports of this host to send them to. Networks with a multicast router get none.
    package mutating func due(
        _ fabric: Fabric, _ state: some FlowStateView, now: UInt64
    ) -> [(port: PortIndex, frames: [[UInt8]])] {
        if now < next { return [] }
        var list: [(port: PortIndex, frames: [[UInt8]])] = []
        for (tag, entry) in ports where entry.next <= now &+ GroupSchedule.second {
            var entry = entry
            entry.count += 1
            // Spread the times, so that hosts which started together don't send together.
            let longest = UInt64(GroupTimes.interval) * GroupSchedule.second
            entry.next =
                entry.count == 1
                ? now &+ GroupSchedule.again
                : now &+ longest / 4 * 3 &+ mix(now ^ tag.bits | 1, 0x9f07_0000_0000_0029) % (longest / 4)
            ports[tag] = entry
            guard let index = fabric.port(tag) else { continue }
            let frames = fabric.groupQueries(at: index, after: entry.count - 1, state)
            if !frames.isEmpty { list.append((index, frames)) }
        }
        next = ports.values.map(\.next).min() ?? .max
        return list.sorted { $0.port.value < $1.port.value }
    }
}

extension Fabric {
    /// Queries for the machines behind a port, with VLAN tags as the port expects them.
    ///
    /// - Parameter count: number of earlier queries to the port.
    fileprivate func groupQueries(
        at index: PortIndex, after count: Int, _ state: some FlowStateView
    ) -> [[UInt8]] {
        let port = ports[Int(index.value)]
        guard let querier = tables.responders[port.device]?.querier else { return [] }
        let bridge = bridges[Int(port.device)].tag
        var frames: [[UInt8]] = []
        func ask(_ vlan: UInt16, isTagged: Bool) {
            for family in [AddressFamily.ipv4, .ipv6] {
                let none = IPAddress(high: 0, low: 0, family: family)
                guard state.members(of: none, vlan: vlan, bridge: bridge).isEmpty else { continue }
                let frame = querier.query(family, vlan: vlan, at: port, after: count)
                frames.append(isTagged ? Frame.tagged(frame, vlan: vlan) : frame)
            }
        }
        if port.vlan != PortRecord.noVLAN { ask(port.vlan, isTagged: false) }
        if port.vlanKind == .trunk, port.trunkSet >= 0 {
            let set = Int(port.trunkSet)
            let tagged = (1..<4095).lazy.filter { self.trunkSets[set + $0 / 64] >> UInt64($0 % 64) & 1 == 1 }
            for vlan in tagged.prefix(GroupSchedule.vlans) where UInt16(vlan) != port.vlan {
                ask(UInt16(vlan), isTagged: true)
            }
        }
        return frames
    }
}
