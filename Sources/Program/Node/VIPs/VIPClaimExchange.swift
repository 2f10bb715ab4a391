// SPDX-License-Identifier: Apache-2.0
import Consensus
import HostSide
import Linux
import Store
import Synchronization
import Wire

/// Keeps the nodes' `VIPClaim`s known to each other. A node calls the others when its claims change, when it starts, and when a
/// lost host returns. Request and reply both carry all claims of their sender.
final class VIPClaimExchange: Sendable {
    struct Message: Sendable, Equatable {
        /// Random for each start of a node.
        var run: UInt64
        /// 0: the node hasn't decided yet, and the claims of its last run still count.
        var version: UInt64 = 0
        var claims: [IPAddress: VIPClaim] = [:]
    }

    private struct Peer {
        var message: Message?
        var acknowledged: UInt64?
        var nextCall: UInt64 = 0
    }

    private static let retryNanoseconds: UInt64 = 300_000_000

    private let rpc: PeerClient
    private let own = Mutex(Message(run: .random(in: 0 ... .max)))
    private let peers = Mutex<[NodeID: Peer]>([:])

    init(rpc: PeerClient) { self.rpc = rpc }

    var claims: [NodeID: [IPAddress: VIPClaim]] { peers.withLock { $0.compactMapValues { $0.message?.claims } } }

    func publish(_ claims: [IPAddress: VIPClaim]) {
        own.withLock {
            if $0.version == 0 || $0.claims != claims { ($0.version, $0.claims) = ($0.version + 1, claims) }
        }
    }

    /// Returns the reply.
    @discardableResult
    func receive(_ message: Message, from node: NodeID) -> Message {
        peers.withLock { peers in
            let known = peers[node]?.message.flatMap { $0.run == message.run ? $0.version : nil }
            if message.version > known ?? 0 { peers[node, default: Peer()].message = message }
        }
        return own.withLock { $0 }
    }

    /// Forgets all other nodes, and starts the calls that are due. Returns whether all live nodes have this node's claims.
    @discardableResult
    func synchronize(with live: Set<NodeID>) -> Bool {
        let (message, now) = (own.withLock { $0 }, monotonicNanoseconds())
        return peers.withLock { peers in
            peers = peers.filter { live.contains($0.key) }
            let behind = live.filter { peers[$0]?.acknowledged != message.version }
            for node in behind where now >= peers[node]?.nextCall ?? 0 {
                peers[node, default: Peer()].nextCall = .max
                Task { await call(node, message) }
            }
            return behind.isEmpty
        }
    }

    private func call(_ node: NodeID, _ message: Message) async {
        let reply = try? await rpc.call(node, PeerCalls.vipClaims, message)
        if let reply { receive(reply, from: node) }
        peers.withLock { peers in
            if reply != nil { peers[node]?.acknowledged = message.version }
            peers[node]?.nextCall = reply == nil ? monotonicNanoseconds() + Self.retryNanoseconds : 0
        }
    }

    static let codec = PeerCodec<Message>.binary { out, message in
        out.number(message.run)
        out.number(message.version)
        out.list(Array(message.claims)) { out, entry in
            out.address(entry.key)
            out.number(entry.value.rank)
            out.number(entry.value.hold.rawValue)
        }
    } read: { reader in
        var message = Message(run: try reader.number(), version: try reader.number())
        let entries: [(IPAddress, VIPClaim)] = try reader.list { reader throws(MalformedBytes) in
            (
                try reader.address(),
                VIPClaim(rank: try reader.number(), hold: .init(rawValue: try reader.number()) ?? .firm)
            )
        }
        message.claims = Dictionary(entries.prefix(VIPReadiness.maxAddresses)) { first, _ in first }
        return message
    }
}
