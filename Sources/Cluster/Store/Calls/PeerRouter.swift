// SPDX-License-Identifier: Apache-2.0
import Consensus

/// Dispatches incoming ``PeerCall``s to the handlers that services have registered.
package struct PeerRouter: Sendable {
    private var handlers: [UInt8: @Sendable (NodeID, [UInt8]) async throws -> [UInt8]] = [:]

    private let role: @Sendable (NodeID) -> PeerRole

    package init(role: @escaping @Sendable (NodeID) -> PeerRole) { self.role = role }

    package mutating func handle<Request, Response>(
        _ call: PeerCall<Request, Response>,
        _ handler: @escaping @Sendable (Request, _ caller: NodeID) async throws -> Response
    ) {
        precondition(handlers[call.number] == nil && call.number != MemberCheck.method, "call \(call.number) is taken")
        handlers[call.number] = { [role] node, bytes in
            try call.access.check(role(node))
            return try call.response.encode(await handler(call.request.decode(bytes), node))
        }
    }

    package func respond(to node: NodeID, _ number: UInt8, _ request: [UInt8]) async throws -> [UInt8] {
        guard let handler = handlers[number] else {
            throw StoreRefusal.refused("this version doesn't know request \(number)", "upgrade the node")
        }
        return try await handler(node, request)
    }
}
