// SPDX-License-Identifier: Apache-2.0
import Fields
import FoundationEssentials
import HTTP
import NIOCore
import Topology
import Wire

extension Reply {
    package static func json(_ value: Value, status: Int = 200, headers: [(String, String)] = []) -> Reply {
        var text = TextBuffer(capacity: 512)
        value.writeJSON(&text)
        return Reply(
            status: status, type: "application/json", headers: headers,
            body: .bytes(text.withBytes { ByteBuffer(copying: $0) }))
    }

    package static func json(_ value: some Encodable, status: Int = 200, headers: [(String, String)] = []) throws
        -> Reply
    {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return Reply(
            status: status, type: "application/json", headers: headers,
            body: .bytes(ByteBuffer(bytes: try encoder.encode(value))))
    }

    package static func error(_ error: APIError) -> Reply {
        // Messages quote the request, which may be huge.
        func short(_ text: String, _ limit: Int = 2000) -> Value {
            .string(
                text.utf8.count > limit
                    ? String(decoding: text.utf8.prefix(limit / 2), as: UTF8.self) + " ... "
                        + String(decoding: text.utf8.suffix(limit / 2), as: UTF8.self) : text)
        }
        var members: [String: Value] = [
            "type": .string("urn:selvage:problem:\(error.type)"), "title": .string(error.title),
            "status": .integer(error.status), "detail": short(error.detail, 20_000),
        ]
        if !error.problems.isEmpty {
            members["problems"] = .array(
                error.problems.map {
                    ["object": short($0.object), "reason": short($0.reason), "remedy": short($0.remedy)]
                })
        }
        var reply = Reply.json(Value.object(members), status: error.status)
        reply.type = "application/problem+json"
        reply.headers = error.headers
        if error.status == 401 { reply.headers.append(("WWW-Authenticate", "Bearer realm=\"selvage\"")) }
        if error.status == 503 || error.status == 429 { reply.headers.append(("Retry-After", "1")) }
        return reply
    }
}
