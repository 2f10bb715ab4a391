// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Ports of one server that a VIP or DNAT rule sends connections to.
struct ServerEntry: Hashable, Comparable {
    var service: ServerPorts.Service
    var ports: PortRange
    /// Whether they count as ``TranslationView/targetPorts``.
    var isTarget: Bool

    init(_ address: IPAddress, _ ipProtocol: UInt8, _ ports: PortRange, isTarget: Bool) {
        (service, self.ports, self.isTarget) = (.init(address: address, ipProtocol: ipProtocol), ports, isTarget)
    }

    static func < (a: Self, b: Self) -> Bool {
        if a.service != b.service { return a.service < b.service }
        return a.ports != b.ports ? a.ports < b.ports : !a.isTarget && b.isTarget
    }
}

/// The ports for which a router's VIPs use one pool.
struct PoolUse {
    private var ports: [UInt8: (all: RangeSet<Int>, targets: RangeSet<Int>)] = [:]

    mutating func add(_ vip: VirtualAddress) {
        let asked = RangeSet(vip.ports.map { Int($0.first &+ vip.portOffset)..<Int($0.last &+ vip.portOffset) + 1 })
        ports[vip.ipProtocol, default: (RangeSet(), RangeSet())].all.formUnion(asked)
        if asked.ranges.reduce(0, { $0 + $1.count }) <= TranslationView.portsPerTarget {
            ports[vip.ipProtocol]?.targets.formUnion(asked)
        }
    }

    func entries(of members: [PoolMember]) -> Set<ServerEntry> {
        var entries: Set<ServerEntry> = []
        for (ipProtocol, asked) in ports {
            let others = asked.all.subtracting(asked.targets)
            for member in members {
                if let port = member.port {
                    entries.insert(ServerEntry(member.address, ipProtocol, PortRange(port, port), isTarget: true))
                    continue
                }
                for (set, isTarget) in [(asked.targets, true), (others, false)] {
                    for range in set.ranges {
                        let ports = PortRange(UInt16(range.lowerBound), UInt16(range.upperBound - 1))
                        entries.insert(ServerEntry(member.address, ipProtocol, ports, isTarget: isTarget))
                    }
                }
            }
        }
        return entries
    }
}

/// The servers behind a router's VIPs and DNAT rules. Pool members change far more often than rules do, so a change only copies
/// sorted plain values: it reads no other pool, and compiles no rule.
final class ServerTable {
    let addresses: AddressGroupProgram
    /// The servers, and the workloads with a floating IP.
    let internalAddresses: AddressGroupProgram
    let ports: ServerPorts
    let targetPorts: ServerPorts
    /// Sorted. An entry repeats if several pools or rules have it.
    private let entries: [ServerEntry]
    private let floating: [Prefix]
    private let arena = Arena()

    init(_ router: Tag, sorted entries: [ServerEntry], floating: [Prefix]) {
        (self.entries, self.floating) = (entries, floating)
        var servers: [Prefix] = []
        for entry in entries where servers.last?.address != entry.service.address {
            servers.append(Prefix(entry.service.address))
        }
        addresses = AddressGroupProgram(router, sorted: servers)
        internalAddresses =
            floating.isEmpty ? addresses : AddressGroupProgram(router, sorted: (servers + floating).sorted())
        ports = ServerPorts(sorted: entries, in: arena)
        targetPorts =
            entries.allSatisfy(\.isTarget) ? ports : ServerPorts(sorted: entries.filter(\.isTarget), in: arena)
    }

    /// - Parameter old: entries that the table has.
    func replacing(_ old: [ServerEntry], with new: [ServerEntry]) -> ServerTable {
        var counts: [ServerEntry: Int] = [:]
        for entry in old { counts[entry, default: 0] -= 1 }
        for entry in new { counts[entry, default: 0] += 1 }
        let changes = counts.filter { $0.value != 0 }.sorted { $0.key < $1.key }
        if changes.isEmpty { return self }
        var merged: [ServerEntry] = []
        merged.reserveCapacity(entries.count + new.count)
        var rest = entries.indices
        for (entry, count) in changes {
            let position = rest.partitionPoint { entries[$0] < entry }
            merged += entries[rest.lowerBound..<position]
            merged += repeatElement(entry, count: max(0, count))
            rest = position..<rest.upperBound
            rest = rest.dropFirst(entries[rest].prefix(max(0, -count)).count { $0 == entry })
        }
        merged += entries[rest]
        return ServerTable(addresses.view.tag, sorted: merged, floating: floating)
    }
}
