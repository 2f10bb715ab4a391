// SPDX-License-Identifier: Apache-2.0
import Fields
import HTTP

/// An API operation: route, OpenAPI description and handler. The OpenAPI document is generated from the served
/// endpoints, so the two agree.
package struct Endpoint: Sendable {
    /// The access needed to call an endpoint. Handlers check access to individual objects.
    package enum Access: Sendable {
        case open
        /// Any caller with a role.
        case known
        case `operator`
    }

    /// The HTTP methods that endpoints have.
    package enum Method: String, Sendable {
        case get = "GET"
        case put = "PUT"
        case post = "POST"
        case patch = "PATCH"
        case delete = "DELETE"
    }

    /// A named value of a request, outside its body.
    package struct Parameter: Sendable {
        /// The part of the request that has the parameter.
        package enum Place: String, Sendable {
            case path
            case query
            case header
        }
        package var name: String
        package var place: Place
        package var schema: Schema
        package var text: String

        package init(name: String, place: Place, schema: Schema, text: String) {
            (self.name, self.place, self.schema, self.text) = (name, place, schema, text)
        }
    }

    /// The media type and schema of a request's body.
    package struct Body: Sendable {
        package var type: String
        package var schema: Schema

        package init(type: String, schema: Schema) { (self.type, self.schema) = (type, schema) }
    }

    /// A documented response to a request that succeeds.
    package struct Answer: Sendable {
        package var status: Int
        package var text: String
        package var type: String
        package var schema: Schema?

        package init(status: Int, text: String, type: String = "application/json", schema: Schema? = nil) {
            (self.status, self.text, self.type, self.schema) = (status, text, type, schema)
        }
    }

    package var method: Method
    package var path: String
    package var id: String
    package var tag: String
    package var summary: String
    package var access: Access
    package var parameters: [Parameter]
    package var body: Body?
    package var answers: [Answer]
    /// Error statuses besides those common to all requests.
    package var problems: [Int]
    /// For a small body.
    package var effort: Effort
    package var handle: @Sendable (Call) async throws -> Reply

    package init(
        method: Method, path: String, id: String, tag: String, summary: String, access: Access,
        parameters: [Parameter] = [], body: Body? = nil, answers: [Answer], problems: [Int] = [],
        effort: Effort = .usual,
        handle: @escaping @Sendable (Call) async throws -> Reply
    ) {
        (self.method, self.path, self.id, self.tag, self.summary) = (method, path, id, tag, summary)
        (self.access, self.parameters, self.body, self.answers) = (access, parameters, body, answers)
        (self.problems, self.effort, self.handle) = (problems, effort, handle)
    }
}

extension Endpoint.Parameter {
    package static func query(_ name: String, _ schema: Schema, _ text: String) -> Self {
        .init(name: name, place: .query, schema: schema, text: text)
    }
    package static func path(_ name: String, _ text: String) -> Self {
        .init(name: name, place: .path, schema: .string(), text: text)
    }
    package static let stale = query(
        "stale", .boolean, "Respond from this node's local state. Works without a quorum.")
    package static let wait = query(
        "wait", .boolean, "Respond when all running nodes have applied the change, or on timeout.")
    package static let waitSeconds = query("waitSeconds", .integer(1...300), "Timeout in seconds. Default: 10.")
    package static let dryRun = query("dryRun", .boolean, "Show the changes without applying them.")
    package static let enforce = query(
        "enforce", .boolean, "With `dryRun`: fail if a protection or an expectation would refuse the change.")
    package static let allowDisconnect = query(
        "allowDisconnect", .boolean, "Delete ports that are in use, even in a protected tenant.")
    package static let confirm = query(
        "confirm", .integer(1...86_400), "Roll back the change after this many seconds, unless it is confirmed.")
    package static let force = query("force", .boolean, "Make the change even if it breaks an expectation.")
    package static let lastEventID = Self(
        name: "Last-Event-ID", place: .header, schema: .integer(0...Int.max),
        text: "The id of the last event that the client got: resume after it. Overrides `revision`.")
    package static let ifMatch = Self(
        name: "If-Match", place: .header, schema: .string(pattern: "^(\"[0-9]{1,18}\"|[0-9]{1,18}|[*])$"),
        text: "The revision that the object must have; 0: it must not exist; `*`: it must exist.")
    package static let ifNoneMatch = Self(
        name: "If-None-Match", place: .header, schema: .string(),
        text: "Revisions that the object must not have; `*`: it must not exist.")
}
