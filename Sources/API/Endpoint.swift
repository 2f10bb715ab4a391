// SPDX-License-Identifier: Apache-2.0
import Fields
import FoundationEssentials
import HTTP
import NIOCore
import Store
import Topology

/// The identity behind a request.
struct Caller: Sendable {
    /// A name for the log.
    var name: String
    /// `nil` for an unauthenticated caller.
    var role: AccessRole?
}

/// A parsed request.
struct Call: Sendable {
    var caller: Caller
    var path: PathParameters
    /// Query parameters. The first of duplicate names wins.
    var query: [String: String]
    /// `If-Match`, without quotes.
    var ifMatch: String?
    /// `Last-Event-ID`: the id of the last server-sent event that the client got before it lost its connection.
    var lastEventID: String?
    var body: ByteBuffer
    /// The body, if it is JSON. It fits the endpoint's schema.
    var json = Value.null
    /// Whether the credentials are still valid: keys expire, and nodes are removed.
    var isStillKnown: @Sendable () -> Bool = { true }

    func part(_ name: String) -> String { path[name] ?? "" }

    func flag(_ name: String) throws(APIError) -> Bool {
        switch query[name] {
        case nil, "false"?: return false
        case "true"?: return true
        case let other?: throw .badRequest("\(name) is \"\(other)\": use true or false")
        }
    }

    func number(_ name: String, _ range: ClosedRange<Int>) throws(APIError) -> Int? {
        guard let text = query[name] else { return nil }
        guard let number = Int(text), range.contains(number) else {
            throw .badRequest("\(name) is \"\(text)\": use \(range.lowerBound) to \(range.upperBound)")
        }
        return number
    }

    /// The revision after which a watch resumes; `nil` unless the client is reconnecting.
    var lastEvent: UInt64? {
        get throws(APIError) {
            guard let lastEventID, !lastEventID.isEmpty else { return nil }
            guard let revision = Int(lastEventID), revision >= 0 else {
                throw .badRequest("Last-Event-ID is \"\(lastEventID)\": use the id of an event of this watch")
            }
            return UInt64(revision)
        }
    }

    /// The body as a value of a type.
    func decode<Value: Decodable>(_ type: Value.Type = Value.self) throws(APIError) -> Value {
        do { return try JSONDecoder().decode(type, from: Data(body.readableBytesView)) } catch {
            throw .badRequest("the body is not what is expected: \(error)")
        }
    }

    /// The tenant that a request is limited to: by its query, or by the caller's role.
    var tenant: String? {
        get throws(APIError) {
            let tenant = query["tenant"] ?? caller.tenant
            try mayRead(tenant)
            return tenant
        }
    }

    /// Requires read access to a tenant, or to everything for `nil`.
    func mayRead(_ tenant: String?) throws(APIError) {
        switch caller.role {
        case .operator?, .viewer?: return
        case .tenant(let own)?: if tenant == own { return }
        case nil: break
        }
        throw .init(403, "forbidden", "Permission denied", "\(caller.name) sees only tenant \(caller.tenant ?? "none")")
    }

    /// Requires write access to a tenant, or to operator objects for `nil`.
    func mayWrite(_ tenant: String?) throws(APIError) {
        switch caller.role {
        case .operator?: return
        case .tenant(let own)?: if tenant == own { return }
        case .viewer?, nil: break
        }
        throw .init(
            403, "forbidden", "Permission denied",
            "\(caller.name) may not change \(tenant.map { "objects of tenant \($0)" } ?? "this")")
    }
}

extension Reply {
    static func json(_ value: Value, status: Int = 200, headers: [(String, String)] = []) -> Reply {
        Reply(
            status: status, type: "application/json", headers: headers,
            body: .bytes(value.json.withUnsafeBytes { ByteBuffer(copying: $0) }))
    }

    static func json(_ value: some Encodable, status: Int = 200, headers: [(String, String)] = []) throws -> Reply {
        let encoder = JSONEncoder()
        encoder.outputFormatting = [.sortedKeys, .withoutEscapingSlashes]
        return Reply(
            status: status, type: "application/json", headers: headers,
            body: .bytes(ByteBuffer(bytes: try encoder.encode(value))))
    }

    static func error(_ error: APIError) -> Reply {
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

/// An API operation: route, OpenAPI description and handler. The OpenAPI document is generated from the served
/// endpoints, so the two agree.
struct Endpoint: Sendable {
    /// The access needed to call an endpoint. Handlers check access to individual objects.
    enum Access: Sendable {
        case open
        /// Any caller with a role.
        case known
        case `operator`
    }

    enum Method: String, Sendable {
        case get = "GET"
        case put = "PUT"
        case post = "POST"
        case patch = "PATCH"
        case delete = "DELETE"
    }

    struct Parameter: Sendable {
        enum Place: String, Sendable {
            case path
            case query
            case header
        }
        var name: String
        var place: Place
        var schema: Schema
        var text: String
    }

    struct Body: Sendable {
        var type: String
        var schema: Schema
    }

    struct Answer: Sendable {
        var status: Int
        var text: String
        var type = "application/json"
        var schema: Schema?
    }

    var method: Method
    var path: String
    var id: String
    var tag: String
    var summary: String
    var access: Access
    var parameters: [Parameter] = []
    var body: Body?
    var answers: [Answer]
    /// Error statuses besides those common to all requests.
    var problems: [Int] = []
    /// For a small body.
    var effort = Effort.usual
    var handle: @Sendable (Call) async throws -> Reply

}

extension Endpoint.Parameter {
    static func query(_ name: String, _ schema: Schema, _ text: String) -> Self {
        .init(name: name, place: .query, schema: schema, text: text)
    }
    static func path(_ name: String, _ text: String) -> Self {
        .init(name: name, place: .path, schema: .string(), text: text)
    }
    static let stale = query(
        "stale", .boolean, "Answer from this node's local state. Works without a quorum.")
    static let wait = query(
        "wait", .boolean, "Answer when all running nodes have applied the change, or on timeout.")
    static let waitSeconds = query("waitSeconds", .integer(1...300), "Timeout in seconds. Default: 10.")
    static let lastEventID = Self(
        name: "Last-Event-ID", place: .header, schema: .integer(0...Int.max),
        text: "The id of the last event that the client got: resume after it. Overrides `revision`.")
    static let ifMatch = Self(
        name: "If-Match", place: .header, schema: .string(pattern: "^(\"[0-9]{1,18}\"|[0-9]{1,18})$"),
        text: "The revision that the object must have; 0: it must not exist.")
}
