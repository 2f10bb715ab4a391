// SPDX-License-Identifier: Apache-2.0
import NIOCore
import NIOHTTP1

/// A response whose body is still to be read, at most once. Releasing the response closes its connection.
package final class StreamingResponse: Sendable {
    package let status: Int
    /// Header fields by lower-case name.
    package let headers: [String: String]
    private let body: ResponseHandler.Body

    init(_ start: ResponseHandler.Start) {
        status = Int(start.head.status.code)
        headers = Dictionary(start.head.headers.map { ($0.name.lowercased(), $0.value) }) { _, last in last }
        body = start.body
    }

    deinit { body.channel.close(promise: nil) }

    /// Passes each chunk of the body to `consume`. A slow consumer slows down the server. Throws if the body is incomplete.
    package func forEachChunk(_ consume: (ByteBuffer) async throws -> Void) async throws {
        defer { withExtendedLifetime(self) {} }
        try await body.executeThenClose { chunks in
            for try await chunk in chunks { try await consume(chunk) }
        }
    }

    /// Reads the body into memory. Throws ``ResponseTooLarge`` as soon as it exceeds the limit.
    package func collect(maxBytes: Int = ClientLimits.bodyBytes) async throws -> APIClient.Response {
        var bytes: [UInt8] = []
        try await forEachChunk { chunk in
            guard chunk.readableBytes <= maxBytes - bytes.count else { throw ResponseTooLarge(maxBytes: maxBytes) }
            chunk.withUnsafeReadableBytes { bytes += $0 }
        }
        return APIClient.Response(status: status, headers: headers, body: bytes)
    }
}
