// SPDX-License-Identifier: Apache-2.0
import NIOCore

/// The response to a request.
package struct Reply: Sendable {
    /// A stream calls its argument with each part.
    package enum Body: Sendable {
        case none
        case bytes(ByteBuffer)
        case stream(@Sendable (@Sendable (ByteBuffer) async throws -> Void) async throws -> Void)
    }
    package var status: Int
    package var type: String
    package var headers: [(String, String)]
    package var body: Body
    /// Why the request was refused, for the log.
    package var refusal: String?

    package static let empty = Reply(status: 204, type: "", body: .none)

    package init(status: Int, type: String, headers: [(String, String)] = [], body: Body) {
        (self.status, self.type, self.headers, self.body) = (status, type, headers, body)
    }
}

extension ByteBuffer {
    /// For modules that don't specialize the generic initializer.
    package init(copying bytes: UnsafeRawBufferPointer) {
        self = ByteBufferAllocator().buffer(capacity: bytes.count)
        writeBytes(bytes)
    }

    package var bytes: [UInt8] { getBytes(at: readerIndex, length: readableBytes) ?? [] }
}
