// SPDX-License-Identifier: Apache-2.0
import Consensus
import Linux
import NIOCore
import NIOPosix
import Synchronization
import TLS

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
    /// The latest start of each node that has connected.
    private var latestStarts: [NodeID: (epoch: UInt64, run: UInt64, program: String)] = [:]
    /// The latest refused connections with reasons, newest last.
    private(set) var recentRefusals: [String] = []
    private var logBudget = LogBudget()

    init(_ transport: PeerTransport) { self.transport = transport }

    func program(of id: NodeID) -> String? { latestStarts[id]?.program }

    func listen(host: String, port: Int) -> EventLoopFuture<any Channel> {
        ServerBootstrap(group: transport.loop).serverChannelOption(.backlog, value: 256)
            .serverChannelOption(.socketOption(.so_reuseaddr), value: 1)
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
    /// nodes, copied ids and restored disks. The latter two show by the numbers of start and run.
    func admit(_ hello: Frame.Hello, _ identity: PeerIdentity, _ answer: @escaping (String?) -> Void) {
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
            return answer("copied id: you have the id of this node, \(own.node); wipe your directory and join")
        }
        if transport.removed.contains(hello.from) {
            return answer(
                "revoked: node \(hello.from) was removed from this cluster; wipe its directory and join as a new node")
        }
        if let agreed = epochs[hello.from], hello.epoch < agreed {
            return answer(
                "restored disk: node \(hello.from) has already run start \(agreed), but you report start \(hello.epoch); wipe your directory and join as a new node"
            )
        }
        guard let before = latestStarts[hello.from], before.run != hello.run else {
            meet(hello)
            return answer(nil)
        }
        if hello.epoch <= before.epoch {
            return answer(
                "copied id or restored disk: node \(hello.from) has already run start \(before.epoch), but you report start \(hello.epoch); wipe your directory and join as a new node"
            )
        }
        // After a restart, the earlier run must have ended. Otherwise two nodes use the same id.
        guard let old = inbound.values.first(where: { $0.hello?.run == before.run && $0.hello?.from == hello.from })
        else {
            meet(hello)
            return answer(nil)
        }
        old.probe { [self] isAlive in
            if isAlive {
                return answer(
                    "copied id: node \(hello.from) is running and connected already; wipe this copy's directory and let it join as a new node"
                )
            }
            old.close()
            meet(hello)
            answer(nil)
        }
    }

    private func meet(_ hello: Frame.Hello) {
        latestStarts[hello.from] = (hello.epoch, hello.run, hello.program)
        let isNews = transport.starts.withLock { $0.updateValue(hello.epoch, forKey: hello.from) != hello.epoch }
        if isNews { transport.onStart?() }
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
        let line = printable("refused \(who): \(reason)", limit: LogBudget.lineBytes)
        // Report repeated refusals only once.
        if recentRefusals.last != line {
            if let text = logBudget.line(line, from: source, now: monotonicNanoseconds()) {
                transport.log("warning: " + text)
            }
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
        latestStarts[id] = nil
        transport.sources.withLock { $0[id] = nil }
        for peer in inbound.values where peer.hello?.from == id { peer.close() }
    }

    /// Closes the connections whose certificates a handshake would refuse by now.
    func closeOutdated() {
        for peer in inbound.values {
            guard let validity = peer.validity, let node = peer.hello?.from else { continue }
            if transport.accepts(validity, of: node) { continue }
            // A member has a newer certificate, and connects again.
            peer.supersede()
        }
    }

    func stop() {
        socket?.close(promise: nil)
        for peer in inbound.values { peer.close() }
    }
}
