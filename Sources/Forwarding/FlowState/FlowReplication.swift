// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Gossip
import Linux
import Synchronization
import Wire

/// Sends datagrams to other nodes. They may be lost, reordered or duplicated.
package protocol StateTransport: Sendable {
    /// Bytes that a datagram leaves free at its start for the transport's header.
    var headroom: Int { get }
    /// Sends a datagram whose payload starts after ``headroom`` bytes. Called on packet threads and the replication's thread,
    /// so it must not wait.
    func send(_ datagram: consuming [UInt8], to peer: PeerID)
    /// Delivers the datagrams that have arrived, on the caller's thread. Returns the number of all that were ever delivered.
    func receiveWaiting() -> UInt64
}

extension StateTransport {
    package var headroom: Int { 0 }
    package func receiveWaiting() -> UInt64 { 0 }
}

/// Counters of replication.
package struct ReplicationCounters: Sendable, Equatable {
    /// Datagrams with rows that were sent ahead of a packet, one for each peer.
    package var pushed: UInt64 = 0
    package var datagrams: UInt64 = 0
    /// Bytes in `datagrams`, without headers and encryption.
    package var bytes: UInt64 = 0
    package var malformed: UInt64 = 0
    /// Requests of this host for state that a packet lacks.
    package var wanted: UInt64 = 0
    /// Requests of other hosts that this host could answer.
    package var found: UInt64 = 0
    /// Unknown connections whose requester wasn't remembered because ``RecentRequesters`` was full. The requester then
    /// learns of the connection together with all others.
    package var forgottenRequesters: UInt64 = 0
}

