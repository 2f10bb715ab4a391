// SPDX-License-Identifier: Apache-2.0
import Glibc
import NIOCore
import NIOHTTP1
import Wire

/// The status line and header fields of a response (RFC 9112 sections 4 to 6).
struct ResponseHead {
    let reply: Reply
    let isHTTP10: Bool
    /// Whether the connection closes after the response.
    let isLast: Bool
    let date: String

    /// A stream's length is unknown. HTTP/1.0 marks its end by closing the connection.
    var isChunked: Bool { if case .stream = reply.body { !isHTTP10 } else { false } }

    func write(to out: inout TextBuffer) {
        func put(_ text: StaticString) { out.append(literal: text) }
        // A line break would let a value add fields of its own.
        func put(text: String) { out.append(line: text) }
        put(isHTTP10 ? "HTTP/1.0 " : "HTTP/1.1 ")
        out.append(decimal: reply.status)
        put(" ")
        put(text: HTTPResponseStatus(statusCode: reply.status).reasonPhrase)
        for (name, value) in reply.headers {
            put("\r\n")
            put(text: name)
            put(": ")
            put(text: value)
        }
        put("\r\nDate: ")
        put(text: date)
        if !reply.type.isEmpty {
            put("\r\nContent-Type: ")
            put(text: reply.type)
        }
        put("\r\nCache-Control: no-store")
        switch reply.body {
        // RFC 9110 section 8.6.
        case .none: if reply.status != 204, reply.status != 304 { put("\r\nContent-Length: 0") }
        case .bytes(let bytes):
            put("\r\nContent-Length: ")
            out.append(decimal: bytes.readableBytes)
        case .stream: if isChunked { put("\r\nTransfer-Encoding: chunked") }
        }
        if isLast || isHTTP10 { put(isLast ? "\r\nConnection: close" : "\r\nConnection: keep-alive") }
        put("\r\n\r\n")
    }
}

/// Formats seconds since the Unix epoch as an HTTP date (RFC 9110 section 5.6.7). The program never leaves the C locale.
func httpDate(_ seconds: time_t) -> String {
    var (seconds, parts) = (seconds, tm())
    gmtime_r(&seconds, &parts)
    return String(unsafeUninitializedCapacity: 40) { buffer in
        buffer.withMemoryRebound(to: CChar.self) { text in
            text.baseAddress.map { strftime($0, text.count, "%a, %d %b %Y %H:%M:%S GMT", &parts) } ?? 0
        }
    }
}
