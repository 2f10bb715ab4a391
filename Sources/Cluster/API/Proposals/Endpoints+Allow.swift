// SPDX-License-Identifier: Apache-2.0
import Answers
import Editing
import Endpoints
import Fields
import FoundationEssentials
import HTTP
import Reachability
import Store
import Topology
import Wire

extension ChangeEndpoints {
    private struct Response: Encodable {
        var denials: [TraceDenial]
        var edits: [Value]
        var plan: PlanAnswer
    }

    /// "Allow this" of the web console.
    var allow: Endpoint {
        let connection = Schema.Property(
            "connection", Schema(of: TraceDenial.Connection.self), required: true, "As in the `denial` of a trace.")
        let response = Schema.named(
            "AllowProposal",
            [
                .init(
                    "denials", Schema(of: [TraceDenial].self), required: true,
                    "The drop that each edit removes. Several addresses are separated by commas."),
                .init("edits", .array(Edit.schema), required: true, "For `/v1/edits`; none if the connection passes."),
                .init("plan", Schemas.plan, required: true, "The dry run of the edits."),
            ])
        return Endpoint(
            method: .post, path: "/v1/allow", id: "propose-rules", tag: "changes",
            summary: "Propose the rules that let a dropped connection pass. Nothing is changed.", access: .known,
            body: .init(type: "application/json", schema: .named("AllowRequest", [connection])),
            answers: [.init(status: 200, text: "The rules, checked against the connection.", schema: response)],
            problems: [404, 409, 422, 503], effort: .long
        ) { [node] call in
            let attempt = try ConnectionAttempt(call.json["connection"] ?? .null, for: call)
            let topology = try await node.state(for: call).topology
            let client = attempt.client
            guard client.name == "outside" ? topology.routers[client.device] != nil : topology.ports[client] != nil
            else {
                throw APIError.invalid("connection", "comes from \(client), which isn't a port", "trace it again")
            }
            let proposal = try await node.search(for: call.caller) {
                try AllowProposal(for: attempt, in: topology, call, analyzed: node.forAnalysis)
            }
            let edits = try proposal.edits.map(Edit.init)
            let check = TrafficCheck(of: attempt.client.device.tenant, wanted: [attempt])
            let plan = try await PlanAnswer(for: call.asDryRun, on: node, check: check) { draft in
                try Self.plan(call.applying(edits, to: draft.topology), call, &draft)
            }
            if let failure = plan.failures?.first {
                throw APIError.invalid(
                    "the connection", "can't be allowed by new rules alone: \(failure)", "selvage trace shows its path")
            }
            return try .json(Response(denials: proposal.denials, edits: proposal.edits, plan: plan))
        }
    }
}

extension ConnectionAttempt {
    private static let maxNames = 64

    /// Reads a ``TraceDenial/Connection`` whose client the caller may change.
    init(_ value: Value, for call: Call) throws {
        func text(_ key: String) -> String { value[key]?.text ?? "" }
        guard let client = PortPath(text("from")), let source = IPAddress(text("source")),
            let destination = IPAddress(text("destination")), source.family == destination.family,
            let ipProtocol = IPProtocol.number(text("protocol")), value["names"]?.items.count ?? 0 <= Self.maxNames
        else {
            throw APIError.invalid(
                "connection",
                "needs a port in from, a protocol, two addresses of one family, and \(Self.maxNames) names at most",
                "copy it from the denial of a trace")
        }
        try call.mayWrite(client.device.tenant)
        self.init(
            from: client, source: source, destination: destination, ipProtocol: ipProtocol, port: UInt16(text("port")),
            names: value["names"]?.items.compactMap(\.text) ?? [])
        if port == nil, [IPProtocol.tcp, IPProtocol.udp, IPProtocol.sctp].contains(ipProtocol) {
            throw APIError.invalid("connection", "needs a destination port up to 65535", "set its port key")
        }
    }
}
