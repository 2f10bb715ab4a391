// SPDX-License-Identifier: Apache-2.0
import NIOHTTP1

/// The parts of a request's head that decide how its body is read and its response is sent.
struct Framing {
    private(set) var isHTTP10 = false
    private(set) var isHEAD = false
    private(set) var isKeepAlive = true
    /// `Content-Length`, or 0.
    private(set) var announcedLength = 0
    /// Whether the client waits for `100 Continue` before it sends the body.
    private(set) var isAwaited = false

    /// For a request whose head is unreadable.
    init() {}

    init(_ head: HTTPRequestHead) {
        (isHTTP10, isHEAD, isKeepAlive) = (head.version == .http1_0, head.method == .HEAD, head.isKeepAlive)
        // No other protocol is spoken, but SwiftNIO's decoder reads nothing behind such a request.
        if head.method == .CONNECT || head.headers.contains(name: "upgrade") { isKeepAlive = false }
        announcedLength = head.headers.first(name: "content-length").flatMap { Int($0) } ?? 0
        isAwaited = !isHTTP10 && head.headers.first(name: "expect")?.lowercased() == "100-continue"
    }
}
