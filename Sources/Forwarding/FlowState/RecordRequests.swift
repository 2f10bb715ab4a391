// SPDX-License-Identifier: Apache-2.0
import Gossip

/// The exchange by which a host that restores a zone learns that it has all records. Pure: callers pass the time.
///
/// The requester repeats ``GossipFrame/publish(request:port:)``. Each peer writes the missing records, waits until the requester
/// has acknowledged its log up to there, and replies with ``GossipFrame/published(request:)``.
package struct RecordRequests {
    /// A request of another host.
    package struct Received: Hashable, Sendable {
        package var peer: PeerID
        var id: UInt64
        /// A tunnel key; 0: all ports on the peer's host.
        package var port: UInt32
    }

    private struct Sent {
        var port: UInt32
        var pending: Set<PeerID>
        var next: UInt64
        var pause = RecordRequests.firstPause
    }

    private struct Progress {
        /// The last log entry once the records were written.
        var head: UInt64?
        var isAnswered = false
        var lastAsked: UInt64
    }

    private var sent: [UInt64: Sent] = [:]
    private var received: [Received: Progress] = [:]
    private var lastID: UInt64 = 0

    private static let firstPause: UInt64 = 4_000_000
    private static let longestPause: UInt64 = 50_000_000
    /// A request that isn't repeated for so long was completed or given up.
    private static let memoryNanoseconds: UInt64 = 2_000_000_000
    /// Further requests are ignored until they are repeated.
    private static let maxReceived = 4096

    // MARK: - The requester

    /// Returns the request's ID. It comes from the clock, so that it differs from those before a restart.
    mutating func begin(port: UInt32, peers: Set<PeerID>, now: UInt64) -> UInt64 {
        lastID = max(now, lastID + 1)
        sent[lastID] = Sent(port: port, pending: peers, next: now)
        return lastID
    }

    mutating func cancel(_ id: UInt64) { sent[id] = nil }

    func pendingPeers(of id: UInt64) -> Set<PeerID> { sent[id]?.pending ?? [] }

    mutating func noteAnswer(to id: UInt64, from peer: PeerID) { sent[id]?.pending.remove(peer) }

    // MARK: - Its peers

    /// Returns whether the request still waits for its records.
    mutating func note(_ request: Received, now: UInt64) -> Bool {
        guard received[request] != nil || received.count < Self.maxReceived else { return false }
        received[request] = Progress(head: received[request]?.head, lastAsked: now)
        return received[request]?.head == nil
    }

    var waiting: [Received] { received.filter { $0.value.head == nil }.map(\.key) }

    mutating func notePublished(_ requests: [Received], head: UInt64) {
        for request in requests { received[request]?.head = head }
    }

    // MARK: - Both

    var isIdle: Bool { sent.isEmpty && received.isEmpty }

    var nextDue: UInt64 { sent.values.lazy.filter { !$0.pending.isEmpty }.map(\.next).min() ?? .max }

    /// The frames to send now.
    mutating func frames(now: UInt64, hasAcknowledged: (PeerID, _ entry: UInt64) -> Bool) -> [(PeerID, GossipFrame)] {
        var frames: [(PeerID, GossipFrame)] = []
        for (id, request) in sent.sorted(by: { $0.key < $1.key }) where request.next <= now {
            frames += request.pending.sorted().map { ($0, .publish(request: id, port: request.port)) }
            sent[id]?.next = now + request.pause
            sent[id]?.pause = min(request.pause * 3 / 2, Self.longestPause)
        }
        received = received.filter { now < $0.value.lastAsked + Self.memoryNanoseconds }
        for (request, progress) in received.sorted(by: { ($0.key.id, $0.key.peer) < ($1.key.id, $1.key.peer) }) {
            guard !progress.isAnswered, let head = progress.head, hasAcknowledged(request.peer, head) else { continue }
            frames.append((request.peer, .published(request: request.id)))
            received[request]?.isAnswered = true
        }
        return frames
    }
}
