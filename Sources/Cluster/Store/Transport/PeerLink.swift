// SPDX-License-Identifier: Apache-2.0
import Consensus
import Glibc
import Log
import NIOCore
import NIOPosix
import TLS
import Wire

/// The connections to another node, one per lane. Each opens when there is something to send, and reopens after a failure.
/// Confined to the transport's loop.
final class PeerLink {
    let id: NodeID
    private unowned let transport: PeerTransport
    private var lanes: [Lane]
    /// The reason of the last failure; `nil` once connected.
    private(set) var failure: LinkFailure?
    /// The reasons that were logged since the last connection. Attempts may alternate between some addresses.
    private var logged: [LinkFailure] = []
    private static let rememberedReasons = 3

    private struct Lane {
        var channel: (any Channel)?
        var host = ""
        /// The other node's certificate, once the lane is ready.
        var validity: CertificateValidity?
        /// The run that answered, once the lane is ready.
        var run: UInt64 = 0
        /// See ``PeerFrame/Welcome/source``.
        var source = ""
        var isReady = false
        var isConnecting = false
        /// Whether it waits in the ``HandshakeQueue``.
        var isQueued = false
        /// Frames that wait for the connection.
        var queue: [ByteBuffer] = []
        var queuedBytes = 0
        /// Consecutive failed attempts.
        var failures = 0
        var retry: Scheduled<Void>?
        /// Counts connections, so that events of an old one can be ignored.
        var generation = 0
        var needsFlush = false
    }

    init(_ id: NodeID, _ transport: PeerTransport) {
        self.id = id
        self.transport = transport
        lanes = PeerFrame.Lane.allCases.map { _ in Lane() }
    }

    /// Whether the urgent lane is open.
    var isConnected: Bool { lanes[0].isReady }

    /// Whether all lanes that are open or opening lead to this address.
    func uses(only host: String) -> Bool { lanes.allSatisfy { !$0.isReady && !$0.isConnecting || $0.host == host } }

    /// The addresses that the other node sees the open connections come from.
    var observedSources: [String] { lanes.filter { $0.isReady }.map { $0.source } }

    /// The run that answers at the node's address; `nil` without a connection.
    var resident: UInt64? { isConnected ? lanes[0].run : nil }

    func send(_ frame: PeerFrame, _ lane: PeerFrame.Lane) {
        transport.loop.preconditionInEventLoop()
        let index = Int(lane.rawValue)
        let buffer = transport.encode(frame)
        guard lanes[index].queuedBytes + buffer.readableBytes <= StoreLimits.queuedBytes else {
            transport.counters.dropped += 1
            return
        }
        if lanes[index].isReady, let channel = lanes[index].channel {
            let count = buffer.readableBytes
            lanes[index].queuedBytes += count
            let link = NIOLoopBound(self, eventLoop: transport.loop)
            channel.write(buffer).whenComplete { _ in link.value.lanes[index].queuedBytes -= count }
            if !lanes[index].needsFlush {
                lanes[index].needsFlush = true
                transport.flushLater(self)
            }
            return
        }
        lanes[index].queue.append(buffer)
        lanes[index].queuedBytes += buffer.readableBytes
        connect(index)
    }

    func flush() {
        for index in lanes.indices where lanes[index].needsFlush {
            lanes[index].needsFlush = false
            lanes[index].channel?.flush()
        }
    }

    /// Retries without delay, because the node is known to be alive.
    func retryNow() {
        for index in lanes.indices where lanes[index].retry != nil {
            lanes[index].retry?.cancel()
            lanes[index].retry = nil
            lanes[index].failures = 0
            if !lanes[index].queue.isEmpty { connect(index) }
        }
    }

    private func connect(_ index: Int) {
        guard !lanes[index].isConnecting, lanes[index].retry == nil, !lanes[index].isReady, !lanes[index].isQueued
        else { return }
        guard transport.isQueued(id) else { return open(index) }
        lanes[index].isQueued = true
        transport.enqueue(.init(node: id, index: index))
    }

    func openQueued(_ index: Int) { if exchange(&lanes[index].isQueued, with: false) { open(index) } }

