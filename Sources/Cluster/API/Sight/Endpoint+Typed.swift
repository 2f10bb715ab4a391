// SPDX-License-Identifier: Apache-2.0
import Endpoints
import Fields
import HTTP
import Store
import Topology

extension Endpoint {
    /// An endpoint for all roles, whose answer's schema follows from its type. The handler checks the caller's rights.
    static func typed<Result: Codable & Sendable>(
        _ method: Method = .get, _ path: String, id: String, _ summary: String, _ parameters: [Parameter],
        _ answer: @escaping @Sendable (Call) async throws -> Result
    ) -> Endpoint {
        Endpoint(
            method: method, path: path, id: id, tag: "insight", summary: summary, access: .known,
            parameters: parameters,
            answers: [.init(status: 200, text: "The result.", schema: Schema(of: Result.self))],
            problems: [403, 404, 409, 422, 502, 503], effort: .long
        ) { try .json(try await answer($0)) }
    }
}

extension Endpoint.Parameter {
    static let tenant = query(
        "tenant", .string(), "Only results for this tenant. Default for a tenant's key: its own.")
    static let port = query("port", .string(), "Required: `tenant/device/port`, or a unique suffix of that name.")
}

extension Call {
    func required(_ name: String) throws(APIError) -> String {
        guard let value = query[name] else { throw .badRequest("\(name) is required") }
        return value
    }

    /// The port that the query names, among those that the caller may see.
    func port(in topology: Topology) throws -> Port {
        try topology.port(namedOrMadeFor: try required("port"), of: try tenant)
    }
}
