// SPDX-License-Identifier: Apache-2.0
import Consensus
import NIOCore
import TLS

/// A connection that another node opened. That node identifies itself first, then sends frames.
final class InboundPeer: ChannelInboundHandler {
    typealias InboundIn = PeerFrame

    private unowned let transport: PeerTransport
    private let decoder: FrameDecoder
    let source: String
    private var identity: PeerIdentity?
    private(set) var validity: CertificateValidity?
    private(set) var isKnown = false
    private var isSuperseded = false
    private var timer: Scheduled<Void>?
    private(set) var context: ChannelHandlerContext?
    private(set) var hello: PeerFrame.Hello?
    /// Callbacks that wait for the result of a probe.
    private var probes: [(Bool) -> Void] = []

    init(_ transport: PeerTransport, _ decoder: FrameDecoder, source: String) {
        self.transport = transport
        self.decoder = decoder
        self.source = source
    }

    func handlerAdded(context: ChannelHandlerContext) { self.context = context }
    func handlerRemoved(context: ChannelHandlerContext) { self.context = nil }

    func userInboundEventTriggered(context: ChannelHandlerContext, event: Any) {
        guard let event = event as? TLSEstablished else { return context.fireUserInboundEventTriggered(event) }
        guard let identity = event.peer.flatMap({ PeerIdentity($0) }) else {
            return end(context, "its certificate has no node ID")
        }
        self.identity = identity
        validity = event.peer.map { CertificateValidity($0, signedBy: event.authority) }
        let bound = NIOLoopBound((self, context), eventLoop: context.eventLoop)
        timer = context.eventLoop.scheduleTask(in: StoreLimits.helloTimeout) {
            let (handler, context) = bound.value
            if !handler.isKnown { handler.end(context, "it didn't identify itself") }
        }
    }

    func channelRead(context: ChannelHandlerContext, data: NIOAny) {
        let frame = unwrapInboundIn(data)
        if isKnown, let hello {
            switch frame {
            case .pong: answerProbes(true)
            case .hello, .welcome, .ping: end(context, "it doesn't use the cluster protocol")
            default: transport.received(frame, from: hello.from)
            }
            return
        }
        guard self.hello == nil, case .hello(let hello) = frame, let identity else {
            return end(context, "it didn't identify itself")
        }
        self.hello = hello
        guard let validity else { return welcome(refusal: CertificateValidity.outdated) }
        // A removed node must learn that it was removed.
        if !transport.removed.contains(identity.node),
            let refusal = transport.refusal(of: validity, from: identity.node)
        {
            return welcome(refusal: refusal)
        }
        transport.listener.admit(hello, identity, source: source) { [self] refusal in welcome(refusal: refusal) }
    }

    private func welcome(refusal: String?) {
        guard let context else { return }
        var buffer = context.channel.allocator.buffer(capacity: 256)
        PeerFrame.welcome(.init(refusal: refusal ?? "", run: transport.run, source: source)).encode(into: &buffer)
        context.writeAndFlush(NIOAny(buffer), promise: nil)
        if let refusal { return end(context, refusal) }
        isKnown = true
        timer?.cancel()
        decoder.trust()
        // Not earlier, or strangers' handshakes could fill the nodes' queue.
        PeerTransport.prioritize(context.channel)
        transport.listener.accepted(self)
    }

    /// Checks whether the other side still answers, within a second.
    func probe(_ answer: @escaping (Bool) -> Void) {
        guard let context else { return answer(false) }
        probes.append(answer)
        guard probes.count == 1 else { return }
        var buffer = context.channel.allocator.buffer(capacity: 8)
        PeerFrame.ping.encode(into: &buffer)
        context.writeAndFlush(NIOAny(buffer), promise: nil)
        let bound = NIOLoopBound(self, eventLoop: context.eventLoop)
        context.eventLoop.scheduleTask(in: .seconds(1)) { bound.value.answerProbes(false) }
    }

    private func answerProbes(_ isAlive: Bool) {
        let waiting = probes
        probes.removeAll()
        for answer in waiting { answer(isAlive) }
    }

    func close() { context?.close(promise: nil) }

    /// Closes the connection because a new one replaces it. The node doesn't count as lost.
    func supersede() {
        isSuperseded = true
        close()
    }

    func errorCaught(context: ChannelHandlerContext, error: any Error) {
        // Doctor and monitoring only connect and close. Nothing was refused then.
        if identity == nil, error as? TLSError == .closed { return context.close(promise: nil) }
        // A connection that was accepted and then broke wasn't refused either.
        if isKnown, error is IOError { return context.close(promise: nil) }
        end(context, "\(error)")
    }

    func channelInactive(context: ChannelHandlerContext) {
        timer?.cancel()
        answerProbes(false)
        transport.listener.ended(self, wasKnown: isKnown && !isSuperseded)
    }

    private func end(_ context: ChannelHandlerContext, _ reason: String) {
        transport.listener.refused(source: source, node: hello?.from, reason)
        context.close(promise: nil)
    }
}
