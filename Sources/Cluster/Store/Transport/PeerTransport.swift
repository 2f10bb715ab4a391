// SPDX-License-Identifier: Apache-2.0
import Consensus
import Linux
import Log
import NIOCore
import NIOPosix
import Synchronization
import TLS
import Topology
import Wire

/// Counters of the transport.
package struct TransportCounters: Sendable, Equatable {
    /// Frames dropped because too many bytes were queued.
    package var dropped: UInt64 = 0
    /// Connections refused for any other reason than their number.
    package var refused: UInt64 = 0
    /// Connections rejected because there were too many.
    package var turnedAway: UInt64 = 0
    /// Messages that couldn't be decoded, or named a wrong sender or receiver.
    package var malformed: UInt64 = 0
}

/// Carries messages between nodes. Confined to the event loop of the replica.
final class PeerTransport: @unchecked Sendable {  // mutable state is confined to `loop`
    let loop: any EventLoop
    let own: PeerIdentity
    let epoch: UInt64
    let run: UInt64
    let program: String
    /// The address at which other nodes reach this one.
    var ownAddress = ""
    var credentials: PeerCredentials
    /// The certificate of each node according to the state.
    var certificates: [NodeID: CertificateRecord] = [:]
    var roster = Roster()
    let clock = ClusterClock()
    var counters = TransportCounters()
    let log: Logger
    private let peerWarnings: RateLimitedLogger

    private var addresses = PeerAddresses()
    /// See ``PeerAddresses/moved``; for other threads.
    let moved = Mutex<[NodeID: PeerAddresses.Address]>([:])
    /// Substitutes for addresses that can't be reached.
    private var detours: [NodeID: String] = [:]
    /// Addresses that can't be reached.
    private var down: [NodeID: Set<String>] = [:]
    private(set) var names: [NodeID: String] = [:]
    private(set) var removed: Set<NodeID> = []
    private(set) var links: [NodeID: PeerLink] = [:]
    var voters: Set<NodeID> = []
    var isVoter = false
    var handshakes = HandshakeQueue<LaneID>(now: NIODeadline.now().uptimeNanoseconds)
    var raftPeers: Set<NodeID> = []
    var handshakeTimer: Scheduled<Void>?
    private var toFlush: [PeerLink] = []
    private var isFlushing = false
    private var isStopped = false
    /// Connections that other nodes opened.
    private(set) lazy var listener = PeerListener(self)
    /// The latest start number of each node that has connected, for other threads.
    let starts = Mutex<[NodeID: UInt64]>([:])
    /// The source address of each node's latest authenticated connection, for other threads.
    let sources = Mutex<[NodeID: String]>([:])
    var onStart: (@Sendable () -> Void)?
    private var random = SystemRandomNumberGenerator()
    /// Starts at a random number, so that an answer to an earlier run isn't taken for one to this run.
    private var nextRequest = Cryptography.randomID() >> 16
    private var requests: [UInt64: (to: NodeID, promise: EventLoopPromise<[UInt8]>, timer: Scheduled<Void>)] = [:]

    // Handlers for received frames and for events.
    var onMessage: ((Message) -> Void)?
    var onProposal: ((NodeID, UInt64, [UInt8]) -> Void)?
    var onRefusal: ((NodeID, UInt64, Refusal) -> Void)?
    var onConnected: ((NodeID) -> Void)?
    var onLost: ((NodeID) -> Void)?
    /// Answers a ``MemberCheck`` on the loop, so that it says nothing about how busy the node's tasks are.
    var onCheck: ((NodeID, [UInt8]) -> [UInt8])?
    var onOutdatedStart: (@Sendable (OutdatedStart) -> Void)?
    /// See ``PeerFrame/Hello/isFresh``.
    var isFresh = true
    var isStartStored: () -> Bool = { true }
    var onRequest: (@Sendable (NodeID, UInt8, [UInt8]) async throws -> [UInt8])?

    init(
        loop: any EventLoop, own: PeerIdentity, epoch: UInt64, run: UInt64, program: String,
        credentials: PeerCredentials, log: Logger
    ) {
        self.loop = loop
        self.own = own
        self.epoch = epoch
        self.run = run
        self.program = program
        self.credentials = credentials
        self.log = log
        peerWarnings = RateLimitedLogger(log)
    }

