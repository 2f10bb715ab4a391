// SPDX-License-Identifier: Apache-2.0
import Endpoints
import Fields
import HTTP

extension APIServer {
    /// All endpoints, including the one that serves the OpenAPI document.
    static func endpoints(of node: any NodeInterface) -> [Endpoint] {
        var all = ObjectEndpoints(node: node).all + RuleEndpoints(node: node).all
        all += ChangeEndpoints(node: node).all
        all += InterfaceEndpoints(node: node).all
        all += MemberEndpoints(node: node).all
        all += ClusterEndpoints(node: node).all
        all += NodeEndpoints(node: node).all
        all += TrafficEndpoints(node: node).all + TableEndpoints(node: node).all + HistoryEndpoints(node: node).all
        all.append(.reach(on: node))
        all += OverviewEndpoints(node: node).all
        var own = Endpoint(
            method: .get, path: "/v1/openapi.json", id: "openapi", tag: "node", summary: "This document.",
            access: .open,
            answers: [.init(status: 200, text: "OpenAPI 3.1.", schema: .any)]
        ) { _ in .empty }
        own.handle = { [described = all + [own]] _ in .json(OpenAPI.document(described)) }
        return all + [own]
    }
}

/// Generates the OpenAPI document from the endpoints that are served, so the two always agree.
enum OpenAPI {
    static func document(_ endpoints: [Endpoint]) -> Value {
        var named: [String: Value] = [:]
        var paths: [String: Value] = [:]
        for endpoint in endpoints {
            paths[endpoint.path, default: [:]][endpoint.method.rawValue.lowercased()] = operation(endpoint, &named)
        }
        _ = Schemas.problem.json(&named)
        // Responses always have it, and generated clients rely on that. Requests with a selector may send 0.0.0.0, or omit it.
        named["PoolMember"]?["required"] = ["address"]
        return [
            "openapi": "3.1.0",
            "info": [
                "title": "Selvage", "version": "1",
                "description":
                    "Virtual networks for clusters. Names are the same everywhere: tenant/device/port. Errors come in the form of RFC 9457.",
                "license": ["name": "Apache-2.0", "identifier": "Apache-2.0"],
            ], "paths": .object(paths),
            "components": [
                "schemas": .object(named),
                "securitySchemes": [
                    "key": ["type": "http", "scheme": "bearer"], "certificate": ["type": "mutualTLS"],
                ],
            ],
        ]
    }

    private static func operation(_ endpoint: Endpoint, _ named: inout [String: Value]) -> Value {
        var operation: [String: Value] = [
            "operationId": .string(endpoint.id), "summary": .string(endpoint.summary),
            "tags": .array([.string(endpoint.tag)]),
        ]
        if endpoint.access == .open {
            operation["security"] = .array([])
        } else {
            operation["security"] = [["key": []], ["certificate": []]]
        }
        let parameters = endpoint.parameters.map { parameter -> Value in
            [
                "name": .string(parameter.name), "in": .string(parameter.place.rawValue),
                "required": .boolean(parameter.place == .path), "description": .string(parameter.text),
                "schema": parameter.schema.json(&named),
            ]
        }
        if !parameters.isEmpty { operation["parameters"] = .array(parameters) }
        // Client generators know no YAML, but JSON is YAML too.
        func content(_ type: String, _ schema: Value) -> Value {
            var all: Value = [type: ["schema": schema]]
            if type == "application/yaml" { all["application/json"] = ["schema": ["type": "object"]] }
            return all
        }
        if let body = endpoint.body {
            operation["requestBody"] = [
                "required": true, "content": content(body.type, body.schema.json(&named)),
            ]
        }
        var responses: [String: Value] = [:]
        for answer in endpoint.answers {
            var response: [String: Value] = ["description": .string(answer.text)]
            if let schema = answer.schema {
                response["content"] = content(answer.type, schema.json(&named))
            }
            responses["\(answer.status)"] = .object(response)
        }
        for status in problems(endpoint) {
            responses["\(status)"] = [
                "description": .string(text(status)),
                "content": ["application/problem+json": ["schema": Schemas.problem.json(&named)]],
            ]
        }
        operation["responses"] = .object(responses)
        return .object(operation)
    }

    /// Error statuses of the endpoint, with those that any request can cause.
    private static func problems(_ endpoint: Endpoint) -> Set<Int> {
        var all = Set(endpoint.problems).union([400, 413])
        if endpoint.access != .open { all.formUnion([401, 403, 429]) }
        if endpoint.parameters.contains(where: { $0.place == .path }) { all.insert(404) }
        if endpoint.body != nil { all.insert(415) }
        return all
    }

    private static func text(_ status: Int) -> String {
        switch status {
        case 400: "The request can't be read."
        case 401: "The caller isn't authenticated."
        case 403: "The caller lacks permission."
        case 404: "The object doesn't exist."
        case 409: "The object was changed concurrently, or the request is refused."
        case 412: "The object isn't at the revision of If-Match."
        case 413: "The request is too large."
        case 415: "The content type isn't supported."
        case 422: "The object would be invalid."
        case 429: "The caller has too many connections."
        case 502: "Another node can't be reached, or refused."
        case 503: "The cluster has no quorum, or the node is temporarily unavailable."
        default: "The request failed."
        }
    }
}
