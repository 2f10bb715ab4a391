// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Encryption
import Endpoints
import Fields
import FoundationEssentials
import Gateway
import HTTP
import Linux
import Store
import Topology
import Wire

/// The diagnostic questions that nodes answer. Endpoints, their OpenAPI description and forwarding between nodes
/// follow from these declarations.
package enum Questions {
    package static let status = NodeQuestion(
        Reports.status, "Status of a node: datapath, ports, problems.", by: .members, on: .status,
        gather: { try? await $0.replica.status() }, answer: { StatusAnswer($0, $1) })
    package static let flows = NodeQuestion(
        Reports.flows, "The installed flows, with their packets and bytes.", by: .members, on: .details
    ) { node, _ in FlowAnswer.all(node.agent) }
    package static let datapath = NodeQuestion(
        Reports.datapath, "Ports, counters, and drop reasons.", by: .members, on: .details
    ) { node, _ in try DatapathAnswer(node.agent) }
    package static let state = NodeQuestion(
        Reports.state, "A node's tracked connections, up to 1,000.",
        ["matching": "Only connections whose line contains this text, such as `10.0.0.1` or `acme/web`."], by: .members,
        on: .details
    ) { StateAnswer($0.agent, matching: $1["matching"]) }
    package static let replication = NodeQuestion(
        Reports.replication, "Replication of flow state between a node and the others.", by: .members, on: .status
    ) { node, _ in ReplicationAnswer(node) }
    package static let tunnels = NodeQuestion(
        Reports.tunnels, "Status of the tunnels from a node's host to the other hosts.", by: .members, on: .status
    ) { node, _ in TunnelAnswer.all(node) }
    package static let uplinks = NodeQuestion(
        Reports.uplinks, "Uplinks of a node's host, and their BGP sessions.", by: .members, on: .status,
        gather: { await $0.daemons() }, answer: { UplinkAnswer.all($0.agent, daemons: $1) })
    package static let rules = NodeQuestion(
        Reports.rules, "Packets that matched chain, security group and NAT rules since a node started.",
        ["matching": "Only rules whose line contains this text, as in `acme/web` or `drop`."], by: .members,
        on: .details
    ) { RuleAnswer.all($0.agent, matching: $1["matching"]) }
    package static let roles = NodeQuestion(
        Reports.roles, "The VIPs, uplinks and other roles of a node's host, and its workloads.", by: .members,
        on: .status,
        gather: { try? await $0.replica.status() }, answer: { $0.roles($1) })
    package static let trace = NodeQuestion(
        Reports.trace, "Trace a simulated packet step by step. Nothing is sent.",
        [
            "port":
                "The port where the packet arrives, `tenant/device/port`; `outside` for a packet to a host's address.",
            "packet": "The packet, similar to tcpdump's output, or `frame` and its bytes in hexadecimal.",
            "flow": "`false`: don't look for the installed flow. Only operators see it.",
        ], by: .members, on: .details
    ) {
        let trace = try Tracer(agent: $0.agent, node: $0, findsFlow: $1["flow"] != "false").trace(
            port: $1["port"] ?? "", packet: $1["packet"] ?? "")
        let viewer = $1["viewer"]
        return trace.limited(to: viewer == TraceAnswer.operatorViewer ? nil : viewer).explained(in: $0.agent.topology)
    }
    static let metrics = NodeQuestion(
        "metrics", "Node metrics in Prometheus text format: limits and usage, latencies, drops.",
        by: .members, on: .metrics, gather: { (status: try? await $0.replica.status(), daemons: await $0.daemons()) },
        answer: { $0.metrics($1.status, daemons: $1.daemons) })

    /// Questions whose endpoint is the usual one. ``NodeEndpoints`` adapts those of `trace` and `metrics`.
    static let plain: [any AnyQuestion] = [
        status.viewable, flows, datapath.viewable, state, replication, tunnels.viewable, uplinks, rules.viewable,
        roles.viewable,
    ]

    static let all = plain + [trace, metrics, measures, observations, frames, endConnection, summary, series]

    /// Answers a question that another node forwarded.
    package static func answer(forwarded bytes: [UInt8], by role: PeerRole, on node: any ReportSource) async throws
        -> [UInt8]
    {
        let request = try JSONDecoder().decode([String: [String: String]].self, from: Data(bytes))
        for question in all {
            guard let arguments = request[question.name] else { continue }
            try question.peerAccess.check(role)
            return try await question.response(arguments, on: node)
        }
        throw StoreRefusal.refused("this version doesn't support that query", "upgrade the node")
    }
}

