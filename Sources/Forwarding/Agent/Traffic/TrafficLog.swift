// SPDX-License-Identifier: Apache-2.0
import Simulation
import Topology
import Wire

/// The fields that some packets have in common; `nil` where they may differ.
package struct TrafficPattern: Hashable, Sendable {
    package var etherType: UInt16?
    package var ipProtocol: UInt8?
    package var source: IPAddress?
    package var destination: IPAddress?
    package var port: UInt16?
    /// For DNS queries that rules have blocked, the name in them.
    package var blockedName: String?
    /// Whether they continue or answer connections.
    package var isOngoing = false

    /// Whether the log had no room for their fields.
    package var isSummary: Bool { etherType == nil }
}

extension TrafficPattern {
    /// - Parameter isUntracked: whether the protocol and port of the key stand for those of all packets of its flow.
    init(_ key: FlowKey, _ mask: FlowMask, isOngoing: Bool, isUntracked: Bool = false) {
        self.init(etherType: key.etherType, isOngoing: isOngoing)
        guard !isOngoing, [EtherType.ipv4, EtherType.ipv6, EtherType.arp].contains(key.etherType) else { return }
        func isWhole(_ bits: (UInt64, UInt64)) -> Bool {
            key.etherType == EtherType.ipv6 ? bits.1 == .max : bits.0 >> 32 == 0xffff_ffff
        }
        if isWhole(mask.bits.ipSourceWords) { source = key.ipSource }
        if isWhole(mask.bits.ipDestinationWords) { destination = key.ipDestination }
        guard key.etherType != EtherType.arp, mask.includes(.ipProtocol) || isUntracked && key.ipProtocol != 0 else {
            return
        }
        ipProtocol = key.ipProtocol
        let hasPorts = [IPProtocol.tcp, IPProtocol.udp, IPProtocol.sctp].contains(key.ipProtocol)
        if hasPorts, mask.bits.destinationPort == .max || isUntracked && key.destinationPort != 0,
            key.ipFragment != FragmentKind.later
        {
            port = key.destinationPort
        }
    }
}

/// The last five minutes of one packet thread: sums of like packets, in slots of ten seconds. Pure.
///
/// Each port and tenant has a share of a slot. Beyond it, packets are summed by their fate alone, and then only counted.
package struct TrafficLog: Sendable {
    /// Like packets of one slot. Times are monotonic nanoseconds.
    package struct Entry: Sendable {
        /// Unique in this log.
        package let serial: UInt64
        package let fate: PacketFate
        package let pattern: TrafficPattern
        package let first: UInt64
        package var last: UInt64
        package var amount: Amount
    }

    private struct Slot {
        let start: UInt64
        var entries: [Entry] = []
        /// Packets without an entry, by the sender's tenant.
        var leftOut: [Tag: UInt64] = [:]
    }
    private struct Key: Hashable {
        var fate: ObjectIdentifier
        var pattern: TrafficPattern
    }

    package static let seconds = 300
    private static let slotNanoseconds: UInt64 = 10_000_000_000
    /// Entries of a slot.
    private static let most = (detailedOfPort: 64, ofPort: 128, ofTenant: 512, inAll: 2048)

    private var past: [Slot] = []
    private var current = Slot(start: 0)
    private var places: [Key: Int] = [:]
    /// Entries of the current slot, by port and by tenant.
    private var used: [Tag: Int] = [:]
    private var serial: UInt64 = 0

    package func entries(since: UInt64) -> [Entry] {
        (past + [current]).flatMap { $0.entries.filter { $0.last >= since } }
    }

    package func leftOut(since: UInt64, of tenant: Tag?) -> UInt64 {
        (past + [current]).filter { $0.start + Self.slotNanoseconds > since }.flatMap(\.leftOut)
            .filter { tenant ?? $0.key == $0.key }.reduce(0) { $0 &+ $1.value }
    }

    mutating func add(
        _ amount: Amount, _ pattern: TrafficPattern, _ fate: PacketFate, from sender: (port: Tag, tenant: Tag),
        now: UInt64
    ) {
        advance(to: now)
        let key = Key(fate: ObjectIdentifier(fate), pattern: pattern)
        if let place = places[key] {
            current.entries[place].amount += amount
            current.entries[place].last = now
        } else if used[sender.port] ?? 0 < (pattern.isSummary ? Self.most.ofPort : Self.most.detailedOfPort),
            used[sender.tenant] ?? 0 < Self.most.ofTenant, places.count < Self.most.inAll
        {
            serial += 1
            places[key] = current.entries.count
            current.entries.append(
                Entry(serial: serial, fate: fate, pattern: pattern, first: now, last: now, amount: amount))
            used[sender.port, default: 0] += 1
            used[sender.tenant, default: 0] += 1
        } else if pattern.isSummary {
            current.leftOut[sender.tenant, default: 0] &+= amount.packets
        } else {
            add(amount, TrafficPattern(isOngoing: pattern.isOngoing), fate, from: sender, now: now)
        }
    }

    mutating func advance(to now: UInt64) {
        guard now >= current.start + Self.slotNanoseconds else { return }
        past.append(exchange(&current, with: Slot(start: now)))
        past.removeAll { $0.start + Self.slotNanoseconds + UInt64(Self.seconds) * 1_000_000_000 <= now }
        places.removeAll()
        used.removeAll()
    }
}
