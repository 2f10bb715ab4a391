// SPDX-License-Identifier: Apache-2.0
import HTTP
import NIOCore
import NIOHTTP1
import NIOPosix
import Store
import Synchronization
import TLS
import Wire

/// Serves the HTTP API on a Unix socket for local operators, and over TLS for remote clients.
package final class APIServer: Sendable {
    /// Maximum number of open connections, for the socket and the TLS address each.
    private static let connectionLimit = 1024
    private let node: any NodeInterface
    /// Never shut down: late responses still need it. With one thread, requests would be slower than the consensus.
    private let group = MultiThreadedEventLoopGroup(numberOfThreads: 2)
    private let tls: Mutex<TLSContext>
    private let servers = Mutex<[HTTPServer]>([])

    /// The certificate that each client presented last, by name.
    package let clients = Mutex<[String: Certificate]>([:])

    package init(_ node: any NodeInterface, tls: TLSContext) {
        self.node = node
        self.tls = Mutex(tls)
    }

    /// Uses another certificate for new connections.
    package func use(_ context: TLSContext) { tls.withLock { $0 = context } }

    /// Starts both servers. Returns when they accept connections.
    package func start(socket: String, host: String, port: Int) async throws {
        let endpoints = APIServer.endpoints(of: node)
        let local = APIResponder(endpoints, ForeignEndpoints(node: node, isLocal: true)) { _, _ in
            Caller(name: "the local operator", role: .operator)
        }
        try await serve(at: .socket(socket), local)
        let remote = APIResponder(endpoints, ForeignEndpoints(node: node, isLocal: false)) {
            [self] headers, certificate throws(APIError) in
            if let certificate, let client = ClientIdentity(certificate) {
                clients.withLock { $0[client.name] = certificate }
            }
            return try APIServer.identify(headers, certificate, node.replica)
        }
        try await serve(at: .address(host: host, port: port), remote) { [self] in tls.withLock { $0 } }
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

    /// Identifies the caller by API key or client certificate.
    private static func identify(
        _ headers: HTTPHeaders, _ certificate: Certificate?, _ replica: Replica
    ) throws(APIError) -> Caller {
        // OpenStack's clients have a field of their own.
        if let header = headers.first(name: "authorization")
            ?? headers.first(name: "x-auth-token").map({ "Bearer \($0)" })
        {
            let parts = header.pieces(between: " ").filter { !$0.isEmpty }
            guard parts.count == 2, parts[0].lowercased() == "bearer",
                let caller = AccessKeys.caller(parts[1], replica)
            else {
                throw APIError(401, "unauthorized", "Not authenticated", "the key is invalid or has expired")
            }
            return caller
        }
        guard let certificate else { return Caller(name: "you", role: nil) }
        let state = replica.state
        if let peer = PeerIdentity(certificate) {
            // A removed node still has its certificate, but must not get access.
            let isMember = peer.cluster == state.cluster?.id && state.nodes[peer.node] != nil
            // Nodes only read here. They propose changes over their own connections, as cluster members.
            return Caller(name: "node \(peer.node)", role: isMember ? .viewer : nil)
        }
        guard let client = ClientIdentity(certificate), client.cluster == state.cluster?.id else {
            return Caller(name: "you", role: nil)
        }
        return Caller(name: client.name, role: client.role)
    }
}

/// API keys for programs, in the form `selvage.NAME.SECRET`.
package enum AccessKeys {
    package static func text(name: String, secret: [UInt8]) -> String { "selvage.\(name).\(hexadecimal(secret))" }

    static func caller(_ text: String, _ replica: Replica) -> Caller? {
        let parts = text.pieces(between: ".")
        guard parts.count >= 3, parts[0] == "selvage" else { return nil }
        let name = parts.count == 3 ? parts[1] : parts[1..<parts.count - 1].joined(separator: ".")
        guard let key = replica.withState({ $0.keys[name] }), let secret = parts[parts.count - 1].hexadecimalBytes,
            Cryptography.areEqual(Cryptography.sha256(secret), key.secretHash),
            key.expires == 0 || key.expires > wallClock()
        else { return nil }
        return Caller(name: "key \(name)", role: key.role)
    }
}

/// The identity and role in a client's certificate.
package struct ClientIdentity: Sendable, Equatable {
    package var cluster: String
    package var name: String
    package var role: AccessRole

    package init(cluster: String, name: String, role: AccessRole) {
        self.cluster = cluster
        self.name = name
        self.role = role
    }

    /// The URI in the certificate: `selvage://CLUSTER/client/NAME/ROLE`.
    package var uri: String { "selvage://\(cluster)/client/\(name)/\(role)" }

    init?(_ certificate: Certificate) {
        for uri in certificate.uris where uri.hasPrefix("selvage://") {
            let parts = uri.dropFirst(10).split(separator: "/", omittingEmptySubsequences: false)
            guard parts.count == 4, parts[1] == "client", let role = AccessRole(String(parts[3])) else { continue }
            self.init(cluster: String(parts[0]), name: String(parts[2]), role: role)
            return
        }
        return nil
    }
}