/// Replicates what a ``StateTable`` learns to the other nodes, and merges what they send.
///
/// State travels before the packet. A new connection goes at once to the hosts that may see its next packet. All others receive
/// it when it is answered, or a flood of packets would load every host.
///
/// Has no thread and no socket. Its owner calls ``receive(_:from:now:)`` for each datagram and ``step(now:)`` when due.
package final class FlowReplication: Sendable {
    package let table: StateTable
    private let transport: any StateTransport
    /// Called with the tags of changed state: flows with these tags must be decided again.
    private let onNews: @Sendable (Set<Tag>) -> Void
    /// Called with the tags of a request once all other hosts have replied. What is still missing, no host knows.
    private let onUnknown: @Sendable (Set<Tag>) -> Void
    /// Called when tables must be compared with a peer.
    private let onCompare: @Sendable (PeerID) -> Void
    /// Called on packet threads when something waits to be sent, and ``step(now:)`` is due soon.
    private let onPending: @Sendable () -> Void
    private let counted = Mutex(ReplicationCounters())
    private let catchUp = Mutex(CatchUp())
    private let flushes = Mutex(Flushing())
    private let recentRequesters = RecentRequesters()
    private let recordRequests = Mutex(RecordRequests())

    private struct Flushing {
        /// Delay before new rows are sent to all, so that they share datagrams, nanoseconds.
        var gather = ReplicatorOptions().gather
        /// Time of the next flush to all peers.
        var due: UInt64?
        /// Open requests. They are repeated in case they were lost.
        var wants: [Want] = []
        var nextWant: UInt64 { wants.reduce(.max) { min($0, $1.next) } }
    }
    private struct Want {
        var keys: [UInt8]
        var receipt: Tag
        var tags: Set<Tag>
        /// Peers that have not yet replied.
        var peers: [PeerID]
        var next: UInt64
        var pause = FlowReplication.firstPause
    }
    /// Delays before a request is repeated, nanoseconds. Each is twice the last.
    private static let firstPause: UInt64 = 5_000_000
    private static let longestPause: UInt64 = 160_000_000
    /// Time for which a silent peer is still awaited. After a short partition, its next datagram may be a second away.
    private static let silenceGrace: UInt64 = 3_000_000_000

    package init(
        _ table: StateTable, over transport: any StateTransport,
        onNews: @escaping @Sendable (Set<Tag>) -> Void, onUnknown: @escaping @Sendable (Set<Tag>) -> Void = { _ in },
        onCompare: @escaping @Sendable (PeerID) -> Void,
        onPending: @escaping @Sendable () -> Void = {}
    ) {
        self.table = table
        self.transport = transport
        self.onNews = onNews
        self.onUnknown = onUnknown
        self.onCompare = onCompare
        self.onPending = onPending
    }

    package func setPeers(_ peers: Set<PeerID>) {
        let gather = table.replicationLog.replicator.withLock { replicator in
            replicator.setPeers(peers)
            return replicator.gather
        }
        flushes.withLock { $0.gather = gather }
        catchUp.withLock { $0.setPeers(peers) }
        onPending()
    }

    /// Resets the channel to a peer that restarted.
    package func began(_ peer: PeerID) {
        table.replicationLog.replicator.withLock { $0.began(peer) }
        onPending()
    }

    package var counters: ReplicationCounters { counted.withLock { $0 } }
    package func status(of peer: PeerID) -> ChannelStatus? {
        table.replicationLog.replicator.withLock { $0.status(of: peer) }
    }

    /// See ``CatchUp/isCaughtUp``.
    package var isCaughtUp: Bool { catchUp.withLock { $0.isCaughtUp } }
    /// See ``CatchUp/mayPickUp(now:)``.
    package func mayPickUp(now: UInt64) -> Bool { catchUp.withLock { $0.mayPickUp(now: now) } }
    package func comparedInFull(with peer: PeerID, now: UInt64) {
        // From now on, queries don't wait for silent peers.
        if status(of: peer)?.heard == nil { noteContact(with: peer, now: now) }
        catchUp.withLock { $0.compared(peer, now: now) }
        table.recordRequestNews.closure?()
    }
    /// Whether this host has compared its tables with a peer since its start.
    package func hasCompared(with peer: PeerID) -> Bool { catchUp.withLock { $0.hasCompared(peer) } }
    /// Has the tables compared with a peer's soon.
    package func requestComparison(with peer: PeerID) { onCompare(peer) }
    /// Marks this host as caught up, because there is no host to compare its tables with.
    package func setCaughtUp() { catchUp.withLock { $0.giveUp() } }

    // MARK: - Sending

    /// Replicates new log entries: at once to `peers`, which may see the next packet, and to all with the next flush.
    package func replicate(_ newEntries: NewLogEntries, first peers: [PeerID], now: UInt64) {
        if newEntries.isEmpty { return }
        if !peers.isEmpty {
            newEntries.forEachRange { range in
                let rows = table.rows(of: range, isPush: true, now: now)
                for peer in peers where !rows.isEmpty {
                    let number = table.replicationLog.replicator.withLock { $0.push(range, to: peer, now: now) }
                    if let number { send(.rows(number: number, bytes: rows), to: peer, isPush: true) }
                }
            }
        }
        let isFirst = flushes.withLock { flushes in
            guard flushes.due == nil else { return false }
            flushes.due = now &+ flushes.gather
            return true
        }
        if isFirst { onPending() }
    }

    /// Requests state that a packet needs from all other hosts.
    ///
    /// - Parameters:
    ///   - keys: concatenated results of ``key(ofConnection:zone:)`` and ``key(ofTranslation:zone:)``.
    ///   - tags: the tags of these keys.
    package func want(_ keys: [UInt8], _ tags: Set<Tag>, from peers: [PeerID], now: UInt64) {
        counted.withLock { $0.wanted &+= 1 }
        // Register the request before it is sent: peers may answer at once.
        let want = Want(
            keys: keys, receipt: Self.receipt(for: keys), tags: tags, peers: peers, next: now &+ Self.firstPause)
        flushes.withLock { $0.wants.append(want) }
        for peer in peers { send(.wanted(keys), to: peer) }
        onPending()
    }

    private func askAgain(_ now: UInt64) {
        let due = flushes.withLock { flushes -> [Want] in
            let due = flushes.wants.filter { $0.next <= now }
            if !due.isEmpty { flushes.wants.removeAll { $0.next <= now } }
            return due
        }
        for var want in due {
            guard !awaited(among: Set(want.peers), now: now).isEmpty else {
                onUnknown(want.tags)
                continue
            }
            if want.pause < Self.longestPause {
                want.pause *= 2
                want.next = now &+ want.pause
                flushes.withLock { [want] in $0.wants.append(want) }
            }
            for peer in want.peers { send(.wanted(want.keys), to: peer) }
        }
    }

    /// Leaves out peers that have gone silent. A host that has just started can't tell yet which those are.
    private func awaited(among peers: Set<PeerID>, now: UInt64) -> Set<PeerID> {
        guard mayPickUp(now: now) else { return peers }
        return table.replicationLog.replicator.withLock { replicator in
            peers.filter { replicator.hears($0, now: now - min(now, Self.silenceGrace)) }
        }
    }

    /// Ends the unknown tags of a reply, to say that the peer has sent all that it has.
    private static func receipt(for keys: [UInt8]) -> Tag {
        // FNV-1a.
        Tag(bits: keys.reduce(0xcbf2_9ce4_8422_2325) { ($0 ^ UInt64($1)) &* 0x100_0000_01b3 })
    }

    /// Notes a peer's reply to requests. Their packets stop waiting when the last awaited peer has replied.
    private func note(unknown tags: Set<Tag>, from peer: PeerID, now: UInt64) {
        func isAnswered(_ want: Want) -> Bool { tags.contains(want.receipt) || want.tags.isSubset(of: tags) }
        let left = flushes.withLock { flushes -> Set<PeerID> in
            var left: Set<PeerID> = []
            for place in flushes.wants.indices where isAnswered(flushes.wants[place]) {
                flushes.wants[place].peers.removeAll { $0 == peer }
                left.formUnion(flushes.wants[place].peers)
            }
            return left
        }
        let awaited = awaited(among: left, now: now)
        let given = flushes.withLock { flushes -> Set<Tag> in
            var given: Set<Tag> = []
            for place in flushes.wants.indices.reversed()
            where isAnswered(flushes.wants[place]) && awaited.isDisjoint(with: flushes.wants[place].peers) {
                given.formUnion(flushes.wants.remove(at: place).tags)
            }
            return given
        }
        if !given.isEmpty { onUnknown(given) }
    }

    /// Peers that asked for this connection just before it existed. They drop its packets, so replicate it to them first.
    package func recentRequesters(of tags: Set<Tag>, now: UInt64) -> [PeerID] { recentRequesters.find(tags, now: now) }

    /// Encodes a connection's key for ``want(_:_:from:now:)``.
    package static func key(ofConnection tuple: ConnectionTuple, zone: Tag) -> [UInt8] {
        var out = ByteWriter()
        ConnectionKey(tuple: tuple, zone: zone).write(.connection, into: &out)
        return out.bytes
    }

    /// Encodes a translated connection's key for ``want(_:_:from:now:)``.
    package static func key(ofTranslation tuple: ConnectionTuple, zone: Tag) -> [UInt8] {
        var out = ByteWriter()
        ConnectionKey(tuple: tuple, zone: zone).write(.translation, into: &out)
        return out.bytes
    }

    /// Encodes a query for ``want(_:_:from:now:)``.
    package static func key(of query: EntryQuery) -> [UInt8] {
        var out = ByteWriter()
        query.write(into: &out)
        return out.bytes
    }

    // MARK: - Record requests

    /// Asks peers to publish the connections of a port, until the request is canceled. See ``RecordRequests``.
    package func requestRecords(of port: UInt32, from peers: Set<PeerID>, now: UInt64) -> UInt64 {
        defer { onPending() }
        return recordRequests.withLock { $0.begin(port: port, peers: peers, now: now) }
    }

    package func pendingPeers(of request: UInt64) -> Set<PeerID> {
        recordRequests.withLock { $0.pendingPeers(of: request) }
    }
    package func cancel(request: UInt64) { recordRequests.withLock { $0.cancel(request) } }

    /// The requests of other hosts whose records this host has yet to write.
    package var waitingRequests: [RecordRequests.Received] { recordRequests.withLock { $0.waiting } }

    package func notePublished(_ requests: [RecordRequests.Received], now: UInt64) {
        // Few hosts know a connection without a reply. The requester would give it another source port, or refuse its reply.
        let (log, requesters) = (table.replicationLog, Set(requests.map(\.peer)).sorted())
        for entries in table.translations.logUnanswered(in: log) + table.connections.logUnanswered(in: log) {
            replicate(entries, first: requesters, now: now)
        }
        let head = table.head
        recordRequests.withLock { $0.notePublished(requests, head: head) }
        sendRecordRequests(now)
        onPending()
    }

    private func sendRecordRequests(_ now: UInt64) {
        let frames = recordRequests.withLock { requests in
            requests.isIdle
                ? []
                : requests.frames(now: now) { peer, entry in
                    table.replicationLog.replicator.withLock { $0.hasAcknowledged(peer, through: entry) }
                }
        }
        for (peer, frame) in frames { send(frame, to: peer) }
    }

    // MARK: - Datagrams

    package func send(_ message: MembershipMessage, to peer: PeerID) { send(.membership(message), to: peer) }

    private func send(_ frame: GossipFrame, _ more: GossipFrame? = nil, to peer: PeerID, isPush: Bool = false) {
        let headroom = transport.headroom
        var out = ByteWriter(headroom: headroom)
        frame.encode(into: &out)
        more?.encode(into: &out)
        let datagram = out.finish()
        counted.withLock { counted in
            if isPush { counted.pushed &+= 1 }
            counted.datagrams &+= 1
            counted.bytes &+= UInt64(datagram.count - headroom)
        }
        transport.send(datagram, to: peer)
    }

    // MARK: - Receiving

    /// See ``StateTransport/receiveWaiting()``.
    package func receiveWaiting() -> UInt64 { transport.receiveWaiting() }

    /// Handles a datagram from a peer that the transport authenticated.
    /// - Parameter onMembership: gets the messages of the membership protocol, which shares the datagrams.
    package func receive(
        _ bytes: [UInt8], from peer: PeerID, now: UInt64,
        onMembership: (PeerID, MembershipMessage) -> Void = { _, _ in }
    ) {
        let frames: [GossipFrame]
        do throws(MalformedBytes) { frames = try GossipFrame.decode(bytes) } catch { return spoil() }
        var news: Set<Tag> = []
        for frame in frames {
            switch frame {
            case .rows(let number, let rows):
                let isNew = table.replicationLog.replicator.withLock {
                    $0.received(number: number, from: peer, now: now)
                }
                if isNew { merge(rows, now, &news) }
            case .found(let rows): merge(rows, now, &news)
            case .wanted(let keys):
                noteContact(with: peer, now: now)
                do throws(MalformedBytes) {
                    var unknown: Set<Tag> = []
                    let rows = try table.find(keys, now: now, unknown: &unknown)
                    let forgotten = recentRequesters.note(peer, unknown, now: now)
                    if forgotten > 0 { counted.withLock { $0.forgottenRequesters &+= UInt64(forgotten) } }
                    // A host that has just started can't tell whether state is unknown to all.
                    let rest: GossipFrame? =
                        isCaughtUp ? .unknown(unknown.map(\.bits) + [Self.receipt(for: keys).bits]) : nil
                    if !rows.isEmpty {
                        counted.withLock { $0.found &+= 1 }
                        send(.found(rows), rest, to: peer)
                    } else if let rest {
                        send(rest, to: peer)
                    }
                } catch { spoil() }
            case .unknown(let tags):
                // The rows of the same datagram come first.
                if !news.isEmpty { onNews(exchange(&news, with: [])) }
                note(unknown: Set(tags.map(Tag.init(bits:))), from: peer, now: now)
            case .membership(let message): onMembership(peer, message)
            case .clock(let milliseconds): table.follow(clock: milliseconds, now: now)
            case .heads, .missing, .forgotten:
                perform(table.replicationLog.replicator.withLock { $0.received(frame, from: peer, now: now) }, now)
                sendRecordRequests(now)
            case .publish(let id, let port):
                // A peer that has just started must count as heard, or it gets no rows.
                noteContact(with: peer, now: now)
                let request = RecordRequests.Received(peer: peer, id: id, port: port)
                if recordRequests.withLock({ $0.note(request, now: now) }) { table.recordRequestNews.closure?() }
                sendRecordRequests(now)
            case .published(let id):
                recordRequests.withLock { $0.noteAnswer(to: id, from: peer) }
                table.recordRequestNews.closure?()
            }
        }
        if !news.isEmpty { onNews(news) }
    }

    private func merge(_ rows: [UInt8], _ now: UInt64, _ news: inout Set<Tag>) {
        do throws(MalformedBytes) { try table.merge(rows, now: now, &news) } catch { spoil() }
    }

    private func noteContact(with peer: PeerID, now: UInt64) {
        table.replicationLog.replicator.withLock { $0.noteContact(with: peer, now: now) }
    }

    private func spoil() { counted.withLock { $0.malformed &+= 1 } }

    // MARK: - Time

    /// Does the work that is due.
    ///
    /// - Returns: the time when more is due.
    package func step(now: UInt64) -> UInt64 {
        let isDue = flushes.withLock { flushes in
            guard let due = flushes.due, due <= now else { return false }
            flushes.due = nil
            return true
        }
        askAgain(now)
        if isDue { perform(table.replicationLog.replicator.withLock { $0.flush(now: now) }, now) }
        let (effects, next, isPending) = table.replicationLog.replicator.withLock { replicator in
            let effects = replicator.tick(now: now)
            return (effects, replicator.nextDue, replicator.isPending(now: now))
        }
        perform(effects, now)
        sendRecordRequests(now)
        let nextRequest = recordRequests.withLock { $0.nextDue }
        return flushes.withLock { flushes in
            // Rows that exceeded a limit of this flush go with the next one.
            if isPending, flushes.due == nil { flushes.due = now &+ flushes.gather }
            return min(next, flushes.due ?? .max, flushes.nextWant, nextRequest)
        }
    }

    private func perform(_ effects: [Replicator.Effect], _ now: UInt64) {
        // Encode rows only once: most peers get the same.
        var written: [Range<UInt64>: [UInt8]] = [:]
        for effect in effects {
            switch effect {
            case .rows(let peer, let number, let entries, let isPush):
                // Send the datagram even if no rows are left: the peer waits for its number.
                let bytes =
                    (isPush ? nil : written[entries]) ?? table.rows(of: entries, isPush: isPush, now: now)
                if !isPush { written[entries] = bytes }
                send(.rows(number: number, bytes: bytes), to: peer)
            case .frame(let peer, let heads) where heads.isHeads:
                // Heads go out at least once a second. So each host knows all clocks, and stamps new rows later than all that it knows.
                send(heads, .clock(table.clock(now: now)), to: peer)
            case .frame(let peer, let frame): send(frame, to: peer)
            case .compare(let peer): onCompare(peer)
            }
        }
    }
}