    // MARK: - Addresses

    /// Updates what is known of the cluster's nodes.
    ///
    /// - Parameters:
    ///   - detours: substitutes for addresses that can't be reached.
    ///   - down: addresses that can't be reached. Only connections to newly listed ones are reopened.
    ///   - epochs: the latest start of each node according to the state.
    func update(
        addresses: [NodeID: (host: String, port: Int)], detours: [NodeID: String],
        down: [NodeID: Set<String>], names: [NodeID: String], removed: Set<NodeID>, epochs: [NodeID: UInt64]
    ) {
        loop.preconditionInEventLoop()
        listener.epochs = epochs
        changeAddresses { known in
            known.recorded = addresses
            known.epochs = epochs
        }
        self.detours = detours
        for (id, hosts) in down { links[id]?.leave(hosts.subtracting(self.down[id] ?? [])) }
        self.down = down
        self.names = names
        let gone = removed.subtracting(self.removed)
        self.removed = removed
        for id in gone {
            links.removeValue(forKey: id)?.close()
            listener.forget(id)
        }
    }

    /// Changes addresses, and closes the links to nodes that are somewhere else now.
    func changeAddresses(_ change: (inout PeerAddresses) -> Void) {
        let old = addresses
        change(&addresses)
        for (id, link) in links {
            guard let first = addresses.candidates(of: id).first, let before = old.candidates(of: id).first,
                first != before,
                !link.uses(only: first.host) || first.port != before.port
            else { continue }
            links.removeValue(forKey: id)?.close()
        }
        let new = addresses.moved
        let before = moved.withLock { exchange(&$0, with: new) }
        if before.count != new.count || new.contains(where: { before[$0.key] ?? ("", 0) != $0.value }) { onStart?() }
    }

    /// See ``Replica/advertise(_:)``.
    func advertise(_ address: String) {
        ownAddress = address
        for (id, link) in exchange(&links, with: [:]) {
            link.close()
            callBack(id)
        }
    }

    /// See ``Replica/closeOutdatedConnections()``.
    func closeOutdated() {
        listener.closeOutdated()
        for link in links.values { link.closeOutdated() }
    }

    /// The reason why a node's verified certificate doesn't count; `nil` if it does.
    func refusal(of certificate: CertificateValidity, from id: NodeID) -> String? {
        guard credentials.trusts(certificate.authority), !certificate.isOutdated(by: certificates[id], now: clock.now)
        else { return CertificateValidity.outdated }
        let needsRecord = roster.exposedAuthorities.contains(certificate.authority)
        return needsRecord && roster.keys[id.description]?.contains(certificate.keyHash) != true
            ? CertificateValidity.unrecorded : nil
    }

    /// The address for the next attempt to reach a node. Attempts alternate between the substitute, if there is one, and the
    /// node's own address: what stops probes may let other connections pass.
    func address(of id: NodeID, attempt: Int) -> (host: String, port: Int)? {
        var candidates = addresses.candidates(of: id)
        guard let own = candidates.first else { return nil }
        if let detour = detours[id] { candidates.insert((detour, own.port), at: 0) }
        return candidates[attempt % candidates.count]
    }
    func name(of id: NodeID) -> String { names[id] ?? "node \(id)" }
    func isConnected(_ id: NodeID) -> Bool { links[id]?.isConnected ?? false }
    func failure(of id: NodeID) -> LinkFailure? { links[id]?.failure }
    /// The host of a node's address according to the cluster.
    func recordedHost(of id: NodeID) -> String? { (addresses.recorded[id] ?? addresses.configured[id])?.host }
    /// See ``PeerLink/resident``.
    func resident(of id: NodeID) -> UInt64? { links[id]?.resident }

    /// Finds out who answers at a node's address: opens the connection, or tests the open one by a frame without effect.
    func callBack(_ id: NodeID) { send(.unknown(0), to: id, .urgent) }

