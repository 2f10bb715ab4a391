// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Diagnosis
import Endpoints
import Fields
import FoundationEssentials
import HTTP
import Log
import NIOCore
import Store
import Synchronization
import Topology
import Wire

/// Endpoints for a single node: health, metrics and diagnostics.
struct NodeEndpoints {
    let node: any NodeInterface

    var all: [Endpoint] {
        [health, ready, metrics, trace, release, examination, logLevel, setLogLevel]
            + Questions.plain.map { $0.endpoint(of: node) }
    }

    private var health: Endpoint {
        Endpoint(
            method: .get, path: "/healthz", id: "health", tag: "node",
            summary: "Whether the node is running.", access: .open,
            answers: [
                .init(
                    status: 200, text: "The node is running.",
                    schema: .object([.init("status", .string(values: ["ok"]), required: true, "`ok`.")]))
            ], effort: .brief
        ) { _ in .json(["status": "ok"] as Value) }
    }

    private var ready: Endpoint {
        Endpoint(
            method: .get, path: "/readyz", id: "ready", tag: "node",
            summary: "Whether the node has applied the current topology and has a leader.", access: .open,
            answers: [
                .init(
                    status: 200, text: "The node is ready.",
                    schema: .object([.init("status", .string(values: ["ready"]), required: true, "`ready`.")]))
            ], problems: [503]
        ) { [node] _ in
            if let reason = await node.whyNotReady() { throw APIError(503, "not-ready", "Not ready", reason) }
            return .json(["status": "ready"] as Value)
        }
    }

    private var metrics: Endpoint {
        let usual = Questions.metrics.endpoint(of: node)
        return Endpoint(
            method: .get, path: "/metrics", id: "metrics", tag: "node", summary: usual.summary, access: .known,
            parameters: usual.parameters,
            answers: [.init(status: 200, text: "The metrics.", type: "text/plain", schema: .string())],
            problems: [403, 404, 502, 503]
        ) { [node] call in
            // Metrics contain tenant names.
            try call.mayRead(nil)
            if call.query["host"] != nil, call.caller.principal == Caller.metricsPort.principal {
                throw APIError(403, "forbidden", "Permission denied", "this port serves only its own node's metrics")
            }
            let text = try await Questions.metrics.ask(node, host: call.query["host"])
            return Reply(status: 200, type: MetricsText.type, body: .bytes(ByteBuffer(string: text)))
        }
    }

    private var release: Endpoint {
        Endpoint(
            method: .post, path: "/v1/node/release", id: "node-release", tag: "node",
            summary: "Release a formerly bound interface to its host.", access: .operator,
            parameters: [
                .query("interface", .string(), "The closed interface."),
                .query("host", .string(), "Its host. Default: this node's."),
            ],
            answers: [
                .init(
                    status: 200, text: "The interface isn't closed now.",
                    schema: .object([.init("wasClosed", .boolean, required: true, "Whether it was closed.")]))
            ], problems: [400, 404, 409, 502, 503]
        ) { [node] call in
            guard let interface = call.query["interface"], HostInterface.isValid(interface) else {
                throw APIError.badRequest("interface must be the name of an interface")
            }
            let wasClosed = try await node.release(interface, on: call.query["host"] ?? node.name)
            return .json(["wasClosed": .boolean(wasClosed)] as Value)
        }
    }

    private static var logLevelSchema: Schema {
        .object([
            .init(
                "level", .string(values: LogLevel.allCases.map(\.rawValue)), required: true,
                "The lowest level that is logged.")
        ])
    }

    private var logLevel: Endpoint {
        Endpoint(
            method: .get, path: "/v1/node/log-level", id: "node-log-level", tag: "node",
            summary: "The log level of a node.", access: .operator,
            parameters: [.query("host", .string(), "The node's host. Default: this node's.")],
            answers: [.init(status: 200, text: "The level.", schema: Self.logLevelSchema)], problems: [404, 502, 503]
        ) { [node] call in
            try .json(["level": try await node.logLevel(of: call.query["host"] ?? node.name, settingTo: nil)])
        }
    }

    private var setLogLevel: Endpoint {
        Endpoint(
            method: .put, path: logLevel.path, id: "set-node-log-level", tag: "node",
            summary: "Change the log level of a node until it restarts.", access: .operator,
            parameters: logLevel.parameters,
            body: .init(type: "application/json", schema: Self.logLevelSchema), answers: logLevel.answers,
            problems: [400, 404, 502, 503]
        ) { [node] call in
            let host = call.query["host"] ?? node.name
            let request: [String: LogLevel] = try call.decode()
            let level = try await node.logLevel(of: host, settingTo: request["level"])
            call.caller.audit("the log level of \(host) was set to \(level)")
            return try .json(["level": level])
        }
    }

