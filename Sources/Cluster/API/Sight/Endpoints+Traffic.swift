// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Endpoints
import Fields
import FlowTables
import HTTP
import Log
import Store
import Topology
import Wire

extension Questions {
    static let endConnection = NodeQuestion(
        "endConnection", "", ["tenant": "", "connection": ""], by: .allButWorkers, on: .details
    ) {
        node, arguments in
        let tuple = try TrafficEndpoints.connection(arguments["connection"] ?? "")
        let tenant = arguments["tenant"] ?? ""
        if node.agent.end(tuple, of: tenant) { return true }
        // Rows have a published port's entry address in place of the host's.
        guard case .published(_, let sent, _) = node.followInbound(tuple) else { return false }
        return node.agent.end(sent, of: tenant)
    }
}

/// Endpoints for the packets of the whole cluster.
struct TrafficEndpoints {
    let node: any NodeInterface

    var all: [Endpoint] { [port, rules, observe, capture, suggest, end] }

    private var port: Endpoint {
        .typed(
            .get, "/v1/port-status", id: "port-status",
            "State, counts, drops, leases, names and connections of a port.", [.port]
        ) { [node] call in
            let topology = node.replica.state.topology
            let port = try call.port(in: topology)
            let (hosts, silent) = try await Questions.measures.askAll(node) { _ in
                ["port": "\(port.path)", "viewer": call.caller.tenant]
            }
            let leases = StateAnswer.Lease.all(node.reports.agent) { $0 == port.path.device }.filter {
                $0.port == "\(port.path)"
            }
            return PortAnswer(port, in: topology, hosts, silent: call.visible(silent), leases: leases)
        }
    }

    private var rules: Endpoint {
        .typed(
            .get, "/v1/rule-counts", id: "rule-counts", "Packets that matched each rule, on all hosts.",
            [.tenant, .query("matching", .string(), "Only rules whose line contains this text.")]
        ) { [node] call in
            let tenant = try call.tenant
            let (hosts, silent) = try await Questions.rules.askAll(node) { _ in ["matching": call.query["matching"]] }
            let own = hosts.flatMap(\.answer).filter { tenant == nil || RuleListName($0.list)?.path.tenant == tenant }
            return HostsAnswer(items: own.summed, silent: call.visible(silent))
        }
    }

    private var observe: Endpoint {
        .typed(
            .get, "/v1/observe", id: "observe", "New connections and drops of the last minutes, on all hosts.",
            [
                .tenant,
                .query(
                    "filter", .string(),
                    "Words that must all match: parts of port names, origins, DNS names, networks, protocols, ports, hosts."
                ),
                .query("dropped", .boolean, "Only dropped packets."),
                .query("checks", .boolean, "Include health checks."),
                .query(
                    "seconds", .integer(1...TrafficLog.seconds), "How far to look back. Default: the maximum."),
                .query(
                    "view", .string(values: ["list", "live", "top", "map"]),
                    "`live`: items have an `id`, for polling every second. `top`: all bytes, by pair of ports. `map`: sums by group or Kubernetes workload."
                ),
            ]
        ) { [node] call in
            let tenant = try call.tenant
            let filter = call.query["filter"] ?? ""
            guard filter.split(separator: " ").count <= SightingFilter.mostWords else {
                throw APIError.badRequest("filter has more than \(SightingFilter.mostWords) words")
            }
            let (hosts, silent) = try await Questions.observations.askAll(node) { _ in
                ["tenant": tenant, "viewer": call.caller.tenant].merging(call.query) { own, _ in own }
            }
            var answer = ObserveAnswer(
                items: hosts.flatMap(\.answer.items), leftOut: hosts.reduce(0) { $0 &+ $1.answer.leftOut },
                silent: call.visible(silent))
            if call.query["view"] == "map" { answer.mergeQuietDomains() }
            answer.condense(view: call.query["view"], in: node.replica.state.topology)
            // A port that is gone may still have packets, so this comes last.
            if answer.items.isEmpty,
                let word = SightingFilter(filter, in: node.replica.state.topology, of: tenant).unknownWord
            {
                // A word that looks like an origin has an error of its own.
                _ = try node.replica.state.topology.origin(named: word, of: tenant)
                throw APIError(
                    .notFound,
                    [Problem(word, "matches no port, address or protocol", remedy: "selvage topology lists the ports")])
            }
            return answer
        }
    }

