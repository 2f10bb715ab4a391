// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Endpoints
import Fields
import FoundationEssentials
import HTTP
import NIOCore
import Store
import Topology
import Wire

extension TrafficEndpoints {
    private static let maxWorkloads = 16

    /// Flow observations lack the ports that no rule has read, and don't tell whether a connection succeeded. So this captures.
    var suggest: Endpoint {
        Endpoint(
            method: .get, path: "/v1/suggest", id: "suggest-groups", tag: "insight",
            summary: "Watch workloads, and suggest the narrowest security groups for them. Requires write permission.",
            access: .known,
            parameters: [
                .query(
                    "workloads", .string(),
                    "Required, separated by spaces: ports, patterns such as `web-*`, or `group:NAME`. Each gets one group."
                ),
                .query("seconds", .integer(1...86_400), "How long to watch. Default: 60."), .tenant,
            ],
            answers: [
                .init(
                    status: 200, text: "The result, after the time has passed.", schema: Schema(of: GroupsResponse.self)
                )
            ],
            problems: [403, 404, 422, 503], effort: .endless
        ) { [node] call in
            let subjects = try Self.subjects(
                named: try call.required("workloads"), of: try call.tenant, in: node.replica.state.topology)
            let ports = subjects.flatMap(\.ports).map(\.path)
            try call.mayWrite(ports[0].device.tenant)
            let seconds = try call.number("seconds", 1...86_400) ?? 60
            let watch = try await TrafficWatch(ports, on: node, for: call)
            call.caller.audit("a capture was started to suggest security groups", ports[0].logFields())
            return Reply(
                status: 200, type: "application/json",
                body: .stream { send in
                    var watch = watch
                    // Spaces before the JSON keep the connection from timing out.
                    try await watch.run(seconds: seconds) { try await send(ByteBuffer(string: " ")) }
                    try await send(ByteBuffer(bytes: try JSONEncoder().encode(await watch.response(for: subjects))))
                })
        }
    }

    static func subjects(named words: String, of tenant: String?, in topology: Topology) throws
        -> [GroupSuggestion.Subject]
    {
        var subjects: [GroupSuggestion.Subject] = []
        for word in words.split(separator: " ").prefix(maxWorkloads + 1).map(String.init) {
            let (name, found) = try workloads(named: word, of: tenant, in: topology)
            let known = subjects.flatMap(\.ports).map(\.path)
            let ports = found.filter { !known.contains($0.path) }.sorted { $0.path < $1.path }
            if let port = ports.first(where: {
                !$0.isOfWorkload || $0.ownership.origin != nil || $0.manager == NeutronResource.owner
            }) {
                throw APIError.invalid(
                    "\(port.path)", "can't have security groups from a manifest", "choose a VM or a container")
            }
            guard ports.contains(where: { $0.host != nil }) else {
                throw APIError.invalid(word, "has no running workload", "selvage get workloads lists them")
            }
            subjects.append(.init(group: name, ports: ports, selector: selector(word)))
        }
        let all = subjects.flatMap(\.ports)
        guard (1...maxWorkloads).contains(all.count), Set(all.map(\.path.device.tenant)).count == 1 else {
            throw APIError.invalid(
                "workloads", "must be 1 to \(maxWorkloads) ports of one tenant",
                "choose a few typical ones, or pass --tenant")
        }
        return subjects
    }

    private static func selector(_ word: String) -> GroupSuggestion.Subject.Selector {
        if word.hasPrefix("group:") { return .group }
        let pattern = (word.split(separator: "/").last ?? "").lowercased()
        return word.hasSuffix("*") && (pattern == "*" || isValidName(String(pattern.dropLast()) + "a"))
            ? .pattern(pattern) : .ports
    }

    private static func workloads(named word: String, of tenant: String?, in topology: Topology) throws -> (
        name: String, ports: [Port]
    ) {
        let own = topology.ports.values.lazy.filter {
            $0.isOfWorkload && tenant ?? $0.path.device.tenant == $0.path.device.tenant
        }
        if word.hasPrefix("group:"),
            case .group(let path) = try topology.party(named: "group " + word.dropFirst(6), of: tenant)
        {
            return (
                path.name,
                own.filter { $0.path.device.tenant == path.tenant && topology.security(of: $0).contains(path.name) }
            )
        }
        guard word.hasSuffix("*") else {
            let port = try topology.port(named: word, of: tenant)
            return (port.path.name, [port])
        }
        let start = String(word.dropLast())
        let name = String((start.split(separator: "/").last ?? "").reversed().drop { "-_.".contains($0) }.reversed())
        let ports = own.filter { ["\($0.path)", $0.path.localName, $0.path.name].contains { $0.hasPrefix(start) } }
        return (isValidName(name) ? name : "workloads", Array(ports))
    }
}
