// SPDX-License-Identifier: Apache-2.0
import Answers
import Endpoints
import Fields
import HTTP
import Store
import Topology

/// Edits single rules in place, so that clients needn't send the whole chain.
struct RuleEndpoints {
    let node: any ReplicatedNode

    var all: [Endpoint] { [put, delete] }

    private static let parameters: [Endpoint.Parameter] = [
        .path("tenant", "The tenant."), .path("name", "The chain's own name."), .path("rule", "The rule's id."),
    ]

    private var put: Endpoint {
        Endpoint(
            method: .put, path: "/v1/chains/{tenant}/{name}/rules/{rule}", id: "put-rule", tag: "chains",
            summary: "Replace a rule of a chain in place, or add a rule.", access: .known,
            parameters: RuleEndpoints.parameters + [
                .query(
                    "before", .string(), "Insert before this rule. Default: keep the position, or append a new rule."),
                .force, .wait, .waitSeconds,
            ],
            body: .init(type: "application/json", schema: Form<Rule>.record().schema),
            answers: [.init(status: 200, text: "Saved.", schema: Schemas.change)],
            problems: [404, 409, 422, 503]
        ) { [node] call in
            let id = call.part("rule")
            var body = call.json
            if let said = body["id"]?.text, said != id {
                throw APIError.invalid(id, "the body names rule \(said)", "leave id out, or use \(id)")
            }
            body["id"] = .string(id)
            let before = call.query["before"]
            return try await RuleEndpoints.change(call, node) { chain throws(APIError) in
                var rule = Rule.blank
                _ = try call.reading { rule.read(body, Scope($0, "\(chain.key) rule \(id)")) }
                let place = chain.rules.firstIndex { $0.id == id }
                if before == nil, let place {
                    chain.rules[place] = rule
                    return
                }
                if let place { chain.rules.remove(at: place) }
                guard let before else {
                    chain.rules.append(rule)
                    return
                }
                guard let next = chain.rules.firstIndex(where: { $0.id == before }) else {
                    throw .invalid(
                        "chain \(chain.path)", "has no rule \(before) to put it before", "name one of its rules")
                }
                chain.rules.insert(rule, at: next)
            }
        }
    }

    private var delete: Endpoint {
        Endpoint(
            method: .delete, path: "/v1/chains/{tenant}/{name}/rules/{rule}", id: "delete-rule", tag: "chains",
            summary: "Delete a rule from a chain.", access: .known,
            parameters: RuleEndpoints.parameters + [.force, .wait, .waitSeconds],
            answers: [.init(status: 200, text: "Deleted.", schema: Schemas.change)], problems: [404, 409, 422, 503]
        ) { [node] call in
            let id = call.part("rule")
            return try await RuleEndpoints.change(call, node) { chain throws(APIError) in
                guard let place = chain.rules.firstIndex(where: { $0.id == id }) else {
                    throw .notFound("chain \(chain.path) rule \(id)")
                }
                chain.rules.remove(at: place)
            }
        }
    }

    /// Edits the latest version of a chain, preserving concurrent changes.
    private static func change(
        _ call: Call, _ node: any ReplicatedNode, _ body: (inout Chain) throws(APIError) -> Void
    ) async throws -> Reply {
        let path = DevicePath(tenant: call.part("tenant"), name: call.part("name"))
        let key = ObjectKey(Chain.kind, path)
        try call.mayWrite(path.tenant)
        let written = try await node.write(for: call) { draft in
            guard var chain = draft.old(key)?.as(Chain.self) else { throw APIError.notFound("\(key)") }
            try body(&chain)
            draft.put(TopologyObject(chain))
        }
        let waited = try await node.wait(for: written.revision, ifWantedBy: call)
        return try .json(ChangeAnswer(revision: written.revision, wait: waited))
    }
}
