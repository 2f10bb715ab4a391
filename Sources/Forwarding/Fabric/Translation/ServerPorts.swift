// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// A set of ports of servers, as sorted ranges in memory that a ``TranslationProgram`` owns.
package struct ServerPorts {
    /// The ports of one server and protocol.
    struct Service: Hashable, Comparable {
        var address: IPAddress
        var ipProtocol: UInt8

        static func < (a: Service, b: Service) -> Bool { (a.address, a.ipProtocol) < (b.address, b.ipProtocol) }
    }

    typealias Draft = [Service: RangeSet<Int>]

    private let items: UnsafePointer<(service: Service, ports: PortRange)>
    private let count: Int

    init(_ draft: Draft, in arena: Arena) {
        let sorted = draft.sorted { $0.key < $1.key }.flatMap { service, ports in
            ports.ranges.map { (service: service, ports: PortRange(UInt16($0.lowerBound), UInt16($0.upperBound - 1))) }
        }
        (items, count) = (arena.keep(sorted), sorted.count)
    }

    /// Whether a port is in the set, and the widest range around it with the same result.
    package func find(_ address: IPAddress, _ port: UInt16, _ ipProtocol: UInt8) -> (isMember: Bool, range: PortRange) {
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

extension ServerPorts.Draft {
    /// - Parameters:
    ///   - ipProtocol: `nil` for all with ports.
    ///   - limit: nothing is added if the ranges have more ports.
    mutating func add(_ address: IPAddress, _ ranges: [PortRange], _ ipProtocol: UInt8?, limit: Int = .max) {
        let ports = RangeSet(ranges.map { Int($0.first)..<Int($0.last) + 1 })
        guard ports.ranges.reduce(0, { $0 + $1.count }) <= limit else { return }
        for number in ipProtocol.map({ [$0] }) ?? [IPProtocol.tcp, IPProtocol.udp, IPProtocol.sctp] {
            self[Key(address: address, ipProtocol: number), default: RangeSet()].formUnion(ports)
        }
    }
}
