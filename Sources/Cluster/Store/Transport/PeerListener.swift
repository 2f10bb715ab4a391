// SPDX-License-Identifier: Apache-2.0
import Consensus
import Linux
import Log
import NIOCore
import NIOPosix
import Synchronization
import TLS
import Topology

/// Accepts the connections of other nodes, and decides which nodes to admit.
final class PeerListener: @unchecked Sendable {  // mutable state is confined to the transport's loop
    private unowned let transport: PeerTransport
    private var socket: (any Channel)?
    private var connections = 0
    private var inbound: [ObjectIdentifier: InboundPeer] = [:]
    /// Addresses of connections whose node hasn't identified itself yet.
    private var unidentified: [ObjectIdentifier: String] = [:]
    /// The latest start of each node according to the cluster's state.
    var epochs: [NodeID: UInt64] = [:]
    /// The starts of each node that has connected.
    private var ledgers: [NodeID: StartLedger] = [:]
    /// The latest refused connections with reasons, newest last.
    private(set) var recentRefusals: [String] = []
    private lazy var refusalLog = RateLimitedLogger(transport.log)

    init(_ transport: PeerTransport) { self.transport = transport }

    func source(of id: NodeID) -> String? { inbound.values.first { $0.isKnown && $0.hello?.from == id }?.source }

    func program(of id: NodeID) -> String? { ledgers[id]?.admitted?.program }

    func listen(host: String, port: Int) -> EventLoopFuture<any Channel> {
        ServerBootstrap(group: transport.loop).serverChannelOption(.backlog, value: 256)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
            .serverChannelOption(PeerTransport.largestSegment.0, value: PeerTransport.largestSegment.1)
            .childChannelOption(.tcpOption(.tcp_nodelay), value: 1)
            .childChannelOption(PeerTransport.userTimeout.0, value: PeerTransport.userTimeout.1)
            .childChannelInitializer { [self] channel in
                channel.eventLoop.makeCompletedFuture { try self.acceptConnection(channel) }
            }
            .bind(host: host, port: port)
            .map { [self] channel in
                socket = channel
                return channel
            }
    }

    private func acceptConnection(_ channel: any Channel) throws {
        let source = channel.remoteAddress?.ipAddress ?? "?"
        guard connections < StoreLimits.inboundConnections, unidentified.count < StoreLimits.unidentifiedConnections,
            unidentified.values.count(where: { $0 == source }) < StoreLimits.unidentifiedConnectionsPerAddress
        else {
            transport.counters.turnedAway += 1
            throw StoreRefusal.busy
        }
        connections += 1
        let decoder = FrameDecoder()
        let peer = InboundPeer(transport, decoder, source: source)
        inbound[ObjectIdentifier(peer)] = peer
        let bound = NIOLoopBound(peer, eventLoop: transport.loop)
        channel.closeFuture.whenComplete { [self] _ in
            connections -= 1
            unidentified[ObjectIdentifier(bound.value)] = nil
        }
        unidentified[ObjectIdentifier(peer)] = source
        try channel.pipeline.syncOperations.addHandlers([
            TLSHandler(transport.credentials.server, .server, handshakeTimeout: StoreLimits.helloTimeout),
            ByteToMessageHandler(decoder), peer,
        ])
    }

    /// Decides whether to accept a node. `answer` gets the reason for a refusal, or `nil`. Refused are other clusters, removed
    /// nodes, old versions, copies and outdated starts. The ``StartLedger`` decides on the latter two.
    func admit(
        _ hello: PeerFrame.Hello, _ identity: PeerIdentity, source: String, _ answer: @escaping (String?) -> Void
    ) {
        transport.loop.preconditionInEventLoop()
        let own = transport.own
        if hello.cluster != own.cluster || identity.cluster != own.cluster {
            return answer("wrong cluster: you belong to \(hello.cluster), this is \(own.cluster)")
        }
        if hello.from != identity.node {
            return answer("you say that you are node \(hello.from), your certificate says \(identity.node)")
        }
        if hello.to != own.node {
            return answer("you expect node \(hello.to), this is \(own.node)")
        }
        if hello.from == own.node {
            return answer(
                PeerRefusal.duplicateID.prefix
                    + "you have the id of this node, \(own.node); wipe your directory and join")
        }
        if transport.removed.contains(hello.from) {
            return answer(
                PeerRefusal.removed.prefix
                    + "\(hello.from) was removed from this cluster; wipe its directory and join as a new node")
        }
        if Transaction.format(ofVersion: hello.program) == nil {
            let reason = Migration.refusal(of: hello.program, by: transport.program)
            return answer("\(reason): install version \(transport.program) on that host, and restart its node")
        }
        let start = StartLedger.Start(
            epoch: hello.epoch, run: hello.run, isStored: hello.isStored, isFresh: hello.isFresh, source: source,
            program: hello.program)
        // After a restart, the earlier run must have ended. Otherwise two hosts use the same id.
        guard let earlier = otherRuns(than: start, of: hello.from).first else {
            return answer(judge(start, of: hello.from, isLastAlive: false))
        }
        earlier.probe { [self] isAlive in answer(judge(start, of: hello.from, isLastAlive: isAlive)) }
    }