/// The parts of a node that answers are made from.
package protocol ReportSource: Sendable {
    var agent: Agent { get }
    var replica: Replica { get }
    var threads: ReportThreads { get }
    var flowState: any ReplicationSource { get }
    /// Topology revision that the node forwards by.
    var revision: UInt64 { get }
    var uptimeSeconds: Double { get }
    /// Crashes of earlier runs.
    var crashes: Int { get }
    /// Reasons why the cluster refused to store the MACs of machines.
    var machineProblems: [PortPath: String] { get }
    var tunnelKeys: [InnerAddresses: KeyExchange.Status] { get }

    /// The host's routing daemons, by ``UplinkAnswer/port``.
    func daemons() async -> [String: DaemonStatus]
    /// The hosts that announce a VIP's address, in order.
    func announcers(of address: IPAddress, byBGP: Bool) -> [String]
    /// - Parameter status: `nil` while the node stops.
    @available(*, noasync)
    func roles(_ status: ReplicaStatus?) -> HostRoles
    /// The host's part in a packet that a router sends it, in words.
    func followOutside(_ key: FlowKey, from router: DevicePath) -> OutboundStep
    func followInbound(_ request: ConnectionTuple) -> InboundStep
    func members(of pool: String) -> [MemberAnswer]
    /// - Parameter status: `nil` while the node stops.
    @available(*, noasync)
    func metrics(_ status: ReplicaStatus?, daemons: [String: DaemonStatus]) -> String
}

/// A ``NodeQuestion`` without the type of its answer.
protocol AnyQuestion: Sendable {
    var name: String { get }
    /// The nodes that may ask it of another.
    var peerAccess: PeerAccess { get }
    func endpoint(of node: any NodeInterface) -> Endpoint
    func response(_ arguments: [String: String], on node: any ReportSource) async throws -> [UInt8]
}

