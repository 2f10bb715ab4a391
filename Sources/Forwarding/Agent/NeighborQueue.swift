// SPDX-License-Identifier: Apache-2.0
import Datapath
import FlowTables
import Wire

/// Neighbors that are being queried, and the packets that wait for them. If a neighbor doesn't answer, its packets are simulated again,
/// which yields ICMP errors. Pure: callers pass the time.
struct NeighborQueue {
    /// A waiting packet, and the place where its simulation starts again.
    struct Parked {
        enum Origin: Equatable {
            case ingress(Tag)
            case leaving(Tag, isRouted: Bool, answers: [ConnectionUse])
        }
        var packet: OwnedPacket
        var origin: Origin
    }
    struct Query: Hashable {
        var address: IPAddress
        /// Tag of the router port whose network the neighbor is in.
        var port: Tag

        var tag: Tag { .neighbor(address, port: port) }
    }
    private struct Waiting {
        var packets: [Parked] = []
        var asked = 0
        var nextAsk: UInt64
    }
    /// An action that is due.
    enum Due {
        case ask(Query)
        /// The neighbor didn't answer. These packets have to be simulated again.
        case unreachable(Query, [Parked])
    }

    private var entries: [Query: Waiting] = [:]
    private var queries: [Tag: Query] = [:]
    /// Number of queries by router port. A scan of the addresses behind one port must not use up the capacity of the others.
    private var queriesOfPort: [Tag: Int] = [:]
    private(set) var count = 0
    var queryCount: Int { entries.count }

    /// Starts to wait for a neighbor, unless that is under way. Returns false if there is no room.
    mutating func watch(_ query: Query, now: UInt64) -> Bool {
        if entries[query] != nil { return true }
        guard queriesOfPort[query.port, default: 0] < AgentLimits.queriesPerPort,
            entries.count < AgentLimits.queriesPerThread
        else { return false }
        queriesOfPort[query.port, default: 0] += 1
        queries[query.tag] = query
        entries[query] = Waiting(nextAsk: now &+ AgentLimits.askIntervalNanoseconds)
        return true
    }

    /// Parks a packet. Returns false if there is no room.
    mutating func park(_ parked: Parked, for query: Query, now: UInt64) -> Bool {
        guard watch(query, now: now), count < AgentLimits.parkedPerThread,
            entries[query]?.packets.count ?? 0 < AgentLimits.parkedPerNeighbor
        else { return false }
        entries[query]?.packets.append(parked)
        count += 1
        return true
    }

    /// Whether to query the neighbor right away. That is so only once; ``due(now:)`` schedules the repetitions. So a neighbor is queried at
    /// most once a second, however many packets need it (RFC 1122 section 2.3.2.1).
    mutating func shouldAsk(_ query: Query) -> Bool {
        guard entries[query]?.asked == 0 else { return false }
        entries[query]?.asked = 1
        return true
    }

    /// Takes out the packets that waited for one of the tags' neighbors.
    mutating func take(_ tags: Set<Tag>) -> [Parked] {
        if entries.isEmpty { return [] }
        var taken: [Parked] = []
        if tags.count < entries.count {
            for tag in tags { if let query = queries[tag] { taken += remove(query) } }
        } else {
            for (tag, query) in queries where tags.contains(tag) { taken += remove(query) }
        }
        return taken
    }

    private mutating func remove(_ query: Query) -> [Parked] {
        guard let waiting = entries.removeValue(forKey: query) else { return [] }
        queries[query.tag] = nil
        queriesOfPort.countDown(query.port)
        count -= waiting.packets.count
        return waiting.packets
    }

    /// Takes out all packets. Queries continue, because flows may wait for them, too.
    mutating func takeAll() -> [Parked] {
        let all = entries.values.flatMap(\.packets)
        for query in entries.keys { entries[query]?.packets.removeAll() }
        count = 0
        return all
    }

    /// Takes the actions that are due.
    mutating func due(now: UInt64) -> [Due] {
        if entries.isEmpty { return [] }
        var due: [Due] = []
        for (query, waiting) in entries where waiting.nextAsk <= now {
            if waiting.asked >= AgentLimits.asks {
                due.append(.unreachable(query, remove(query)))
            } else {
                entries[query]?.asked += 1
                entries[query]?.nextAsk = now &+ AgentLimits.askIntervalNanoseconds
                due.append(.ask(query))
            }
        }
        return due
    }
}

extension OwnedPacket {
    /// Parses the frame again. Ingress port and tunnel aren't in the frame, so they are kept.
    func parsed<Result>(_ body: (borrowing UpcallPacket) -> Result) -> Result {
        var frame = bytes
        return frame.withUnsafeMutableBytes { bytes in
            var layout = PacketLayout()
            var parsed = FlowKey(parsing: UnsafeRawBufferPointer(bytes).bytes, layout: &layout)
            // The first seven words hold tunnel and port, see ``FlowKey``.
            for word in 0..<7 { parsed.words[word] = key.words[word] }
            if let match = key.trackingMatch { parsed.trackingMatch = match }
            let length = layer3Length(layout, frameLength: bytes.count, offload: offload)
            return body(
                UpcallPacket(cookie: 0, key: parsed, layout: layout, bytes: bytes, offload: offload, length: length))
        }
    }
}
