// SPDX-License-Identifier: Apache-2.0
import Consensus
import Linux
import NIOCore

/// Makes ``PeerCall``s to other nodes.
package struct PeerClient: Sendable {
    package typealias Send = @Sendable (NodeID, _ number: UInt8, [UInt8], _ timeout: Duration) async throws -> [UInt8]

    private let own: NodeID
    private let ownRole: @Sendable () -> PeerRole
    private let send: Send

    package init(own: NodeID, ownRole: @escaping @Sendable () -> PeerRole = { .voter }, send: @escaping Send) {
        self.own = own
        self.ownRole = ownRole
        self.send = send
    }

    package init(_ replica: Replica) {
        self.init(
            own: replica.id, ownRole: { replica.role(of: replica.id) },
            send: { try await replica.request($0, method: $1, $2, timeout: TimeAmount($3)) })
    }

    /// - Throws: ``StoreRefusal/remote(_:_:)`` if the node replies with an error, as an older version does to a call that it
    ///   doesn't know. Another ``StoreRefusal`` if no reply arrives. The codec's error for a malformed reply.
    package func call<Request, Response>(
        _ node: NodeID, _ call: PeerCall<Request, Response>, _ request: Request, timeout: Duration? = nil
    ) async throws -> Response {
        // The other node checks this too, but its refusal would arrive as a remote error, without a remedy.
        if call.access != .members { try call.access.check(ownRole()) }
        let reply = try await send(node, call.number, call.request.encode(request), timeout ?? call.timeout)
        do { return try call.response.decode(reply) } catch {
            DroppedErrors.note("a peer's reply is ignored", error)
            throw error
        }
    }

    /// Calls several nodes concurrently, except this node. The result lacks the nodes whose call failed.
    package func callAll<Request, Response>(
        _ nodes: some Sequence<NodeID>, _ call: PeerCall<Request, Response>, _ request: Request,
        timeout: Duration? = nil
    ) async -> [NodeID: Response] {
        await withTaskGroup(of: (NodeID, Response?).self) { group in
            for node in nodes where node != own {
                group.addTask { (node, try? await self.call(node, call, request, timeout: timeout)) }
            }
            return await group.reduce(into: [:]) { $0[$1.0] = $1.1 }
        }
    }
}
