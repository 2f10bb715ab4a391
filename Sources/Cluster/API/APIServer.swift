// SPDX-License-Identifier: Apache-2.0
import Console
import Endpoints
import HTTP
import NIOCore
import NIOHTTP1
import NIOPosix
import Store
import Synchronization
import TLS
import Topology
import Wire

/// Serves the HTTP API on a Unix socket for local operators, and over TLS for remote clients.
package final class APIServer: Sendable {
    /// Maximum number of open connections, for the socket and the TLS address each.
    private static let connectionLimit = 1024
    private let node: any NodeInterface
    private let foreign: [any ForeignAPI]
    /// Never shut down: late responses still need it. With one thread, requests would be slower than the consensus.
    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 2)
    private let tls: Mutex<TLSContext>
    private let servers = Mutex<[HTTPServer]>([])

    /// The certificate of each client's newest connection, by name.
    package let clients = Mutex<[String: Certificate]>([:])

    package init(_ node: any NodeInterface, foreign: [any ForeignAPI], tls: TLSContext) {
        self.foreign = foreign
        self.node = node
        self.tls = Mutex(tls)
    }

    /// Uses another certificate for new connections.
    package func use(_ context: TLSContext) { tls.withLock { $0 = context } }

    /// Starts the servers. Returns when they accept connections.
    package func start(socket: String, host: String, port: Int, metricsPort: UInt16? = nil) async throws {
        let endpoints = APIServer.endpoints(of: node)
        let local = APIResponder(
            endpoints, foreign: { [self] in otherEndpoint(for: $0, $1, isLocal: true) },
            identify: { [host = node.name] _ in Caller(.localOperator, role: .operator, host: host) })
        let remote = APIResponder(
            endpoints, foreign: { [self] in otherEndpoint(for: $0, $1, isLocal: false) },
            onCertificate: { [self] certificate in
                if let client = ClientIdentity(certificate) { clients.withLock { $0[client.name] = certificate } }
            }, refusals: node.refusals, isLagging: { [replica = node.replica] in replica.isLagging },
            identify: { [replica = node.replica, use = KeyUse()] credential throws(APIError) in
                let caller = try Caller(credential, replica)
                use.note(credential, replica)
                return caller
            })
        try await serve(at: .address(host: host, port: port), remote) { [self] in tls.withLock { $0 } }
        if let metricsPort {
            let metrics = APIResponder(
                endpoints.filter { $0.path == "/metrics" }, foreign: { _, _ in nil },
                identify: { _ in .metricsPort })
            try await serve(at: .address(host: host, port: Int(metricsPort)), metrics)
        }
        // Last, because scripts take a reply on the socket to mean that the node is up.
        try await serve(at: .socket(socket), local)
    }

    private func otherEndpoint(for head: HTTPRequestHead, _ target: RequestTarget, isLocal: Bool) -> Endpoint? {
        if let file = ConsoleFiles.reply(to: head.method, target.path) { return Endpoint(.open, .brief) { _ in file } }
        return foreign.compactMap { $0.endpoint(for: head, target, isLocal: isLocal) }.first
    }

    private func serve(
        at place: HTTPServer.Place, _ responder: APIResponder, tls: (@Sendable () -> TLSContext)? = nil
    ) async throws {
        do {
            let server = try await HTTPServer(
                at: place, responder, tls: tls, connectionLimit: APIServer.connectionLimit, group)
            servers.withLock { $0.append(server) }
        } catch { throw APIError(500, "listen", "Can't listen", "cannot listen on \(place): \(error)") }
    }

    package func stop() async {
        for server in servers.withLock({ $0 }) { await server.stop() }
    }
}
