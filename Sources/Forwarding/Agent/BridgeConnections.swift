// SPDX-License-Identifier: Apache-2.0
import Simulation
import Synchronization
import Wire

/// The ``BridgeConnections`` of a host. Packet threads share them, because segments of one connection may come to several threads.
package final class SharedBridgeConnections: Sendable {
    private let table = Mutex(BridgeConnections())

    package init() {}

    func withLock<Result: Sendable>(_ body: (inout BridgeConnections) -> Result) -> Result {
        table.withLock { body(&$0) }
    }
}

/// TCP connections by which machines of this host ask for names and metadata. Kernel sockets can't serve them, because addresses of tenants
/// overlap. Pure, except that Swift's hash has a random key in each process.
struct BridgeConnections: Sendable {
    /// A segment to send to a machine.
    typealias Reply = (client: BridgeClient, segment: TCPSegment)

    /// By port.
    private var connections: [Tag: [BridgeClient: BridgeConnection]] = [:]

    var count: Int { connections.values.reduce(0) { $0 + $1.count } }

    /// Takes a segment of a machine.
    ///
    /// - Returns: segments to send at once, and questions for ``answer(_:to:now:)``.
    mutating func take(_ packet: BridgeSegment, now: UInt64) -> (
        replies: [Reply], questions: [NameQuestion], page: PageQuestion?
    ) {
        let (client, segment) = (packet.client, packet.segment)
        let control = segment.flags & (TCPFlags.syn | TCPFlags.ack | TCPFlags.rst | TCPFlags.fin)
        // A repeated SYN belongs to the connection that it opened.
        if control == TCPFlags.syn, connections[client.port]?[client]?.clientStart != segment.sequence {
            return (open(client, segment, now: now), [], nil)
        }
        guard let (start, step) = update(client, { ($0.start, $0.take(segment, now: now)) }) else {
            return (segment.reset.map { [(client, $0)] } ?? [], [], nil)
        }
        var page: PageQuestion?
        var questions: [NameQuestion] = []
        for request in step.requests {
            switch request {
            case .question(let query):
                questions.append(
                    NameQuestion(query: query, resolvers: packet.resolvers, client: client, connection: start))
            case .page(let request): page = PageQuestion(request: request, client: client, connection: start)
            }
        }
        return (step.segments.map { (client, $0) }, questions, page)
    }

    /// Sends the response to a request for metadata; `nil` resets the connection.
    mutating func answer(_ response: [UInt8]?, to question: PageQuestion, now: UInt64) -> [Reply] {
        let segments = update(question.client) { connection -> [TCPSegment] in
            guard connection.start == question.connection else { return [] }
            return response.map { connection.answer($0, now: now) } ?? [connection.abort()]
        }
        return (segments ?? []).map { (question.client, $0) }
    }

    /// Sends an answer to a question of ``take(_:now:)``.
    mutating func answer(_ answer: [UInt8], to question: NameQuestion, now: UInt64) -> [Reply] {
        let segments = update(question.client) { connection in
            // The machine may have used its port for another connection since.
            connection.start == question.connection ? connection.answer(answer, now: now) : []
        }
        return (segments ?? []).map { (question.client, $0) }
    }

    /// Retransmits and closes what is due. To be called several times a second.
    mutating func tick(now: UInt64) -> [Reply] {
        var replies: [Reply] = []
        for client in connections.values.flatMap(\.keys) {
            replies += (update(client) { $0.tick(now: now) } ?? []).map { (client, $0) }
        }
        return replies
    }

    /// Opens a connection. If there are too many, the one unused for longest is reset.
    private mutating func open(_ client: BridgeClient, _ syn: TCPSegment, now: UInt64) -> [Reply] {
        var replies: [Reply] = []
        let own = connections[client.port] ?? [:]
        let crowd =
            own.count >= AgentLimits.bridgeConnectionsPerPort
            ? [own] : count >= AgentLimits.bridgeConnections ? Array(connections.values) : []
        if let unused = crowd.joined().min(by: { $0.value.lastUse < $1.value.lastUse })?.key,
            let reset = update(unused, { $0.abort() })
        {
            replies.append((unused, reset))
        }
        let connection = BridgeConnection(
            syn, start: BridgeConnections.start(of: client, now: now), now: now, service: client.service)
        connections[client.port, default: [:]][client] = connection
        replies.append((client, connection.opening))
        return replies
    }

    /// The server's first sequence number: a clock with ticks of about 4 µs, plus a keyed hash, so that others can't guess it
    /// (RFC 6528 section 3).
    private static func start(of client: BridgeClient, now: UInt64) -> UInt32 {
        UInt32(truncatingIfNeeded: now >> 12) &+ UInt32(truncatingIfNeeded: client.hashValue)
    }

    /// Steps a connection, and forgets it when it is over. `nil`: there is none.
    private mutating func update<Result>(_ client: BridgeClient, _ step: (inout BridgeConnection) -> Result) -> Result?
    {
        guard var connection = connections[client.port]?.removeValue(forKey: client) else { return nil }
        let result = step(&connection)
        if !connection.isOver {
            connections[client.port]?[client] = connection
        } else if connections[client.port]?.isEmpty == true {
            connections[client.port] = nil
        }
        return result
    }
}
