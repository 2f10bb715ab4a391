// SPDX-License-Identifier: Apache-2.0
import Gossip
import Linux
import Synchronization

/// Sends datagrams by UDP, and over TLS as well to peers that UDP may not reach (see ``DatagramWatch``). Replication ignores what
/// arrives twice. So a closed port or a missing secret slows flow state down, but doesn't stop it.
package final class StateStream: StateTransport {
    /// Outcome of a request over TLS.
    package enum Outcome: Sendable, Equatable {
        /// The peer took the batch, and tells whether it has the secret for datagrams.
        case taken(hasSecret: Bool)
        case unreachable
    }

    /// State of the way to a peer.
    package struct Status: Sendable {
        package var fault: DatagramWatch.Fault?
        package var isAnswering: Bool
        package var outcome: Outcome?
    }

    private struct Peer {
        var epoch: UInt64
        var watch: DatagramWatch
        var queue: [[UInt8]] = []
        var queuedBytes = 0
        /// Whether a task sends the queue. There is one at most, which keeps the order.
        var isSending = false
        var outcome: Outcome?
        /// End of the pause after a request that failed.
        var pausedUntil: UInt64 = 0
    }
    private struct State {
        var peers: [PeerID: Peer] = [:]
        var nextCheck: UInt64 = 0
        var counts = (sent: UInt64(0), dropped: UInt64(0))
    }

    private static let checkNanoseconds: UInt64 = 100_000_000
    private static let pauseNanoseconds: UInt64 = 500_000_000

    private let datagrams: any StateTransport
    private let epoch: UInt64
    private let request: @Sendable (PeerID, [UInt8]) async -> Outcome
    private let state = Mutex(State())
    /// Whether any peer gets datagrams over TLS. That is rare, so senders usually need no lock.
    private let isUsed = Atomic<Bool>(false)

    /// - Parameters:
    ///   - epoch: this node's start.
    ///   - request: sends the bytes of a ``StreamBatch`` to a peer.
    package init(
        beside datagrams: any StateTransport, epoch: UInt64,
        request: @escaping @Sendable (PeerID, [UInt8]) async -> Outcome
    ) {
        self.datagrams = datagrams
        self.epoch = epoch
        self.request = request
    }

    package func receiveWaiting() -> UInt64 { datagrams.receiveWaiting() }

    /// Sets the peers with their starts.
    package func setPeers(_ epochs: [PeerID: UInt64], now: UInt64) {
        state.withLock { state in
            state.peers = state.peers.filter { epochs[$0.key] != nil }
            for (id, epoch) in epochs {
                let fresh = Peer(epoch: epoch, watch: DatagramWatch(now: now))
                guard let known = state.peers[id] else {
                    state.peers[id] = fresh
                    continue
                }
                guard known.epoch != epoch else { continue }
                state.peers[id] = fresh
                state.peers[id]?.isSending = known.isSending
            }
        }
    }

    package func statuses(now: UInt64) -> [PeerID: Status] {
        state.withLock { state in
            state.peers.mapValues {
                Status(
                    fault: $0.watch.fault(now: now), isAnswering: $0.watch.isAnswering(now: now), outcome: $0.outcome)
            }
        }
    }

    /// Datagrams that peers took over TLS, and those that found no room in a queue.
    package var counts: (sent: UInt64, dropped: UInt64) { state.withLock { $0.counts } }

    // MARK: - Receiving

    /// Records that a datagram arrived by UDP.
    package func noteDatagram(from peer: PeerID, now: UInt64) {
        state.withLock { $0.peers[peer]?.watch.noteDatagram(now: now) }
    }

    /// Takes a batch that arrived over TLS. Returns its datagrams, or none if it is from or for another run.
    package func receive(_ batch: StreamBatch, from peer: PeerID, now: UInt64) -> [[UInt8]] {
        state.withLock { state in
            guard state.peers[peer]?.epoch == batch.senderEpoch, batch.receiverEpoch == epoch else { return [] }
            state.peers[peer]?.watch.noteAnswer(now: now)
            state.peers[peer]?.watch.noteReport(batch.reception, now: now)
            state.peers[peer]?.pausedUntil = 0
            isUsed.store(true, ordering: .relaxed)
            return batch.datagrams
        }
    }

    /// Looks for peers whose datagrams are overdue. Call it before each step of the replication: it needs no timer of its own.
    package func check(now: UInt64, channel: (PeerID) -> ChannelStatus?) {
        let due: [PeerID] = state.withLock { state in
            guard now >= state.nextCheck else { return [] }
            state.nextCheck = now + Self.checkNanoseconds
            return Array(state.peers.keys)
        }
        if due.isEmpty { return }
        let channels = due.map { ($0, channel($0)) }
        state.withLock { state in
            for case (let id, let channel?) in channels {
                state.peers[id]?.watch.check(sent: channel.sent, acknowledged: channel.acknowledged, now: now)
            }
            isUsed.store(state.peers.values.contains { $0.watch.usesStream(now: now) }, ordering: .relaxed)
        }
    }

    // MARK: - Sending

    package var headroom: Int { datagrams.headroom }

    package func send(_ datagram: consuming [UInt8], to peer: PeerID) {
        if isUsed.load(ordering: .relaxed) { enqueue(datagram, for: peer) }
        datagrams.send(datagram, to: peer)
    }

    private func enqueue(_ datagram: [UInt8], for id: PeerID) {
        let now = monotonicNanoseconds()
        let headroom = headroom
        let begins = state.withLock { state in
            guard let place = state.peers.index(forKey: id), state.peers.values[place].watch.usesStream(now: now),
                now >= state.peers.values[place].pausedUntil
            else { return false }
            guard state.peers.values[place].queuedBytes + datagram.count <= StateLimits.streamedBytes else {
                state.counts.dropped &+= 1
                return false
            }
            state.peers.values[place].queue.append(Array(datagram.dropFirst(headroom)))
            state.peers.values[place].queuedBytes += datagram.count
            return !exchange(&state.peers.values[place].isSending, with: true)
        }
        if begins { Task { await drain(id) } }
    }

    private func drain(_ id: PeerID) async {
        while let batch = takeBatch(for: id) {
            let outcome = await request(id, batch.bytes)
            let now = monotonicNanoseconds()
            state.withLock { state in
                guard var peer = state.peers[id], peer.epoch == batch.receiverEpoch else { return }
                peer.outcome = outcome
                if case .taken = outcome {
                    peer.watch.noteAnswer(now: now)
                    state.counts.sent &+= UInt64(batch.datagrams.count)
                } else {
                    peer.queue = []
                    peer.queuedBytes = 0
                    peer.pausedUntil = now + Self.pauseNanoseconds
                }
                state.peers[id] = peer
            }
        }
    }

    /// Empties a peer's queue. `nil` if it was empty, which ends the task.
    private func takeBatch(for id: PeerID) -> StreamBatch? {
        state.withLock { state in
            guard let peer = state.peers[id] else { return nil }
            state.peers[id]?.queue = []
            state.peers[id]?.queuedBytes = 0
            state.peers[id]?.isSending = !peer.queue.isEmpty
            guard !peer.queue.isEmpty else { return nil }
            return StreamBatch(
                senderEpoch: epoch, receiverEpoch: peer.epoch,
                reception: peer.watch.reception(now: monotonicNanoseconds()), datagrams: peer.queue)
        }
    }
}
