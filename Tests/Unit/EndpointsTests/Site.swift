// SPDX-License-Identifier: Apache-2.0
import Answers
import Endpoints
import Fields
import Foundation
import HTTP
import Machines
import NIOCore
import NIOHTTP1
import Neutron
import OpenStack
import ReplicaSupport
import Store
import Topology
import Wire

@testable import API

/// A cluster of one real replica, with the endpoints for objects but without sockets.
final class Site: OpenStackNode {
    let replica: Replica

    /// The answer to a request.
    struct Answer {
        var status: Int
        var text: String
        var json: Value { (try? Value(json: Array(text.utf8))) ?? .null }
    }

    /// Runs `body` with a new site that has a manifest applied.
    static func with(_ manifest: String, _ body: (Site) async throws -> Void) async throws {
        try await Replica.withSingleVoter { replica in
            let site = Site(replica)
            let applied = await site.apply(manifest)
            guard applied.status == 200 else { throw Problem("the manifest", applied.text, remedy: "") }
            try await body(site)
        }
    }

    private init(_ replica: Replica) { self.replica = replica }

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
                return Caller(.key("caller"), role: role)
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
