// SPDX-License-Identifier: Apache-2.0
import Answers
import Endpoints
import Fields
import HTTP
import Linux
import NIOCore
import NIOHTTP1
import Neutron
import Store

/// A node, as far as OpenStack's requests need the other nodes.
package protocol OpenStackNode: ReplicatedNode {
    func forwardingPorts(on hosts: Set<String>) async -> ForwardingPorts
    /// Notifies all nodes that the driver has compared its database with the copy.
    ///
    /// - Parameter problem: empty if they are equal now.
    func compared(problem: String) async
}

/// OpenStack's network API over HTTP. `NeutronRequest` decides the answers.
package struct NeutronAPI: ForeignAPI {
    private let node: any OpenStackNode
    /// Each change depends on all resources. Of changes that are planned at the same time, all but one would be in vain.
    private let turns = Turns()
    private let survey = PortSurvey()

    static let root = "/neutron"

    package init(_ node: any OpenStackNode) { self.node = node }

    package func endpoint(for head: HTTPRequestHead, _ target: RequestTarget, isLocal: Bool) -> Endpoint? {
        guard (target.path + "/").hasPrefix(Self.root + "/") else { return nil }
        var request = NeutronRequest(
            head.method == .HEAD ? "GET" : head.method.rawValue, String(target.path.dropFirst(Self.root.count)))
        request.query = target.allValues
        request.root = head.origin(isLocal: isLocal) + Self.root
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
        request.project = call.caller.tenant
        request.time = rfc3339(wallSeconds())
        request.conditions = call.conditions.match
        if request.method != "GET" { try call.mayWrite(call.caller.tenant) }
        if call.body.readableBytes > 0 {
            do { request.body = try Value(json: call.body.bytes) } catch {
                throw APIError.badRequest("the body isn't valid JSON: \(error)")
            }
        }
        if request.showsStatus { request.forwarding = await survey.ports(of: node, for: call.caller.tenant ?? "") }
        let (status, body) =
            try await request.method == "GET" ? node.edit(for: call, request.answer) : change(request, call)
        if request.path == ["mirror", "comparison"] {
            await node.compared(problem: request.body["problem"]?.text ?? "")
        }
        return body.map { Reply.json($0, status: status) } ?? Reply(status: status, type: "", body: .none)
    }

    private func change(_ request: NeutronRequest, _ call: Call) async throws -> NeutronRequest.Answer {
        // Without a leader, requests fail together here instead of one after another.
        try await node.replica.barrier()
        await turns.begin(for: call.caller.tenant ?? "")
        defer { turns.end() }
        return try await node.edit(for: call, request.answer)
    }
}

extension HTTPRequestHead {
    /// The scheme and host by which the client came.
    func origin(isLocal: Bool) -> String {
        "\(isLocal ? "http" : "https")://\(headers.first(name: "host") ?? "localhost")"
    }
}
