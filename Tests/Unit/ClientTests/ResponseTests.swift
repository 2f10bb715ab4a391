// SPDX-License-Identifier: Apache-2.0
import NIOCore
import NIOEmbedded
import NIOHTTP1
import Testing

@testable import Client

struct ResponseTests {
    @Test func `a stalled consumer stalls the server, and then gets a stream larger than the body limit`() async throws
    {
        let length = ClientLimits.bodyBytes + 1
        try await LoopbackServer.run {
            try await $0.respond(length: length, sending: length)
        } test: { client, server in
            let response = try await client.stream("GET", "/")
            var before = -1
            while before != server.sentBytes {
                before = server.sentBytes
                try await Task.sleep(for: .milliseconds(500))
            }
            // The kernel's socket buffers count too.
            #expect(before < length / 2)
            var received = 0
            try await response.forEachChunk { received += $0.readableBytes }
            #expect(received == length)
        }
    }

    @Test func `a body of exactly the limit is accepted`() async throws {
        try await LoopbackServer.run {
            try await $0.respond(length: 300_000, sending: 300_000)
        } test: { client, _ in
            var client = client
            client.maxBodyBytes = 300_000
            let response = try await client.send("GET", "/")
            #expect(response.body.count == 300_000 && response.headers["content-length"] == "300000")
        }
    }

    @Test func `the limit is enforced before the body is complete`() async throws {
        try await LoopbackServer.run {
            try await $0.respond(length: 1 << 30, sending: 300_001)
            try await $0.connection.close()
        } test: { client, _ in
            var client = client
            client.maxBodyBytes = 300_000
            await #expect(throws: ResponseTooLarge(maxBytes: 300_000)) { try await client.send("GET", "/") }
        }
    }

    @Test func `releasing an unread response closes the connection`() async throws {
        try await LoopbackServer.run {
            try await $0.respond(length: 100, sending: 1)
        } test: { client, server in
            _ = try await client.stream("GET", "/")
            #expect(try await server.waitForClose())
        }
    }

    @Test(arguments: [false, true])
    func `cancellation ends the request and closes the connection`(afterHeader: Bool) async throws {
        try await LoopbackServer.run {
            if afterHeader { try await $0.respond(length: 100, sending: 1) }
        } test: { client, server in
            let response = afterHeader ? try await client.stream("GET", "/") : nil
            let task = Task {
                if let response { try await response.collect() } else { try await client.send("GET", "/") }
            }
            _ = try await server.connection
            task.cancel()
            await #expect(throws: CancellationError.self) { try await task.value }
            #expect(try await server.waitForClose())
        }
    }

    @Test(arguments: [false, true])
    func `a silent server causes a timeout`(afterHeader: Bool) async throws {
        try await LoopbackServer.run(timeoutSeconds: 1) {
            if afterHeader { try await $0.respond(length: 100, sending: 1) }
        } test: { client, _ in
            await #expect(throws: ClientError.self) { try await client.send("GET", "/") }
        }
    }

    @Test func `a long wait for other nodes extends the timeout`() async throws {
        try await LoopbackServer.run(timeoutSeconds: 1) {
            _ = try await $0.connection
            try await Task.sleep(for: .seconds(2))
            try await $0.respond(length: 1, sending: 1)
        } test: { client, _ in
            let response = try await client.send("POST", "/", query: [("wait", "true"), ("waitSeconds", "300")])
            #expect(response.body == [7])
        }
    }

    @Test func `the timeout doesn't run while backpressure suspends reading`() throws {
        let channel = EmbeddedChannel()
        let start = channel.eventLoop.makePromise(of: ResponseHandler.Start.self)
        try ResponseHandler(timeout: .seconds(1), start: start).install(in: channel)
        try channel.connect(to: SocketAddress(ipAddress: "127.0.0.1", port: 1)).wait()
        try channel.writeInbound(HTTPClientResponsePart.head(.init(version: .http1_1, status: .ok)))
        for _ in 0...ClientLimits.bufferedChunks {
            try channel.writeInbound(HTTPClientResponsePart.body(ByteBuffer(string: "chunk")))
            channel.read()
        }
        channel.embeddedEventLoop.advanceTime(by: .hours(1))
        #expect(channel.isActive)
        #expect(throws: ClientError.self) { try channel.finish() }
    }

    @Test func `events may span chunks, and the limit applies to each event`() throws {
        var splitter = ServerSentEventSplitter(maxEventBytes: 8)
        let events = try "a\nbé\n\ncdefg\n\nh".utf8.flatMap { try splitter.append([$0]) }
        #expect(events == ["a\nbé", "cdefg"])
        #expect(throws: ResponseTooLarge.self) { try splitter.append(Array("12345678".utf8)) }
    }
}
