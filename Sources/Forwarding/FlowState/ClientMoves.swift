// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Synchronization
import Topology
import Wire

/// What a host must know about clients that can come in by another port, as at the failover of an uplink or an L2 gateway.
/// It follows from the tables of records and stations, which also bound its size.
package final class ClientMoves: Sendable {
    /// The changes since the last ``takeNews()``.
    package struct News: Sendable {
        /// This host's entries whose connections other hosts have handed to rows.
        package var takeovers: Set<EntryKey> = []
        /// TCP connections of clients that may move, as soon as they have a record.
        package var opened: [EntryKey] = []
        /// UDP sessions that rows have taken from an entry. They count as answered from then on.
        package var handedOver: Set<EntryKey> = []
        /// The client prefixes that may have gained an owner.
        package var prefixes: Set<Tag> = []
    }

    /// The owners of some records. Their IDs are hashes, so the sum tells whether all are the same.
    private struct Owners {
        var count: UInt64 = 0
        var sum: UInt64 = 0

        func areAll(_ owner: Tag) -> Bool { sum == count &* owner.bits }
    }

    private struct State {
        var localHost = Tag(bits: 0)
        /// By ``Tag/clients(around:length:of:)``.
        var owners: [Tag: Owners] = [:]
        /// By ``Tag/mac(_:vlan:bridge:)``.
        var formerPorts: [Tag: Tag] = [:]
        var news = News()
    }

    private let state = Mutex(State())

    func setLocalHost(_ host: Tag) { state.withLock { $0.localHost = host } }

    func noteRecord(_ key: EntryKey, from old: EntryRecord?, to new: EntryRecord?) {
        let (removed, added) = (Self.prefixes(of: key, old), Self.prefixes(of: key, new))
        state.withLock { state in
            if let old, let new, old.isOwnedByEntry, new.label.isReservation, old.host == state.localHost,
                new.host != old.host
            {
                state.news.takeovers.insert(key)
            }
            if let new, new.label.isReservation, new.phase == .answered, old?.isOwnedByEntry != false {
                state.news.handedOver.insert(key)
            }
            if let new, new.isOpenedAtEdge, old?.isOpenedAtEdge != true { state.news.opened.append(key) }
            for prefix in added {
                let owners = state.owners[prefix] ?? Owners()
                if owners.count == 0 || !owners.areAll(key.owner) { state.news.prefixes.insert(prefix) }
                state.owners[prefix] = Owners(count: owners.count + 1, sum: owners.sum &+ key.owner.bits)
            }
            for prefix in removed {
                guard let owners = state.owners[prefix], owners.count > 1 else {
                    state.owners[prefix] = nil
                    state.news.prefixes.remove(prefix)
                    continue
                }
                state.owners[prefix] = Owners(count: owners.count - 1, sum: owners.sum &- key.owner.bits)
            }
        }
    }

    /// A workload's address stays with its port, and the server's zone arbitrates between published ports.
    private static func prefixes(of key: EntryKey, _ record: EntryRecord?) -> [Tag] {
        guard let record, !record.phase.hasEnded, !record.traits.contains(.clientOwnsAddress),
            !Transit.isEntry(key.tuple.destination)
        else { return [] }
        // A SYN never continues a moved connection.
        if record.hasNamedEdge, key.tuple.ipProtocol == IPProtocol.tcp { return [] }
        var prefixes: [Tag] = []
        for case .translation(let use) in record.path.rows(after: key.tuple) {
            prefixes += Tag.clientPrefixLengths(key.tuple.family).map {
                .clients(around: key.tuple.source, length: $0, of: use.zone)
            }
        }
        return prefixes
    }

    func noteStation(_ key: StationKey, from old: Tag?, to new: Tag?) {
        if let old { state.withLock { $0.formerPorts[key.tag] = new == nil ? nil : old } }
    }

    func hasOwners(of clients: Tag, besides owner: Tag) -> Bool {
        state.withLock { $0.owners[clients]?.areAll(owner) == false }
    }

    /// The port where a bridge had learned a MAC before its present one.
    package func formerPort(of station: Tag) -> Tag? { state.withLock { $0.formerPorts[station] } }

    package func takeNews() -> News { state.withLock { exchange(&$0.news, with: News()) } }
}

extension EntryRecord {
    /// Whether the client's next packet may come in by another port.
    package var mayMove: Bool { hasNamedEdge || !traits.contains(.clientOwnsAddress) }

    var isOpenedAtEdge: Bool { mayMove && !isClaim && (phase.isHalfOpen || phase == .open) }
}
