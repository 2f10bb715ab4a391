// SPDX-License-Identifier: Apache-2.0
import Answers
import Fields
import FoundationEssentials
import Topology
import Wire

/// An error response of a node.
package struct APIRefusal: Error, Sendable, CustomStringConvertible {
    package var status: Int
    /// Kind of problem, such as `conflict`.
    package var type: String
    package var detail: String
    /// One entry for each faulty object.
    package var problems: [Problem]

    /// The reasons, each with its remedy.
    package var description: String {
        if problems.isEmpty { return detail }
        return problems.map { problem in
            let object = problem.object.isEmpty ? "" : "\(problem.object): "
            return
                "\((object + problem.reason).escapingControlCharacters)\n    \(problem.remedy.escapingControlCharacters)"
        }
        .joined(separator: "\n")
    }
}

extension APIClient {
    /// Sends a request. Throws ``APIRefusal`` if the status isn't 2xx.
    @discardableResult
    package func call(
        _ method: String, _ path: String, query: [(String, String)] = [], headers: [(String, String)] = [],
        body: [UInt8] = [], type: String = "application/json"
    ) async throws -> Response {
        let response = try await send(method, path, query: query, headers: headers, body: body, type: type)
        guard (200..<300).contains(response.status) else { throw APIClient.refusal(response) }
        return response
    }

    /// Sends a request and decodes the JSON response.
    package func value<Value: Decodable>(
        _ method: String, _ path: String, query: [(String, String)] = [], body: (any Encodable & Sendable)? = nil,
        as type: Value.Type = Value.self
    ) async throws -> Value {
        let bytes = try body.map { Array(try JSONEncoder().encode($0)) } ?? []
        let response = try await call(method, path, query: query, body: bytes)
        do { return try JSONDecoder().decode(type, from: Data(response.body)) } catch {
            throw ClientError(
                "this version can't read the node's response (\(error))",
                "use the selvage command of the node's version, or upgrade the node")
        }
    }

    /// Decodes an error response.
    package static func refusal(_ response: Response) -> APIRefusal {
        struct Wire: Decodable {
            struct Item: Decodable {
                var object: String
                var reason: String
                var remedy: String
            }
            var type: String
            var detail: String
            var problems: [Item]?
        }
        guard let wire = try? JSONDecoder().decode(Wire.self, from: Data(response.body)) else {
            let text = String(decoding: response.body.prefix(200), as: UTF8.self)
            return APIRefusal(
                status: response.status, type: "", detail: "status \(response.status): \(text)", problems: [])
        }
        return APIRefusal(
            status: response.status, type: wire.type.split(separator: ":").last.map(String.init) ?? wire.type,
            detail: wire.detail,
            problems: (wire.problems ?? []).map { Problem($0.object, $0.reason, remedy: $0.remedy) })
    }
}

extension ChangeAnswer {
    /// Reads the response to a change of one object. Its header fields have the nodes' progress.
    package init(_ response: APIClient.Response) throws {
        self = try JSONDecoder().decode(Self.self, from: Data(response.body))
        func nodes(_ state: String) -> [String]? {
            response.headers["selvage-\(state)"]?.split(separator: ",").map(String.init)
        }
        guard let applied = nodes("applied") else { return }
        wait = WaitAnswer(revision: revision)
        wait?.applied = applied
        wait?.lagging = nodes("lagging") ?? []
        wait?.unreachable = nodes("unreachable") ?? []
    }
}

extension APIClient {
    /// Asks the connected node, or through it the node of `host`. Arguments that are `nil` are left out.
    package func ask<Answer>(
        _ question: NodeReport<Answer>, _ arguments: [String: String?] = [:], host: String? = nil
    ) async throws -> Answer {
        var query = arguments.compactMapValues(\.self)
        query["host"] = host
        return try await value("GET", question.path, query: query.map { ($0.key, $0.value) })
    }
}
