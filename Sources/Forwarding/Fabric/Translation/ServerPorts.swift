// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// A set of ports of servers, as sorted ranges in memory that a ``ServerTable`` owns.
package struct ServerPorts {
    /// The ports of one server and protocol.
    struct Service: Hashable, Comparable {
        var address: IPAddress
        var ipProtocol: UInt8

        static func < (a: Service, b: Service) -> Bool { (a.address, a.ipProtocol) < (b.address, b.ipProtocol) }
    }

    private let items: UnsafePointer<(service: Service, ports: PortRange)>
    private let count: Int
    /// The servers of VIP objects, which count as well.
    package internal(set) var ofVIPs = EndpointIndex.empty.view

    /// Joins overlapping and adjacent ranges.
    init(sorted entries: [ServerEntry], in arena: Arena) {
        var joined: [(service: Service, ports: PortRange)] = []
        joined.reserveCapacity(entries.count)
        for entry in entries {
            if let last = joined.last, last.service == entry.service, Int(entry.ports.first) <= Int(last.ports.last) + 1
            {
                joined[joined.count - 1].ports = PortRange(last.ports.first, max(last.ports.last, entry.ports.last))
            } else {
                joined.append((entry.service, entry.ports))
            }
        }
        (items, count) = (arena.keep(joined), joined.count)
    }

    /// Whether a port is in the set, and the widest range around it with the same result.
    package func find(_ address: IPAddress, _ port: UInt16, _ ipProtocol: UInt8) -> (isMember: Bool, range: PortRange) {
        let own = findInRanges(address, port, ipProtocol)
        if own.isMember || ofVIPs.isEmpty { return own }
        let (vip, range) = ofVIPs.find(address, port, ipProtocol)
        return (vip != nil, PortRange(max(own.range.first, range.first), min(own.range.last, range.last)))
    }

    private func findInRanges(_ address: IPAddress, _ port: UInt16, _ ipProtocol: UInt8) -> (
        isMember: Bool, range: PortRange
    ) {
        let service = Service(address: address, ipProtocol: ipProtocol)
        let index = (0..<count).partitionPoint { (items[$0].service, items[$0].ports.last) < (service, port) }
        let next = index < count && items[index].service == service ? items[index].ports : nil
        if let next, next.contains(port) { return (true, next) }
        let first = index > 0 && items[index - 1].service == service ? items[index - 1].ports.last + 1 : 0
        return (false, PortRange(first, next.map { $0.first - 1 } ?? .max))
    }

    package func contains(_ address: IPAddress, _ port: UInt16, _ ipProtocol: UInt8) -> Bool {
        find(address, port, ipProtocol).isMember
    }
}
