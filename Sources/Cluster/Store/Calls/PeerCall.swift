// SPDX-License-Identifier: Apache-2.0
import Wire

/// A remote procedure call between nodes. Its number and codecs are the wire protocol, so they never change.
package struct PeerCall<Request: Sendable, Response: Sendable>: Sendable {
    package let number: UInt8
    package let access: PeerAccess
    package let request: PeerCodec<Request>
    package let response: PeerCodec<Response>
    /// The default; a caller may pass another.
    let timeout: Duration

    package init(
        _ number: UInt8, by access: PeerAccess, _ request: PeerCodec<Request>, _ response: PeerCodec<Response>,
        timeout: Duration = .seconds(3)
    ) {
        self.number = number
        self.access = access
        self.request = request
        self.response = response
        self.timeout = timeout
    }
}

/// The wire format of a request or response.
package struct PeerCodec<Message: Sendable>: Sendable {
    package let encode: @Sendable (Message) throws -> [UInt8]
    package let decode: @Sendable ([UInt8]) throws -> Message

    package init(
        encode: @escaping @Sendable (Message) throws -> [UInt8], decode: @escaping @Sendable ([UInt8]) throws -> Message
    ) {
        self.encode = encode
        self.decode = decode
    }

    package static func binary(
        write: @escaping @Sendable (inout ByteWriter, Message) -> Void,
        read: @escaping @Sendable (inout ByteReader) throws -> Message
    ) -> Self {
        Self { message in
            var writer = ByteWriter()
            write(&writer, message)
            return writer.bytes
        } decode: { bytes in
            var reader = ByteReader(bytes)
            return try read(&reader)
        }
    }

    /// No bytes stand for `nil`.
    package static func optional<Wrapped>(_ codec: PeerCodec<Wrapped>) -> Self where Message == Wrapped? {
        Self(encode: { try $0.map(codec.encode) ?? [] }, decode: { $0.isEmpty ? nil : try codec.decode($0) })
    }
}

extension PeerCodec<Void> {
    package static let empty = Self(encode: { _ in [] }, decode: { _ in })
}

extension PeerCodec<Bool> {
    package static let flag = Self(encode: { [$0 ? 1 : 0] }, decode: { $0.first == 1 })
}

extension PeerCodec<String> {
    package static let text = Self(encode: { Array($0.utf8) }, decode: { String(decoding: $0, as: UTF8.self) })
}

extension PeerCodec<[UInt8]> {
    package static let bytes = Self(encode: { $0 }, decode: { $0 })
}
