// SPDX-License-Identifier: Apache-2.0
import Gossip
import Synchronization
import Wire

/// Peers that recently requested a connection that this host didn't know. Such a peer drops the connection's packets for a
/// while before it asks again. If the connection starts here meanwhile, because a client reuses its ports, these peers must
/// learn of it first.
final class RecentRequesters: Sendable {
    private struct Asked {
        var recent: [Tag: [PeerID]] = [:]
        var older: [Tag: [PeerID]] = [:]
        var turnsAt: UInt64 = 0

        /// Drops the older generation and starts a new one when the time is over. So entries last for one to two periods, and
        /// expiry needs no search.
        mutating func turn(_ now: UInt64) {
            guard now >= turnsAt else { return }
            older = now < turnsAt &+ StateLimits.askedNanoseconds ? recent : [:]
            recent = [:]
            turnsAt = now &+ StateLimits.askedNanoseconds
        }
        var isEmpty: Bool { recent.isEmpty && older.isEmpty }
    }
    private let asked = Mutex(Asked())
    /// Whether there are any entries. Each new connection checks this, so it must be cheap.
    private let isUsed = Atomic<Bool>(false)

    /// Remembers a peer's request. Returns the number of connections that found no room.
    func note(_ peer: PeerID, _ tags: Set<Tag>, now: UInt64) -> Int {
        if tags.isEmpty { return 0 }
        return asked.withLock { asked in
            asked.turn(now)
            var left = 0
            for tag in tags {
                if let peers = asked.recent[tag] {
                    if !peers.contains(peer) { asked.recent[tag]?.append(peer) }
                } else if asked.recent.count < StateLimits.askedEntries {
                    asked.recent[tag] = [peer]
                } else {
                    left += 1
                }
            }
            isUsed.store(true, ordering: .relaxed)
            return left
        }
    }

    func find(_ tags: Set<Tag>, now: UInt64) -> [PeerID] {
        guard isUsed.load(ordering: .relaxed) else { return [] }
        return asked.withLock { asked in
            asked.turn(now)
            var peers: [PeerID] = []
            for tag in tags {
                for peer in (asked.recent.removeValue(forKey: tag) ?? []) + (asked.older.removeValue(forKey: tag) ?? [])
                where !peers.contains(peer) { peers.append(peer) }
            }
            if asked.isEmpty { isUsed.store(false, ordering: .relaxed) }
            return peers
        }
    }
}