    /// Another node has refused the number of this start.
    func outdated(_ start: OutdatedStart, by id: NodeID) {
        guard start.latest >= epoch, let handler = onOutdatedStart.take() else { return }
        log.warning(
            """
            \(name(of: id)) has seen start number \(start.latest) of this node, but the current one is \
            \(epoch): restarting
            """
        )
        handler(start)
    }

    /// Notes that a node has connected: it runs, and can be reached at the address that it names.
    func heard(_ hello: PeerFrame.Hello) {
        if let address = splitAddress(hello.address) {
            changeAddresses { $0.claimed[hello.from] = (address, hello.epoch) }
        }
        links[hello.from]?.retryNow()
    }

    func hello(to id: NodeID, _ lane: PeerFrame.Lane) -> PeerFrame {
        .hello(
            PeerFrame.Hello(
                cluster: own.cluster, from: own.node, to: id, epoch: epoch, run: run, lane: lane, program: program,
                address: ownAddress, isStored: isStartStored(), isFresh: isFresh))
    }

    // MARK: - Sending

    func encode(_ frame: PeerFrame) -> ByteBuffer {
        var buffer = ByteBufferAllocator().buffer(capacity: 256)
        frame.encode(into: &buffer)
        return buffer
    }

    private func link(_ id: NodeID) -> PeerLink {
        if let link = links[id] { return link }
        let link = PeerLink(id, self)
        links[id] = link
        return link
    }

    func send(_ message: Message) {
        guard !removed.contains(message.to) else { return }
        prioritize(message)
        let lane: PeerFrame.Lane
        switch message.body {
        case .append, .chunk: lane = .bulk
        default: lane = .urgent
        }
        link(message.to).send(.message(MessageCodec.encode(message)), lane)
    }

    func send(_ frame: PeerFrame, to id: NodeID, _ lane: PeerFrame.Lane) { link(id).send(frame, lane) }

    /// Flushes written frames once, after all pending tasks of the loop.
    func flushLater(_ link: PeerLink) {
        toFlush.append(link)
        guard !isFlushing else { return }
        isFlushing = true
        loop.execute { [self] in
            isFlushing = false
            flush()
        }
    }

    func flush() {
        while let link = toFlush.popLast() { link.flush() }
    }

    /// The delay before the next attempt. It grows with each failure, and is random so that nodes don't return all at once.
    ///
    /// - Parameter isOverloaded: whether the peer accepted the connection, but completed no handshake.
    func backoff(_ failures: Int, isOverloaded: Bool) -> TimeAmount {
        // Otherwise half a second at most, so that a node that was cut off catches up quickly.
        let bound = min(50 << min(failures - 1, 4), 500) * (isOverloaded ? 8 : 1)
        return .milliseconds(Int64.random(in: Int64(bound / 2)...Int64(bound), using: &random))
    }

    func warn(_ message: Logger.Message, about id: NodeID) {
        peerWarnings.warning(message, key: name(of: id), metadata: ["peer": "\(name(of: id))"])
    }

    func connected(_ id: NodeID) {
        log.info("connected to \(name(of: id))", metadata: ["peer": "\(name(of: id))"])
        listener.confirm(id)
        onConnected?(id)
    }

    /// Fails all pending requests to a node.
    func failQuestions(to id: NodeID, _ reason: LinkFailure) {
        for (number, request) in requests where request.to == id {
            requests[number] = nil
            request.timer.cancel()
            request.promise.fail(StoreRefusal.unreachable(name(of: id), reason))
        }
    }

    // MARK: - Requests

    /// Sends a request to a node and waits for the response.
    func request(
        _ id: NodeID, method: UInt8, _ bytes: [UInt8], timeout: TimeAmount
    ) -> EventLoopFuture<[UInt8]> {
        loop.preconditionInEventLoop()
        let promise = loop.makePromise(of: [UInt8].self)
        if isStopped {
            promise.fail(StoreRefusal.stopped("it is shutting down"))
            return promise.futureResult
        }
        guard requests.count < StoreLimits.requests else {
            promise.fail(StoreRefusal.busy)
            return promise.futureResult
        }
        let number = nextRequest
        nextRequest += 1
        let timer = loop.scheduleTask(in: timeout) { [self] in
            requests[number] = nil
            promise.fail(
                StoreRefusal.unreachable(name(of: id), failure(of: id) ?? LinkFailure("it did not respond in time")))
        }
        requests[number] = (id, promise, timer)
        // Requests and responses may be large, so they must not delay heartbeats and votes.
        send(.request(number: number, method: method, bytes), to: id, .bulk)
        return promise.futureResult
    }