    private func open(_ index: Int) {
        guard let target = transport.address(of: id, attempt: lanes[index].failures) else {
            return fail(index, lanes[index].generation, LinkFailure("its address is not known"))
        }
        lanes[index].isConnecting = true
        lanes[index].host = target.host
        lanes[index].generation += 1
        let generation = lanes[index].generation
        guard let lane = PeerFrame.Lane(rawValue: UInt8(index)) else { return }
        let bound = NIOLoopBound(self, eventLoop: transport.loop)
        let credentials = transport.credentials
        ClientBootstrap(group: transport.loop).connectTimeout(.milliseconds(700))
            .channelOption(.tcpOption(.tcp_nodelay), value: 1)
            .channelOption(PeerTransport.largestSegment.0, value: PeerTransport.largestSegment.1)
            .channelOption(PeerTransport.userTimeout.0, value: PeerTransport.userTimeout.1)
            .channelInitializer { channel in
                channel.eventLoop.makeCompletedFuture {
                    let link = bound.value
                    PeerTransport.prioritize(channel)
                    let decoder = FrameDecoder()
                    try channel.pipeline.syncOperations.addHandlers([
                        TLSHandler(credentials.client, .client, handshakeTimeout: StoreLimits.helloTimeout),
                        ByteToMessageHandler(decoder),
                        LinkHandler(link, index, generation, lane, decoder),
                    ])
                }
            }
            .connect(host: target.host, port: target.port).whenComplete { result in
                let link = bound.value
                switch result {
                case .success(let channel):
                    if link.lanes[index].generation == generation {
                        link.lanes[index].channel = channel
                        link.transport.handshakes.connected(
                            .init(node: link.id, index: index), now: NIODeadline.now().uptimeNanoseconds)
                        (channel as? any SocketOptionProvider)?.getTCPInfo().whenSuccess {
                            bound.value.transport.handshakes.allow(
                                roundTrip: UInt64($0.tcpi_rtt) * 1000, for: .init(node: bound.value.id, index: index))
                        }
                    } else {
                        channel.close(promise: nil)
                    }
                case .failure(let error): link.fail(index, generation, LinkFailure(error, connectingTo: target))
                }
            }
    }

    /// The other node accepted this one.
    fileprivate func welcomed(
        _ index: Int, _ generation: Int, _ validity: CertificateValidity?, _ welcome: PeerFrame.Welcome
    ) {
        guard lanes[index].generation == generation, let channel = lanes[index].channel else { return }
        lanes[index].isConnecting = false
        lanes[index].isReady = true
        lanes[index].validity = validity
        (lanes[index].run, lanes[index].source) = (welcome.run, welcome.source)
        lanes[index].failures = 0
        failure = nil
        logged = []
        for buffer in lanes[index].queue {
            let count = buffer.readableBytes
            let link = NIOLoopBound(self, eventLoop: transport.loop)
            channel.write(buffer).whenComplete { _ in link.value.lanes[index].queuedBytes -= count }
        }
        lanes[index].queue.removeAll()
        channel.flush()
        if index == 0 { transport.connected(id) }
        transport.handshakeEnded(.init(node: id, index: index), isComplete: true)
    }

    fileprivate func hello(_ lane: PeerFrame.Lane) -> PeerFrame { transport.hello(to: id, lane) }

    fileprivate func refused(_ failure: LinkFailure) {
        if let outdated = failure.refusal.flatMap({ OutdatedStart($0) }) { transport.outdated(outdated, by: id) }
    }

    fileprivate func fail(_ index: Int, _ generation: Int, _ reason: LinkFailure) {
        guard lanes[index].generation == generation else { return }
        let isOverloaded =
            lanes[index].isConnecting && lanes[index].channel != nil && reason.refusal == nil && transport.isQueued(id)
        defer { transport.handshakeEnded(.init(node: id, index: index), isComplete: false) }
        lanes[index].channel?.close(promise: nil)
        lanes[index].channel = nil
        lanes[index].isReady = false
        lanes[index].isConnecting = false
        lanes[index].generation += 1
        // The queued frames are outdated by now, and requests among them fail.
        for buffer in lanes[index].queue { lanes[index].queuedBytes -= buffer.readableBytes }
        lanes[index].queue.removeAll()
        if !logged.contains(reason) {
            transport.warn("connection failed: \(reason)", about: id)
            logged = logged.suffix(Self.rememberedReasons - 1) + [reason]
        }
        failure = reason
        if index == 0 || index == Int(PeerFrame.Lane.bulk.rawValue) { transport.failQuestions(to: id, reason) }
        lanes[index].failures += 1
        let bound = NIOLoopBound(self, eventLoop: transport.loop)
        lanes[index].retry = transport.loop.scheduleTask(
            in: transport.backoff(lanes[index].failures, isOverloaded: isOverloaded)
        ) {
            let link = bound.value
            link.lanes[index].retry = nil
            if !link.lanes[index].queue.isEmpty { link.connect(index) }
        }
    }

