// SPDX-License-Identifier: Apache-2.0
import Client
import Fields
import Kubernetes
import Linux
import Synchronization
import TLS
import Wire

/// A failed request to Kubernetes' API server.
package struct KubernetesError: Error, Sendable, Equatable, CustomStringConvertible {
    /// The HTTP status; 0 without a response.
    package let status: Int
    package let description: String

    package init(_ description: String, status: Int = 0) { (self.description, self.status) = (description, status) }
}

/// A client of Kubernetes' API server. It reads its credentials for each request, because they rotate.
package struct KubernetesClient: Sendable {
    /// Kubernetes mounts the credentials of a pod's service account here.
    package static let serviceAccount = "/var/run/secrets/kubernetes.io/serviceaccount"
    static let bodyBytes = 32 << 20
    private static let fileThread = Result { try SerialThread("sel-kubeconfig") }
    /// Slow DNS must not delay the credentials of other requests.
    private static let lookupThread = Result { try SerialThread("sel-kube-dns") }

    private final class ContextCache: Sendable {
        let latest = Mutex<(pem: [String], context: TLSContext)?>(nil)
    }

    /// The server that requests go to. After a request without response, the next one is tried.
    private final class Servers: Sendable {
        /// `nil`: the configured one.
        let current = Mutex<Server?>(nil)
        let others = Mutex<@Sendable () -> [Server]>({ [] })

        func skip(_ failed: Server?) {
            let all = [nil] + others.withLock { $0 }()
            current.withLock { current in
                guard current == failed else { return }
                current = all[((all.firstIndex(of: failed) ?? 0) + 1) % all.count]
            }
        }
    }

    struct Server: Sendable, Equatable {
        var address: IPAddress
        var port: Int
    }

    private let load: @Sendable () throws -> Kubeconfig
    private let cache = ContextCache()
    private let servers = Servers()

    package init(kubeconfig path: String) async throws {
        load = { try Kubeconfig(Kubeconfig.Source.file(path).read(), path: path) }
        _ = try await Self.fileThread.get().run { [self] in try connection(to: nil, timeoutSeconds: 1) }
    }

    /// Uses the service account of the pod that this process runs in.
    package init(inCluster apiServer: String) throws {
        var config = try Kubeconfig(server: apiServer, authority: .file(Self.serviceAccount + "/ca.crt"))
        config.token = .file(Self.serviceAccount + "/token")
        load = { [config] in config }
    }

    var currentServer: Server? { servers.current.withLock { $0 } }

    func fallBack(to others: @escaping @Sendable () -> [Server]) { servers.others.withLock { $0 = others } }

    /// A cheap request that any API server answers. Returns the revision of its store.
    func probe(timeoutSeconds: Int64) async throws -> UInt64? {
        try await request("GET", "/api/v1/namespaces?limit=1", timeoutSeconds: timeoutSeconds) {
            let list = try Self.parse(await $0.collect(maxBytes: Self.bodyBytes).body)
            return list["metadata"]?["resourceVersion"]?.text.flatMap { UInt64($0) }
        }
    }

    /// `nil` if the server is configured by name.
    package func configuredAddress() async throws -> IPAddress? {
        IPAddress(try await Self.fileThread.get().run(load).host)
    }

    /// Has no addresses if the server's name doesn't resolve.
    package func configuredServer() async throws -> Translator.APIServer {
        let config = try await Self.fileThread.get().run(load)
        if let address = IPAddress(config.host) {
            return Translator.APIServer(addresses: [address], port: config.port, hasName: false)
        }
        let found = try await Self.lookupThread.get().run { numericAddresses(of: config.host) }
        return Translator.APIServer(
            addresses: Set(found.compactMap { IPAddress($0) }), port: config.port, hasName: true)
    }

    /// - Parameter path: may end with a query.
    /// - Throws: ``KubernetesError``, or `CancellationError`.
    @discardableResult
    package func send(_ method: String, _ path: String, body: Value? = nil, type: String = "application/json")
        async throws -> Value
    {
        try await request(method, path, body: body, type: type) {
            try Self.parse(await $0.collect(maxBytes: Self.bodyBytes).body)
        }
    }

    /// Returns `nil` if the object doesn't exist.
    package func find(_ path: String) async throws -> Value? {
        do { return try await send("GET", path) } catch let error as KubernetesError where error.status == 404 {
            return nil
        }
    }

    func request<Output>(
        _ method: String, _ path: String, body: Value? = nil, type: String = "application/json",
        timeoutSeconds: Int64 = 15, read: (StreamingResponse) async throws -> Output
    ) async throws -> Output {
        let request = "\(method) \(path.prefix { $0 != "?" })"
        let server = currentServer
        var hasResponse = false
        do {
            let (client, prefix) = try await Self.fileThread.get().run {
                try connection(to: server, timeoutSeconds: timeoutSeconds)
            }
            let response = try await client.stream(
                method, prefix + path, headers: [("Accept", "application/json")], body: body?.json ?? [], type: type)
            // A proxy or an API server without etcd answers with one of these.
            hasResponse = !(502...504).contains(response.status)
            if (200..<300).contains(response.status) { return try await read(response) }
            let message = try? await Value(json: response.collect(maxBytes: 1 << 16).body)["message"]?.text
            throw KubernetesError(
                "\(request): status \(response.status)" + (message.map { ": \($0.prefix(500))" } ?? ""),
                status: response.status)
        } catch {
            try Task.checkCancellation()
            if !hasResponse { servers.skip(server) }
            throw error as? KubernetesError
                ?? KubernetesError(
                    "\(request): "
                        + ((error as? ClientError)?.cause(naming: "the API server") ?? Explanation(of: error).cause))
        }
    }

    private func connection(to server: Server?, timeoutSeconds: Int64) throws -> (client: APIClient, pathPrefix: String)
    {
        var config = try load()
        if let server {
            (config.host, config.port, config.pathPrefix) = ("\(server.address)", server.port, "")
            // Only API servers have this name. A kubelet's certificate from the same CA must not get the token.
            config.serverName = "kubernetes.default.svc"
        }
        let pem = try [config.authority, config.certificate, config.key].compactMap { try $0?.read() }
        let context = try cache.latest.withLock { latest in
            if let latest, latest.pem == pem { return latest.context }
            let context = try TLSContext(
                identity: pem.count == 3 ? (Certificate(pem: pem[1]), PrivateKey(pem: pem[2])) : nil,
                authorities: Certificate.all(pem: pem[0]), verification: .required, oldest: .tls12,
                trustsIntermediates: true)
            latest = (pem, context)
            return context
        }
        let client = APIClient(
            .tls(host: config.host, port: config.port, context, name: config.serverName ?? config.host),
            key: try config.token?.read().filter { !$0.isWhitespace }, timeoutSeconds: timeoutSeconds)
        return (client, config.pathPrefix)
    }
}
