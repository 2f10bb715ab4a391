// SPDX-License-Identifier: Apache-2.0
import Fields
import HTTP
import NIOHTTP1

/// A protocol that others specified. It has its own paths and errors, and isn't in the OpenAPI document.
package protocol ForeignAPI: Sendable {
    /// `nil` if the request isn't of this protocol.
    ///
    /// - Parameter isLocal: whether the request came by the Unix socket.
    func endpoint(for head: HTTPRequestHead, _ target: RequestTarget, isLocal: Bool) -> Endpoint?
}

extension Endpoint {
    /// An endpoint that takes any body, and isn't described.
    package init(_ access: Access, _ effort: Effort, _ handle: @escaping @Sendable (Call) async throws -> Reply) {
        self.init(
            method: .post, path: "", id: "", tag: "", summary: "", access: access,
            body: .init(type: "*/*", schema: .any), answers: [], effort: effort, handle: handle)
    }
}
