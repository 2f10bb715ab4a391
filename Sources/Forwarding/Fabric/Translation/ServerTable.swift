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

/// Joined port ranges, so that repeated ones take no memory.
private struct PortUnion {
    private var all = RangeSet<Int>()
    private var targets = RangeSet<Int>()

    /// - Parameter isNamed: whether the ports are targets, unless they are too many.
    mutating func add(_ ranges: [PortRange], isNamed: Bool) {
        let ports = RangeSet(ranges.map { Int($0.first)..<Int($0.last) + 1 })
        all.formUnion(ports)
        if isNamed, ports.ranges.reduce(0, { $0 + $1.count }) <= TranslationView.portsPerTarget {
            targets.formUnion(ports)
        }
    }

    var ranges: [(ports: PortRange, isTarget: Bool)] {
        [(targets, true), (all.subtracting(targets), false)].flatMap { set, isTarget in
            set.ranges.map { (PortRange(UInt16($0.lowerBound), UInt16($0.upperBound - 1)), isTarget) }
        }
    }
}

/// The servers of a router's DNAT rules, and the workloads behind its published ports.
struct RuleServers {
    private var ports: [ServerPorts.Service: PortUnion] = [:]

    mutating func add(_ target: TranslationTarget, matching condition: Condition) {
        let matched = condition.isInverted ? Condition() : condition
        let asked = matched.destinationPorts.flatMap { $0.isInverted ? nil : Array($0.value) } ?? [PortRange(0, .max)]
        let protocols =
            matched.ipProtocol.flatMap { $0.isInverted ? nil : [$0.value] } ?? [
                IPProtocol.tcp, IPProtocol.udp, IPProtocol.sctp,
            ]
        let named = condition.ipProtocol.flatMap { $0.isInverted ? nil : $0.value }
        for index in 0..<target.count {
            for number in protocols {
                ports[.init(address: target.address(index), ipProtocol: number), default: PortUnion()].add(
                    target.ports.map { [$0] } ?? asked, isNamed: target.ports != nil && number == named)
            }
        }
    }

    mutating func add(_ frontend: Frontend) {
        for server in frontend.servers where frontend.address?.family ?? server.family == server.family {
            ports[.init(address: server, ipProtocol: frontend.ipProtocol), default: PortUnion()].add(
                frontend.targets, isNamed: true)
        }
    }

    var entries: [ServerEntry] {
        ports.flatMap { service, union in
            union.ranges.map { ServerEntry(service.address, service.ipProtocol, $0.ports, isTarget: $0.isTarget) }
        }
    }
}

/// The ports for which a router's VIPs use one pool.
struct PoolUse {
    private var ports: [UInt8: PortUnion] = [:]

    mutating func add(_ vip: VirtualAddress) {
        ports[vip.ipProtocol, default: PortUnion()].add(Array(vip.ports), isNamed: true)
    }

    func entries(of members: [PoolMember]) -> Set<ServerEntry> {
        var entries: Set<ServerEntry> = []
        for (ipProtocol, union) in ports {
            let asked = union.ranges
            for member in members {
                for (ports, isTarget) in member.port.map({ [(ports: PortRange($0, $0), isTarget: true)] }) ?? asked {
                    entries.insert(ServerEntry(member.address, ipProtocol, ports, isTarget: isTarget))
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
    /// Sorted. An entry repeats if several pools have it.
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