    /// Leaves addresses that can't be reached. Their connections reopen at another address, when there is something to send.
    func leave(_ hosts: Set<String>) {
        for index in lanes.indices where hosts.contains(lanes[index].host) {
            guard lanes[index].isReady || lanes[index].isConnecting else { continue }
            fail(index, lanes[index].generation, LinkFailure("\(lanes[index].host) can't be reached at the moment"))
            lanes[index].retry?.cancel()
            lanes[index].retry = nil
            lanes[index].failures = 0
        }
    }

    fileprivate func refusal(of certificate: CertificateValidity) -> String? {
        transport.refusal(of: certificate, from: id)
    }

    /// Closes the lanes whose certificates a handshake would refuse by now. They reopen when there is something to
    /// send.
    func closeOutdated() {
        for index in lanes.indices where lanes[index].isReady {
            guard let validity = lanes[index].validity, refusal(of: validity) != nil else { continue }
            fail(index, lanes[index].generation, LinkFailure("the certificate of this connection is no longer valid"))
            retryNow()
        }
    }

    func close() {
        for index in lanes.indices {
            lanes[index].generation += 1
            lanes[index].retry?.cancel()
            lanes[index].channel?.close(promise: nil)
            lanes[index].channel = nil
            lanes[index].isReady = false
            lanes[index].queue.removeAll()
        }
        transport.failQuestions(to: id, LinkFailure("the connection to it was closed"))
    }
}

/// Handles one outgoing connection.
private final class LinkHandler: ChannelInboundHandler {
    typealias InboundIn = PeerFrame

    private let link: PeerLink
    private let index: Int
    private let generation: Int
    private let lane: PeerFrame.Lane
    private let decoder: FrameDecoder
    private var failure: LinkFailure?
    private var validity: CertificateValidity?
    private var isWelcome = false
    private var timer: Scheduled<Void>?

    init(_ link: PeerLink, _ index: Int, _ generation: Int, _ lane: PeerFrame.Lane, _ decoder: FrameDecoder) {
        self.link = link
        self.index = index
        self.generation = generation
        self.lane = lane
        self.decoder = decoder
    }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard let event = event as? TLSEstablished else { return context.fireUserInboundEventTriggered(event) }
        guard let peer = event.peer.flatMap({ PeerIdentity($0) }) else {
            failure = LinkFailure("the peer isn't a node: its certificate has no node ID")
            return context.close(promise: nil)
        }
        // The address may belong to another node by now.
        guard peer.node == link.id else {
            failure = LinkFailure(
                "node \(peer.node) responds there instead of \(link.id): another node uses its address")
            return context.close(promise: nil)
        }
        validity = event.peer.map { CertificateValidity($0, signedBy: event.authority) }
        if let refusal = validity.map(link.refusal) ?? CertificateValidity.outdated {
            failure = LinkFailure(refusal)
            return context.close(promise: nil)
        }
        var buffer = context.channel.allocator.buffer(capacity: 256)
        link.hello(lane).encode(into: &buffer)
        context.writeAndFlush(NIOAny(buffer), promise: nil)
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        timer = context.eventLoop.scheduleTask(in: StoreLimits.helloTimeout) {
            let (handler, context) = bound.value
            if !handler.isWelcome {
                handler.failure = LinkFailure("it does not respond")
                context.close(promise: nil)
            }
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let frame = unwrapInboundIn(data)
        if isWelcome {
            if case .ping = frame {
                var buffer = context.channel.allocator.buffer(capacity: 8)
                PeerFrame.pong.encode(into: &buffer)
                context.writeAndFlush(NIOAny(buffer), promise: nil)
            }
            // Only pings are expected on an outgoing connection.
            return
        }
        guard case .welcome(let welcome) = frame else {
            failure = LinkFailure("it doesn't use the cluster protocol")
            return context.close(promise: nil)
        }
        guard welcome.refusal.isEmpty else {
            let refusal = LinkFailure(refusal: welcome.refusal)
            failure = refusal
            link.refused(refusal)
            return context.close(promise: nil)
        }
        isWelcome = true
        timer?.cancel()
        decoder.trust()
        // This frame may arrive before `connect` has completed and set the channel.
        let bound = NIOLoopBound(link, eventLoop: context.eventLoop)
        context.eventLoop.execute { [index, generation, validity] in
            bound.value.welcomed(index, generation, validity, welcome)
        }
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        let isUnreadable = !isWelcome && error is MalformedBytes
        let reason = isUnreadable ? "its greeting can't be read; its version may be too old" : connectionFailure(error)
        if failure == nil { failure = LinkFailure(reason) }
        context.close(promise: nil)
    }

    func channelInactive(context: ChannelHandlerContext) {
        timer?.cancel()
        link.fail(index, generation, failure ?? LinkFailure("the connection was closed"))
    }
}
