// SPDX-License-Identifier: Apache-2.0
import NIOCore
import NIOEmbedded
import Testing

@testable import HTTP

struct HTTPConnectionTests {
    private static let chunked = "PUT /a HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n"

    // MARK: - Requests in order

    @Test func `a connection answers one request after another`() throws {
        let connection = try TestConnection()
        let first = connection.send(get("/a"))
        #expect(responses(first) == ["200 /a"])
        #expect(first.contains("Content-Length: 2\r\n") && !first.contains("Connection:"))
        #expect(responses(connection.send(put("/b", length: 3) + "xyz")) == ["200 /bxyz"])
        #expect(connection.isOpen)
    }

    @Test func `pipelined requests wait for the answer before them, and the socket isn't read meanwhile`() throws {
        let connection = try TestConnection()
        #expect(connection.send(get("/held") + get("/refused") + get("/b")) == "")
        #expect(connection.events == ["/held"])
        let reads = connection.reads
        connection.channel.read()
        #expect(connection.reads == reads)
        #expect(responses(connection.release()) == ["200 /held", "403", "200 /b"])
        #expect(connection.reads == reads + 1)
    }

    @Test func `a client that doesn't read gets no further answers until it does`() throws {
        let connection = try TestConnection()
        connection.channel.isWritable = false
        #expect(responses(connection.send(get("/a") + get("/b"))) == ["200 /a"])
        connection.channel.isWritable = true
        connection.channel.pipeline.fireChannelWritabilityChanged()
        #expect(responses(connection.output()) == ["200 /b"])
    }

    @Test func `the answers don't depend on where the input is cut`() throws {
        let input = Array(
            (put("/a", length: 4) + "body" + put("/refused", length: 2) + "no" + Self.chunked
                + "2\r\nab\r\n1\r\nc\r\n0\r\n\r\n" + put("/b", length: 17) + String(repeating: "x", count: 17)
                + get("/c"))
                .utf8)
        for size in Array(1...12) + [50, 100, input.count] {
            let connection = try TestConnection()
            let output = stride(from: 0, to: input.count, by: size).map {
                connection.send(String(decoding: input[$0...].prefix(size), as: UTF8.self))
            }
            #expect(responses(output.joined()) == ["200 /abody", "403", "200 /aabc", "413", "200 /c"], "size \(size)")
        }
    }

    @Test func `a request with Upgrade is the last of its connection`() throws {
        let output = try TestConnection().send("GET /a HTTP/1.1\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n")
        #expect(responses(output) == ["200 /a"])
        #expect(output.contains("Connection: close\r\n"))
    }

    @Test func `a response to HEAD has a length and no body`() throws {
        let output = try TestConnection().send("HEAD /abc HTTP/1.1\r\n\r\n")
        #expect(responses(output) == ["200"])
        #expect(output.contains("Content-Length: 4\r\n"))
    }

    // MARK: - Refusals

    @Test func `a body without a length is refused when it passes the limit`() throws {
        let connection = try TestConnection()
        let part = "9\r\n123456789\r\n"
        #expect(responses(connection.send(Self.chunked + part + part + "0\r\n\r\n" + get("/b"))) == ["413", "200 /b"])
        #expect(connection.events == ["/b"])
    }

    @Test func `a long body that is refused isn't waited for`() throws {
        let announced = try TestConnection()
        let output = announced.send(put("/a", length: 1 << 20))
        #expect(responses(output) == ["413"])
        #expect(output.contains("Connection: close") && !announced.isOpen)

        let endless = try TestConnection()
        let part = "8000\r\n" + String(repeating: "x", count: 0x8000) + "\r\n"
        #expect(responses(endless.send(Self.chunked + part + part + part + part)) == ["413"])
        #expect(!endless.isOpen)
    }

    @Test func `a client that expects 100 Continue gets it only for a request that is admitted`() throws {
        let connection = try TestConnection()
        #expect(responses(connection.send(put("/a", length: 1, "Expect: 100-continue\r\n"))) == ["100"])
        #expect(responses(connection.send("x")) == ["200 /ax"])
        #expect(responses(connection.send(put("/refused", length: 1, "Expect: 100-continue\r\n"))) == ["403"])
        #expect(!connection.isOpen)
    }

    @Test func `unreadable input is refused after the answers before it`() throws {
        let connection = try TestConnection()
        #expect(connection.send(get("/held") + "\u{1}garbage\r\n\r\n") == "")
        #expect(responses(connection.release()) == ["200 /held", "400"])
        #expect(!connection.isOpen)
    }