    private var examination: Endpoint {
        Endpoint(
            method: .post, path: "/v1/node/examination", id: "node-examination", tag: "node",
            summary: "Measure a host, and send probes from it to all other nodes. Takes up to 20 seconds.",
            access: .operator, parameters: [.query("host", .string(), "The host. Default: this node's.")],
            // The answer isn't specified: it is meant for `selvage doctor` and may change.
            answers: [.init(status: 200, text: "The measurements.", schema: .any)], problems: [404, 502, 503]
        ) { [node] call in try .json(try await node.examine(call.query["host"] ?? node.name)) }
    }

    /// Maximum number of services through which a trace follows a packet.
    private static let mostDetours = 16

    private var trace: Endpoint {
        var endpoint = Questions.trace.endpoint(of: node)
        endpoint.problems.append(422)
        endpoint.access = .known
        endpoint.answers[0].schema = TraceAnswer.schema
        endpoint.handle = { [node] call in
            let topology = node.replica.state.topology
            let routers = topology.routers(outside: try call.required("port"), of: call.caller.tenant)
            let isOutside = routers != nil && (call.caller.tenant == nil || routers != [])
            let sender = isOutside ? nil : try call.port(in: topology)
            let packet = try TraceNames(topology: topology, agent: node.reports.agent, tenant: call.caller.tenant)
                .resolve(try call.required("packet"), from: sender)
            // Simulate on the port's host. If the host is unknown, this node answers and reports the reason.
            func ask(_ port: String, _ packet: String, host: String? = nil) async throws -> TraceAnswer {
                var host = host
                if host == nil, let path = PortPath(port),
                    case .exterior(let owner, _)? = node.replica.state.topology.ports[path]?.attachment
                {
                    host = owner
                }
                return try await Questions.trace.ask(
                    node,
                    [
                        "port": port, "packet": packet, "viewer": call.caller.tenant ?? TraceAnswer.operatorViewer,
                        "flow": call.caller.role == .operator ? call.query["flow"] ?? "" : "false",
                    ], host: host
                )
            }
            let host = call.caller.tenant == nil ? call.query["host"] : nil
            func owner(of address: IPAddress) -> String? {
                let known = node.reports.agent.hostAddresses.withLock { $0 }
                return topology.hosts.values.first {
                    $0.tunnelAddresses.values.contains(address) || known[$0.name]?.contains(address) == true
                }?.name
                    ?? topology.outsideRouters.lazy.filter { call.caller.tenant ?? $0.path.tenant == $0.path.tenant }
                    .compactMap { $0.providerRange(containing: address)?.host }.first
            }
            func askOwnerOfDestination() async throws -> TraceAnswer {
                guard host == nil, let address = try? PacketDescription(parsing: packet).destination else {
                    return try await ask(Tracer.outside, packet, host: host)
                }
                if let owner = owner(of: address) { return try await ask(Tracer.outside, packet, host: owner) }
                let port = try? PacketDescription(parsing: packet).destinationPort
                let vips = topology.vips.published.values.filter {
                    $0.addresses.contains(address) && call.caller.tenant ?? $0.path.tenant == $0.path.tenant
                }
                if let vip = vips.first(where: { $0.port == port }), let owner = topology.host(publishing: vip) {
                    return try await ask(Tracer.outside, packet, host: owner)
                }
                for name in topology.hosts.keys.sorted() where call.caller.tenant == nil {
                    if let answer = try? await ask(Tracer.outside, packet, host: name) { return answer }
                }
                throw APIError.invalid(
                    "\(address)", "isn't the address of a reachable host",
                    "write a provider address, or a host's address and a port that selvage get published lists")
            }
            var answer =
                if let sender { try await ask("\(sender.path)", packet, host: host) } else {
                    try await askOwnerOfDestination()
                }
            if sender == nil, answer.steps.isEmpty {
                answer.verdict =
                    TraceVerdict.dropped(
                        reason: "the host doesn't publish this port for the tenant", notifiesSender: false
                    ).description
            }
            if let exit = answer.exit.take(), let rest = try? await ask(Tracer.outside, exit.packet, host: exit.host) {
                answer.append(rest)
                answer.onward = rest.onward
            }
            if let onward = answer.onward.take(), let address = try? PacketDescription(parsing: onward).destination,
                let rest = try? await ask(Tracer.outside, onward, host: owner(of: address) ?? answer.host),
                rest.steps.count > 1
            {
                answer.append(rest)
            }
            // Continue where the packet comes back from a service: at the host of that port.
            var left = answer.detours
            while !left.isEmpty, answer.next.count < NodeEndpoints.mostDetours {
                let detour = left.removeFirst()
                do {
                    var next = try await ask(detour.port, "frame \(detour.frame)")
                    (next.onward, next.exit) = (nil, nil)
                    answer.next.append(next)
                    left += next.detours
                } catch let error as APIError where error.status == 422 { continue }
            }
            return try .json(answer)
        }
        return endpoint
    }
}
