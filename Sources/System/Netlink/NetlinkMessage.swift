// SPDX-License-Identifier: Apache-2.0

/// A netlink message under construction: header, a family's own header, attributes (RFC 3549).
package struct NetlinkMessage: Sendable {
    /// The bytes so far; complete after ``finish(flags:sequence:)``.
    package private(set) var bytes: [UInt8]
    /// Flags besides `NLM_F_REQUEST` and `NLM_F_ACK`.
    package var flags: UInt16

    package init(type: UInt16, flags: UInt16 = 0) {
        bytes = [UInt8](repeating: 0, count: 16)
        bytes.reserveCapacity(256)
        self.flags = flags
        put(type, at: 4)
    }

    /// A generic netlink message: command and version behind the header.
    package init(family: UInt16, command: UInt8, version: UInt8, flags: UInt16 = 0) {
        self.init(type: family, flags: flags)
        bytes += [command, version, 0, 0]
    }

    /// Appends a family's own header, in host order, padded to four bytes.
    package mutating func append<Header: BitwiseCopyable>(_ header: Header) {
        withUnsafeBytes(of: header) { bytes.append(contentsOf: $0) }
        pad()
    }

    mutating func append(bytes header: [UInt8]) {
        bytes += header
        pad()
    }

    /// Appends an attribute of raw bytes.
    package mutating func attribute(_ type: UInt16, bytes payload: some Collection<UInt8>) {
        appendHeader(type, payload.count)
        bytes.append(contentsOf: payload)
        pad()
    }

    /// Appends an attribute of a number in host order.
    package mutating func attribute<Value: FixedWidthInteger & BitwiseCopyable>(_ type: UInt16, _ value: Value) {
        appendHeader(type, MemoryLayout<Value>.size)
        withUnsafeBytes(of: value) { bytes.append(contentsOf: $0) }
        pad()
    }

    /// Appends an attribute of text with a zero at its end.
    package mutating func attribute(_ type: UInt16, _ text: String) {
        attribute(type, bytes: Array(text.utf8) + [0])
    }

    /// Appends an attribute without payload.
    package mutating func flag(_ type: UInt16) { appendHeader(type, 0) }

    /// Appends an attribute that holds attributes.
    package mutating func nest(_ type: UInt16, _ body: (inout NetlinkMessage) throws -> Void) rethrows {
        let start = bytes.count
        appendHeader(type, 0)
        try body(&self)
        put(UInt16(truncatingIfNeeded: bytes.count - start), at: start)
    }

    /// Completes the netlink header.
    package mutating func finish(flags: UInt16, sequence: UInt32) {
        put(UInt32(bytes.count), at: 0)
        put(flags, at: 6)
        put(sequence, at: 8)
    }

    private mutating func appendHeader(_ type: UInt16, _ length: Int) {
        withUnsafeBytes(of: UInt16(truncatingIfNeeded: length + 4)) { bytes.append(contentsOf: $0) }
        withUnsafeBytes(of: type) { bytes.append(contentsOf: $0) }
    }

    private mutating func pad() { while bytes.count % 4 != 0 { bytes.append(0) } }

    private mutating func put<Value: BitwiseCopyable>(_ value: Value, at offset: Int) {
        bytes.withUnsafeMutableBytes { $0.storeBytes(of: value, toByteOffset: offset, as: Value.self) }
    }
}

/// Reads a received message. Messages and attributes that are truncated or have a wrong length are left out.
package struct NetlinkReader {
    /// The bytes behind the netlink header.
    package let payload: UnsafeRawBufferPointer
    package let type: UInt16
    /// `NLM_F_*`.
    let flags: UInt16
    /// The sequence number. An answer has that of its request.
    package let sequence: UInt32
    /// Port ID of the netlink socket whose request caused the message; 0 for the kernel.
    package let port: UInt32

    /// Walks the messages in the result of one read.
    static func forEachMessage(_ bytes: UnsafeRawBufferPointer, _ body: (NetlinkReader) -> Void) {
        var at = 0
        while at + 16 <= bytes.count {
            let length = Int(bytes.loadUnaligned(fromByteOffset: at, as: UInt32.self))
            guard length >= 16, at + length <= bytes.count else { return }
            body(
                NetlinkReader(
                    payload: UnsafeRawBufferPointer(rebasing: bytes[at + 16..<at + length]),
                    type: bytes.loadUnaligned(fromByteOffset: at + 4, as: UInt16.self),
                    flags: bytes.loadUnaligned(fromByteOffset: at + 6, as: UInt16.self),
                    sequence: bytes.loadUnaligned(fromByteOffset: at + 8, as: UInt32.self),
                    port: bytes.loadUnaligned(fromByteOffset: at + 12, as: UInt32.self)))
            at += (length + 3) & ~3
        }
    }

    /// Walks the attributes behind an offset of the payload.
    package func forEachAttribute(from offset: Int, _ body: (UInt16, UnsafeRawBufferPointer) -> Void) {
        guard offset <= payload.count else { return }
        NetlinkReader.forEachAttribute(UnsafeRawBufferPointer(rebasing: payload[offset...]), body)
    }

    /// Walks the attributes in `bytes`, for example in a nested attribute.
    package static func forEachAttribute(
        _ bytes: UnsafeRawBufferPointer, _ body: (UInt16, UnsafeRawBufferPointer) -> Void
    ) {
        var at = 0
        while at + 4 <= bytes.count {
            let length = Int(bytes.loadUnaligned(fromByteOffset: at, as: UInt16.self))
            guard length >= 4, at + length <= bytes.count else { return }
            // The two top bits are flags: "nested" and "network order".
            let type = bytes.loadUnaligned(fromByteOffset: at + 2, as: UInt16.self) & 0x3fff
            body(type, UnsafeRawBufferPointer(rebasing: bytes[at + 4..<at + length]))
            at += (length + 3) & ~3
        }
    }

    /// The kernel's explanation in an error message or at the end of a list that failed (`NLMSGERR_ATTR_MSG`); empty if there is none.
    package var reason: String {
        // Attributes follow the error code. In an error message, the header of the request is between them.
        let offset = type == 3 ? 4 : 20
        var text = ""
        forEachAttribute(from: offset) { type, value in if type == 1 { text = value.text } }
        return text.isEmpty ? "" : " (\(text))"
    }
}

extension UnsafeRawBufferPointer {
    /// A number in host order; `nil` when there are too few bytes.
    package func number<Value: FixedWidthInteger & BitwiseCopyable>(_ type: Value.Type = Value.self) -> Value? {
        count >= MemoryLayout<Value>.size ? loadUnaligned(as: Value.self) : nil
    }

    /// Text up to the terminating zero.
    package var text: String { String(decoding: prefix { $0 != 0 }, as: UTF8.self) }
}
