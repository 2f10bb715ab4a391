// SPDX-License-Identifier: Apache-2.0
import Answers
import Console
import Endpoints
import Fields
import HTTP
import Linux
import NIOCore
import NIOHTTP1
import Neutron
import Store

/// The console's files, and protocols that others specified. They have their own paths and errors, and aren't in the OpenAPI document.
struct ForeignEndpoints {
    let node: any NodeInterface
    /// Docker's calls concern this host's interfaces, so only the Unix socket has them.
    let isLocal: Bool

    func endpoint(for head: HTTPRequestHead, _ target: RequestTarget) -> Endpoint? {
        if let file = ConsoleFiles.reply(to: head.method, target.path) { return Endpoint(.open, .brief) { _ in file } }
        if isLocal, head.method == .POST,
            ["/Plugin.", "/NetworkDriver.", "/IpamDriver."].contains(where: target.path.hasPrefix)
        {
            return Endpoint(.operator, .usual) { [node] call in
                let answer = await node.answerDocker(
                    String(target.path.dropFirst()), (try? Value(json: call.body.bytes)) ?? .null)
                return .json(answer ?? [:], status: answer == nil ? 404 : 200)
            }
        }
        return NeutronEndpoints(node: node, isLocal: isLocal).endpoint(for: head, target)
    }
}

/// OpenStack's network API.
struct NeutronEndpoints {
    let node: any ReplicatedNode
    let isLocal: Bool

    private static let root = "/neutron"

    func endpoint(for head: HTTPRequestHead, _ target: RequestTarget) -> Endpoint? {
        guard (target.path + "/").hasPrefix(Self.root + "/") else { return nil }
        var request = NeutronRequest(
            head.method == .HEAD ? "GET" : head.method.rawValue, String(target.path.dropFirst(Self.root.count)))
        request.query = target.allValues
        request.root =
            "\(isLocal ? "http" : "https")://\(head.headers.first(name: "host") ?? "localhost")\(Self.root)"
        if request.path.isEmpty { return Endpoint(.open, .brief) { [request] _ in .json(request.versions) } }
        return Endpoint(.known, .long) { [request] call in
            do { return try await answer(request, call) } catch {
                let other = APIError(error)
                let refusal =
                    error as? NeutronError
                    ?? NeutronError(other.status == 422 ? 400 : other.status, other.type, other.message)
                return .json(refusal.body, status: refusal.status)
            }
        }
    }

    private func answer(_ request: NeutronRequest, _ call: Call) async throws -> Reply {
        var request = request
        (request.project, request.time) = (call.caller.tenant, rfc3339(wallSeconds()))
        if request.method != "GET" { try call.mayWrite(call.caller.tenant) }
        if call.body.readableBytes > 0 {
            do { request.body = try Value(json: call.body.bytes) } catch {
                throw APIError.badRequest("the body isn't valid JSON: \(error)")
            }
        }
        let (status, body) = try await node.edit(for: call, request.answer)
        return body.map { Reply.json($0, status: status) } ?? Reply(status: status, type: "", body: .none)
    }
}

extension Endpoint {
    /// An endpoint that takes any body, and isn't described.
    fileprivate init(_ access: Access, _ effort: Effort, _ handle: @escaping @Sendable (Call) async throws -> Reply) {
        self.init(
            method: .post, path: "", id: "", tag: "", summary: "", access: access,
            body: .init(type: "*/*", schema: .any), answers: [], effort: effort, handle: handle)
    }
}