    private var capture: Endpoint {
        let type = "application/x-pcapng"
        return Endpoint(
            method: .get, path: "/v1/capture", id: "capture", tag: "insight",
            summary: "Capture packets on a port. Requires write permission.", access: .known,
            parameters: [
                .port, .query("count", .integer(1...Int.max), "Stop after this many frames."),
                .query("seconds", .integer(1...86_400), "Stop after this time."),
            ],
            answers: [
                .init(
                    status: 200, text: "A pcapng stream. `Selvage-Silent` lists the hosts that didn't respond.",
                    type: type, schema: .string())
            ],
            problems: [403, 404, 422, 503], effort: .endless
        ) { [node] call in
            let port = try call.capturedPort(in: node.replica.state.topology)
            try call.mayWrite(port.device.tenant)
            let count = try call.number("count", 1...Int.max) ?? .max
            let session = try await CaptureSession(port, on: node, isByOperator: call.caller.role == .operator)
            let deadline = try call.number("seconds", 1...86_400).map { ContinuousClock.now + .seconds($0) }
            call.caller.audit("a capture was started", port.logFields())
            return Reply(
                status: 200, type: type,
                headers: [
                    ("Selvage-Port", "\(port)"),
                    ("Selvage-Silent", call.visible(session.silent).joined(separator: ", ")),
                ],
                body: .stream { send in
                    var session = session
                    try await session.run(
                        count: count, while: { call.isStillKnown() && deadline.map { .now < $0 } ?? true }, send)
                })
        }
    }

    private var end: Endpoint {
        .typed(
            .post, "/v1/connections/end", id: "end-connection", "Terminate a tracked connection on all hosts.",
            [
                .tenant,
                .query(
                    "connection", .string(),
                    "Required: as lists show it, such as `tcp 10.0.1.11:40312 > 10.0.2.21:5432`."),
            ]
        ) { [node] call in
            let text = try call.required("connection")
            let tuple = try Self.connection(text)
            let all = node.replica.state.topology.tenants
            guard let tenant = try call.tenant ?? (all.count == 1 ? all[0] : nil) else {
                throw APIError.badRequest("tenant is required, since tenants may have the same addresses")
            }
            try call.mayWrite(tenant)
            let (hosts, silent) = try await Questions.endConnection.askAll(node) { _ in
                ["tenant": tenant, "connection": text]
            }
            guard hosts.contains(where: \.answer) else {
                throw APIError(
                    .notFound,
                    [
                        Problem(
                            "\(tuple)", "isn't tracked in \(tenant)",
                            remedy: "selvage describe port lists a workload's connections")
                    ])
            }
            call.caller.audit("connection \(tuple) was terminated", ["tenant": "\(tenant)"])
            return HostsAnswer(items: ["\(tuple)"], silent: call.visible(silent))
        }
    }

    fileprivate static func connection(_ text: String) throws(APIError) -> ConnectionTuple {
        let words = text.split(separator: " ").map(String.init)
        let ends = words.compactMap(splitAddress).compactMap { end in
            IPAddress(end.host).map { (address: $0, port: UInt16(clamping: end.port)) }
        }
        guard words.count == 4, words[2] == ">", let transport = PublishedPort.Transport(rawValue: words[0]),
            ends.count == 2, ends[0].address.family == ends[1].address.family
        else {
            throw .invalid(text, "isn't a valid connection", "write tcp, udp or sctp, then ADDRESS:PORT > ADDRESS:PORT")
        }
        return ConnectionTuple(
            source: ends[0].address, destination: ends[1].address, sourcePort: ends[0].port,
            destinationPort: ends[1].port, ipProtocol: transport.number)
    }
}

extension Call {
    fileprivate func capturedPort(in topology: Topology) throws -> PortPath {
        let name = try required("port")
        guard let routers = topology.routers(outside: name, of: caller.tenant), let first = routers.first else {
            return try port(in: topology).path
        }
        guard routers.count == 1 else {
            throw APIError.invalid(
                name, "matches \(routers.count) routers", "use a more specific name, such as \(first)/outside")
        }
        return PortPath(device: first, name: "outside")
    }

    /// Names of hosts as the caller may see them.
    func visible(_ hosts: [String]) -> [String] {
        caller.tenant == nil ? hosts : hosts.prefix(1).map { _ in "a host" }
    }
}