    private func otherRuns(than start: StartLedger.Start, of id: NodeID) -> [InboundPeer] {
        inbound.values.filter { $0.isKnown && $0.hello?.from == id && $0.hello?.run != start.run }
    }

    private func evidence(of id: NodeID) -> StartLedger.Evidence {
        .init(host: transport.recordedHost(of: id), resident: transport.resident(of: id), agreed: epochs[id] ?? 0)
    }

    /// Admits a start, or returns the reason for its refusal.
    private func judge(_ start: StartLedger.Start, of id: NodeID, isLastAlive: Bool) -> String? {
        var evidence = evidence(of: id)
        evidence.isLastAlive = isLastAlive
        switch ledgers[id, default: StartLedger()].judge(start, evidence) {
        case .copy:
            // The next attempt succeeds if this is the original after all.
            transport.callBack(id)
            return PeerRefusal.duplicateID.prefix
                + "two hosts run as \(transport.name(of: id)), and the one at \(evidence.host ?? "its address") is "
                + "accepted; on the other one: systemctl disable --now selvage"
        case .outdated(let outdated): return outdated.refusal + "; it restarts and catches up automatically"
        case .admit:
            for earlier in otherRuns(than: start, of: id) { earlier.close() }
            ledgers[id, default: StartLedger()].admit(start)
            if !confirm(id) { transport.callBack(id) }
            return nil
        }
    }

    /// Passes the admitted start of a node on to flow state and gossip, once it is known to be no copy's.
    @discardableResult
    func confirm(_ id: NodeID) -> Bool {
        let evidence = evidence(of: id)
        guard ledgers[id]?.confirm(evidence) == true, let epoch = ledgers[id]?.confirmed?.epoch else { return false }
        let isNews = transport.starts.withLock { $0.updateValue(epoch, forKey: id) != epoch }
        if isNews { transport.onStart?() }
        return true
    }

    func accepted(_ peer: InboundPeer) {
        unidentified[ObjectIdentifier(peer)] = nil
        guard let hello = peer.hello else { return }
        // Close the node's previous connection in this lane. Its path is broken, so its end may never be noticed.
        for old in inbound.values
        where old !== peer && old.hello?.from == hello.from && old.hello?.run == hello.run
            && old.hello?.lane == hello.lane
        {
            old.supersede()
        }
        transport.heard(hello)
        let isNews = transport.sources.withLock { $0.updateValue(peer.source, forKey: hello.from) != peer.source }
        if isNews { transport.onStart?() }
    }

    func refused(source: String, node: NodeID?, _ reason: String) {
        transport.counters.refused += 1
        let who = node.map { "\(transport.name(of: $0)) at \(source)" } ?? source
        let line = printable("refused \(who): \(reason)", limit: RateLimitedLogger.maxMessageBytes)
        // Report repeated refusals only once.
        if recentRefusals.last != line {
            refusalLog.warning("\(line)", key: source, metadata: ["source": "\(source)"])
            recentRefusals.append(line)
            if recentRefusals.count > 20 { recentRefusals.removeFirst() }
        }
    }

    func ended(_ peer: InboundPeer, wasKnown: Bool) {
        inbound[ObjectIdentifier(peer)] = nil
        // The end of the urgent lane is enough: a live node reopens it at once and is heard again.
        if wasKnown, let hello = peer.hello, hello.lane == .urgent { transport.onLost?(hello.from) }
    }

    /// Closes the connections of a node that was removed.
    func forget(_ id: NodeID) {
        ledgers[id] = nil
        transport.sources.withLock { $0[id] = nil }
        for peer in inbound.values where peer.hello?.from == id { peer.close() }
    }

    /// Closes the connections whose certificates a handshake would refuse by now.
    func closeOutdated() {
        for peer in inbound.values {
            guard let validity = peer.validity, let node = peer.hello?.from else { continue }
            if transport.refusal(of: validity, from: node) == nil { continue }
            // A member has a newer certificate, and connects again.
            peer.supersede()
        }
    }

    func stop() {
        socket?.close(promise: nil)
        for peer in inbound.values { peer.close() }
    }
}