/// A diagnostic question, and how a node answers it. A repeated question does no harm.
package struct NodeQuestion<Answer: Codable & Sendable>: AnyQuestion {
    private let report: NodeReport<Answer>
    private let summary: String
    /// Names and descriptions.
    private let parameters: KeyValuePairs<String, String>
    let peerAccess: PeerAccess
    private let lane: ReportThreads.Lane
    private var isForViewers = false
    /// Awaits what the answer needs, and returns the rest of the work, which may block.
    private let prepare: @Sendable (any ReportSource, [String: String]) async -> @Sendable () throws -> Answer

    /// - Parameter answer: runs on the lane's thread.
    init(
        _ report: NodeReport<Answer>, _ summary: String, _ parameters: KeyValuePairs<String, String> = [:],
        by access: PeerAccess, on lane: ReportThreads.Lane,
        answer: @escaping @Sendable (any ReportSource, _ arguments: [String: String]) throws -> Answer
    ) {
        self.report = report
        self.summary = summary
        self.parameters = parameters
        (peerAccess, self.lane) = (access, lane)
        prepare = { node, arguments in { try answer(node, arguments) } }
    }

    /// - Parameters:
    ///   - gather: runs first, in a task, and must not block.
    ///   - answer: runs on the lane's thread.
    init<Facts: Sendable>(
        _ report: NodeReport<Answer>, _ summary: String, by access: PeerAccess, on lane: ReportThreads.Lane,
        gather: @escaping @Sendable (any ReportSource) async -> Facts,
        answer: @escaping @Sendable (any ReportSource, Facts) throws -> Answer
    ) {
        self.report = report
        self.summary = summary
        self.parameters = [:]
        (peerAccess, self.lane) = (access, lane)
        prepare = { node, _ in
            let facts = await gather(node)
            return { try answer(node, facts) }
        }
    }

    /// Answers on this node. `encode` runs on the lane's thread too, because answers may have megabytes.
    private func answer<Encoded: Sendable>(
        _ arguments: [String: String], on node: any ReportSource,
        encode: @escaping @Sendable (Answer) throws -> Encoded
    ) async throws -> Encoded {
        let work = await prepare(node, arguments)
        return try await node.threads.run(on: lane) {
            do { return try encode(try work()) } catch { throw APIError.unanswerable("\(error)") }
        }
    }

    /// The same, for viewers too.
    fileprivate var viewable: Self {
        var question = self
        question.isForViewers = true
        return question
    }

    var name: String { report.name }

    func endpoint(of node: any NodeInterface) -> Endpoint {
        Endpoint(
            method: .get, path: report.path, id: "node-\(name)", tag: "node", summary: summary,
            access: isForViewers ? .known : .operator,
            parameters: parameters.map { .query($0.key, .string(), $0.value) }
                + [.query("host", .string(), "Query the node of this host. Default: this node.")],
            // The answer isn't specified: it is meant for Selvage's own tools and may grow.
            answers: [.init(status: 200, text: "The result.", schema: .any)], problems: [403, 404, 502, 503]
        ) { call in
            try call.mayRead(nil)
            if let host = call.query["host"], host != node.name {
                return try .json(try await ask(node, call.query, host: host))
            }
            return try await answer(call.query, on: node.reports) { try Reply.json($0) }
        }
    }

    /// Answers on this node, or has the node of `host` answer.
    func ask(_ node: any NodeInterface, _ arguments: [String: String] = [:], host: String?) async throws -> Answer {
        if let host, host != node.name {
            try peerAccess.check(node.replica.role(of: node.replica.id))
            return try read(response: try await node.forward(try request(arguments), to: host))
        }
        return try await answer(arguments, on: node.reports) { $0 }
    }

    /// Asks all nodes. `silent` has those that don't respond.
    func askAll(_ node: any NodeInterface, _ arguments: @escaping @Sendable (_ host: String) -> [String: String?])
        async throws -> (answers: [(host: String, answer: Answer)], silent: [String])
    {
        let others = node.replica.withState { $0.nodes.values.map(\.name) }.filter { $0 != node.name }.sorted()
        // A question to these would only wait for its timeout.
        let dead = node.reports.agent.reach().dead
        async let answers = others.filter { !dead.contains($0) }.concurrentMap { host in
            (try? await ask(node, arguments(host).compactMapValues(\.self), host: host)).map {
                (host: host, answer: $0)
            }
        }
        let own = try await ask(node, arguments(node.name).compactMapValues(\.self), host: nil)
        let all = [(host: node.name, answer: own)] + (await answers).compactMap(\.self)
        return (all, others.filter { host in !all.contains { $0.host == host } })
    }

    // Nodes of all versions send each other `{"NAME": ARGUMENTS}`, and answer `{"NAME": {"_0": ANSWER}}` or
    // `{"failure": {"_0": REASON}}`.

    func request(_ arguments: [String: String]) throws -> [UInt8] {
        // Nodes add the viewer themselves, so it isn't among the documented parameters.
        let own = arguments.filter { argument in
            argument.key == "viewer" || parameters.contains { $0.key == argument.key }
        }
        return Array(try JSONEncoder().encode([name: own]))
    }

    func response(_ arguments: [String: String], on node: any ReportSource) async throws -> [UInt8] {
        do {
            return try await answer(arguments, on: node) { [name] in Array(try JSONEncoder().encode([name: ["_0": $0]]))
            }
        } catch {
            return Array(try JSONEncoder().encode(["failure": ["_0": "\(error)"]]))
        }
    }

    func read(response bytes: [UInt8]) throws -> Answer {
        func value<Value: Decodable>(_ key: String, _: Value.Type) -> Value? {
            (try? JSONDecoder().decode([String: [String: Value]].self, from: Data(bytes)))?[key]?["_0"]
        }
        if let answer = value(name, Answer.self) { return answer }
        if let reason = value("failure", String.self) { throw APIError.unanswerable(reason) }
        throw APIError(502, "node", "The node can't handle the query", "the node runs a different version: upgrade it")
    }
}

extension APIError {
    static func unanswerable(_ reason: String) -> APIError {
        .init(422, "invalid", "The node can't handle the query", reason)
    }
}