    @Test func `a head that is too large is refused as such`() throws {
        let field = "Cookie: \(String(repeating: "x", count: 17 << 10))\r\n"
        #expect(responses(try TestConnection().send(get("/a", field))) == ["431"])
    }

    @Test func `a caller with too many connections is refused until one has closed`() throws {
        let shares = ConnectionShares(limit: 1)
        let first = try TestConnection(callers: shares)
        #expect(responses(first.send(get("/a") + get("/b"))) == ["200 /a", "200 /b"])
        let second = try TestConnection(callers: shares)
        #expect(responses(second.send(get("/a"))) == ["429"])
        #expect(!second.isOpen)
        first.send(get("/c", "Connection: close\r\n"))
        #expect(responses(try TestConnection(callers: shares).send(get("/a"))) == ["200 /a"])
    }

    // MARK: - Streams

    @Test func `a stream is sent in chunks, and an empty part doesn't end it`() throws {
        let connection = try TestConnection()
        let output = connection.send(get("/stream") + get("/b"))
        #expect(responses(output) == ["200 3\r\none\r\na\r\n0123456789\r\n0\r\n\r\n", "200 /b"])
    }

    @Test func `a stream for HTTP 1.0 ends with the connection`() throws {
        let connection = try TestConnection()
        let output = connection.send("GET /stream HTTP/1.0\r\nConnection: keep-alive\r\n\r\n")
        #expect(responses(output) == ["200 one0123456789"])
        #expect(!connection.isOpen)
    }

    @Test func `a stream that fails has no end marker`() throws {
        let connection = try TestConnection()
        #expect(responses(connection.send(get("/broken"))) == ["200 3\r\none\r\na\r\n0123456789\r\n"])
        #expect(!connection.isOpen)
    }

    @Test func `a stream is cancelled when its client leaves or the server stops`() throws {
        let left = try TestConnection()
        left.send(get("/endless"))
        left.channel.close(promise: nil)
        _ = left.output()
        #expect(left.events == ["/endless", "cancelled"])

        let stopped = try TestConnection()
        stopped.send(get("/endless"))
        #expect(stopped.fire(ServerStops()) == "0\r\n\r\n")
        #expect(stopped.events == ["/endless", "cancelled"] && !stopped.isOpen)
    }

    // MARK: - Ends

    @Test(arguments: [
        ("GET /a HTTP/1.0\r\n\r\n", false), ("GET /a HTTP/1.0\r\nConnection: keep-alive\r\n\r\n", true),
        ("GET /a HTTP/1.1\r\nConnection: close\r\n\r\n", false),
    ])
    func `version and Connection field decide whether a connection stays`(request: String, stays: Bool) throws {
        let connection = try TestConnection()
        #expect(connection.send(request).contains(stays ? "Connection: keep-alive" : "Connection: close"))
        #expect(connection.isOpen == stays)
    }

    @Test func `a client that closes its sending side still gets all answers`() throws {
        let connection = try TestConnection()
        connection.send(get("/held") + get("/b"))
        #expect(connection.fire(ChannelEvent.inputClosed) == "")
        #expect(responses(connection.release()) == ["200 /held", "200 /b"])
        #expect(!connection.isOpen)
    }

    @Test func `a server that stops closes idle connections, and the others after their answer`() throws {
        let idle = try TestConnection()
        #expect(idle.fire(ServerStops()) == "" && !idle.isOpen)

        let busy = try TestConnection()
        busy.send(get("/held") + get("/b"))
        #expect(busy.fire(ServerStops()) == "" && busy.isOpen)
        #expect(responses(busy.release()) == ["200 /held"])
        #expect(!busy.isOpen && busy.events == ["/held"])
    }

    @Test func `a connection is closed after a minute of silence, unless it waits for an answer`() throws {
        let connection = try TestConnection()
        connection.wait(seconds: 59)
        connection.send(get("/held"))
        connection.wait(seconds: 600)
        #expect(responses(connection.release()) == ["200 /held"])
        connection.wait(seconds: 59)
        #expect(connection.isOpen)
        connection.wait(seconds: 2)
        #expect(!connection.isOpen)
    }

    @Test(arguments: [(get("/held"), true), (put("/held", length: 0), false)])
    func `a read is cancelled when its client leaves, and a write is not`(request: String, isCancelled: Bool) throws {
        let connection = try TestConnection()
        connection.send(request)
        connection.channel.close(promise: nil)
        _ = connection.output()
        _ = connection.release()
        #expect(connection.events.contains("cancelled") == isCancelled)
    }
}