    private func answer(_ number: UInt64, _ method: UInt8, _ bytes: [UInt8], to id: NodeID) {
        if method == MemberCheck.method, let onCheck {
            return send(.response(number: number, isFailure: false, onCheck(id, bytes)), to: id, .bulk)
        }
        guard let onRequest else { return }
        let promise = loop.makePromise(of: [UInt8].self)
        promise.completeWithTask { try await onRequest(id, method, bytes) }
        promise.futureResult.whenComplete { [self] result in
            switch result {
            case .success(let answer) where answer.count <= StoreLimits.responseBytes:
                send(.response(number: number, isFailure: false, answer), to: id, .bulk)
            case .success(let answer):
                let text =
                    """
                    the response has \(answer.count) bytes, but the limit is \(StoreLimits.responseBytes): \
                    query the node directly
                    """
                send(.response(number: number, isFailure: true, Array(text.utf8)), to: id, .bulk)
            case .failure(let error):
                send(.response(number: number, isFailure: true, Array("\(error)".utf8)), to: id, .bulk)
            }
        }
    }

    // MARK: - Receiving

    func received(_ frame: PeerFrame, from id: NodeID) {
        loop.preconditionInEventLoop()
        switch frame {
        case .message(let bytes):
            do throws(StoreError) {
                let message = try MessageCodec.decode(bytes)
                // A node may only send messages in its own name.
                guard message.from == id, message.to == own.node else {
                    counters.malformed += 1
                    return
                }
                onMessage?(message)
            } catch {
                counters.malformed += 1
                warn("can't decode a message: \(error)", about: id)
            }
        case .proposal(let number, let bytes): onProposal?(id, number, bytes)
        case .refusal(let number, let refusal): onRefusal?(id, number, refusal)
        case .request(let number, let method, let bytes): answer(number, method, bytes, to: id)
        case .response(let number, let isFailure, let bytes):
            guard let request = requests[number], request.to == id else { return }
            requests[number] = nil
            request.timer.cancel()
            if isFailure {
                request.promise.fail(StoreRefusal.remote(name(of: id), String(decoding: bytes, as: UTF8.self)))
            } else {
                request.promise.succeed(bytes)
            }
        case .hello, .welcome, .ping, .pong, .unknown: break
        }
    }

    /// The largest TCP segment between nodes (tcp(7), TCP_MAXSEG). It fits the smallest MTU of IPv6. So a path that silently drops
    /// full-size packets doesn't stop changes, one of which may be the lower `mtu` that mends it.
    static let largestSegment: (ChannelOptions.Types.SocketOption, Int) = (
        .init(level: .tcp, name: .init(rawValue: TCP_MAXSEG)), 1220
    )

    /// Time after which unacknowledged data ends a connection, in milliseconds (tcp(7), TCP_USER_TIMEOUT). After a partition,
    /// the kernel would otherwise wait about as long again before it retransmits.
    static let userTimeout: (ChannelOptions.Types.SocketOption, Int) = (
        .init(level: .tcp, name: .init(rawValue: TCP_USER_TIMEOUT)), 3000
    )

    /// Puts a connection into the nodes' queue. This fails without `CAP_NET_ADMIN`, and such a node makes no queues.
    static func prioritize(_ channel: any Channel) {
        let priority = ChannelOptions.Types.SocketOption(level: .socket, name: .init(rawValue: SO_PRIORITY))
        try? channel.syncOptions?.setOption(priority, value: Int(PacketPriority.ofNodes))
    }

    func stop() {
        loop.preconditionInEventLoop()
        isStopped = true
        listener.stop()
        handshakes = HandshakeQueue(now: 0)
        handshakeTimer?.cancel()
        for link in links.values { link.close() }
        for request in requests.values {
            request.timer.cancel()
            request.promise.fail(StoreRefusal.stopped("it is shutting down"))
        }
        requests.removeAll()
    }
}
