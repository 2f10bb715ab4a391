// SPDX-License-Identifier: Apache-2.0
import Answers
import Consensus
import Endpoints
import Fields
import Foundation
import HTTP
import Machines
import NIOCore
import NIOHTTP1
import Neutron
import OpenStack
import Store
import TLS
import Topology
import Wire

@testable import API

/// A cluster of one real replica, with the endpoints for objects but without sockets.
final class Site: OpenStackNode {
    let replica: Replica
    private let directory = NSTemporaryDirectory() + "selvage-site-\(UUID().uuidString)"

    /// The answer to a request.
    struct Answer {
        var status: Int
        var text: String
        var json: Value { (try? Value(json: Array(text.utf8))) ?? .null }
    }

    /// Runs `body` with a new site that has a manifest applied.
    static func with(_ manifest: String, _ body: (Site) async throws -> Void) async throws {
        let site = try Site()
        try await site.replica.start()
        do {
            while site.replica.state.cluster == nil { try await site.replica.barrier() }
            let applied = await site.apply(manifest)
            guard applied.status == 200 else { throw Problem("the manifest", applied.text, remedy: "") }
            try await body(site)
        } catch {
            await site.replica.stop()
            throw error
        }
        await site.replica.stop()
    }

    private init() throws {
        let identity = PeerIdentity(cluster: hexadecimal(Cryptography.random(16)), node: NodeID(1))
        let now = Int64(Date().timeIntervalSince1970)
        let authority = try Authority(commonName: "test", from: now - 60, until: now + 86_400)
        let key = try PrivateKey()
        var names = CertificateNames(commonName: "n1")
        names.uris = [identity.uri]
        let certificate = try authority.sign(
            CertificateRequest(key: key, commonName: "n1"), names: names, from: now - 60, until: now + 86_400)
        try FileManager.default.createDirectory(atPath: directory, withIntermediateDirectories: true)
        try LogStore.create(path: directory + "/log.db", owner: identity, members: Members(voters: [identity.node]))
        var configuration = Replica.Configuration(
            directory: directory, identity: identity, listen: ("127.0.0.1", 0), address: "127.0.0.1:1", program: "test",
            credentials: try PeerCredentials(certificate: certificate, key: key, authorities: [authority.certificate]))
        configuration.bootstrap = [
            .setCluster(ClusterRecord(id: identity.cluster, name: "test")),
            .putNode(
                NodeRecord(
                    id: identity.node, name: "n1", role: .voter, peerAddress: "127.0.0.1:1", apiAddress: "127.0.0.1:2",
                    version: "test")),
            .put(TopologyObject(TunnelZone(name: "default"))), .setFormat(Transaction.format),
        ]
        replica = try Replica(configuration) { _ in }
    }

    deinit { try? FileManager.default.removeItem(atPath: directory) }

    var topology: Topology { replica.state.topology }

    func wait(for revision: UInt64, seconds: Double) async -> WaitAnswer { WaitAnswer(revision: revision) }

    /// Hosts here depend on `eth0`.
    func search<Found: Sendable>(for caller: Caller, _ job: @escaping @Sendable () throws -> Found) throws -> Found {
        try job()
    }
    func openConnections(in zones: Set<Wire.Tag>) -> [(zone: Wire.Tag, tuple: ConnectionTuple)] { [] }
    func forwardingPorts(on hosts: Set<String>) -> ForwardingPorts { ForwardingPorts() }
    func compared(problem: String) {}
    func encryptionProblems(_ hosts: [String: TunnelDemand]) async -> [Problem] { [] }
    func waitForEncryption(until deadline: ContinuousClock.Instant) async -> [String: String] { [:] }

    func bindingProblems(_ bindings: [(port: String, place: HostInterface)]) async -> [Problem] {
        bindings.filter { $0.place.interface == "eth0" }.map { Problem($0.port, "would cut its host off", remedy: "") }
    }

    /// Makes the topology what it was.
    func restore(_ old: Topology) async throws {
        try await edit(for: nil) { edit in
            for key in edit.base.keys where old[key] == nil { edit.delete(key) }
            for key in old.keys { if let object = old[key] { edit.put(object.content) } }
        }
    }

    /// - Parameter onIdentify: called whenever a request's credential is checked.
    func client(_ role: AccessRole?, onIdentify: @escaping @Sendable () -> Void = {}) -> Client {
        Client(self, role, onIdentify)
    }

    func apply(_ manifest: String) async -> Answer { await client(.operator).apply(manifest) }
}

/// A caller of a ``Site``.
struct Client: Sendable {
    private let responder: APIResponder

    fileprivate init(_ site: Site, _ role: AccessRole?, _ onIdentify: @escaping @Sendable () -> Void) {
        responder = APIResponder(
            ObjectEndpoints(node: site).all + RuleEndpoints(node: site).all + ChangeEndpoints(node: site).all
                + HistoryEndpoints(node: site).all + [.reach(on: site)]
                + MapEndpoints(node: site, run: { try $1(PortFacts()) }).all,
            foreign: { [neutron = NeutronAPI(site)] in neutron.endpoint(for: $0, $1, isLocal: false) },
            identify: { _ in
                onIdentify()
                return Caller(.other("the caller"), role: role)
            })
    }

    @discardableResult
    func call(_ method: String, _ path: String, _ body: Value? = nil, ifMatch: UInt64? = nil) async -> Site.Answer {
        await send(method, path, body.map { String(decoding: $0.json, as: UTF8.self) } ?? "", ifMatch: ifMatch)
    }

    func apply(_ manifest: String) async -> Site.Answer { await send("POST", "/v1/apply", manifest) }

    func send(_ method: String, _ path: String, _ body: String, ifMatch: UInt64? = nil, fields: HTTPHeaders = [:]) async
        -> Site.Answer
    {
        var head = HTTPRequestHead(version: .http1_1, method: HTTPMethod(rawValue: method), uri: path, headers: fields)
        if let ifMatch { head.headers.add(name: "if-match", value: "\(ifMatch)") }
        let reply =
            switch responder.makeGate(for: HTTPClient()).admit(head) {
            case .refused(let reply): reply
            case .accepted(let request): await request.answer(ByteBuffer(string: body))
            }
        guard case .bytes(let bytes) = reply.body else { return Site.Answer(status: reply.status, text: "") }
        return Site.Answer(status: reply.status, text: String(buffer: bytes))
    }
}

/// A value, written as JSON.
func json(_ text: String) throws -> Value { try Value(json: Array(text.utf8)) }
