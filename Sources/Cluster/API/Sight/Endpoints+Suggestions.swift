// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Endpoints
import Fields
import FoundationEssentials
import HTTP
import Linux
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
                    try await send(ByteBuffer(bytes: try JSONEncoder().encode(watch.response(for: subjects))))
                })
        }
    }

    private static func subjects(named words: String, of tenant: String?, in topology: Topology) throws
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
            // A merge would add to an existing group.
            let group = (1...).lazy.map { "\(name.prefix(48))-observed" + ($0 == 1 ? "" : "\($0)") }.first {
                candidate in
                topology.securityGroups[DevicePath(tenant: ports[0].path.device.tenant, name: candidate)] == nil
                    && !subjects.contains { $0.group == candidate }
            }
            subjects.append(.init(group: group ?? name, ports: ports))
        }
        let all = subjects.flatMap(\.ports)
        guard (1...maxWorkloads).contains(all.count), Set(all.map(\.path.device.tenant)).count == 1 else {
            throw APIError.invalid(
                "workloads", "must be 1 to \(maxWorkloads) ports of one tenant",
                "choose a few typical ones, or pass --tenant")
        }
        return subjects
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

/// Captures at some ports, as many at a time as a tenant may, and keeps a profile of each.
private struct TrafficWatch {
    private let node: any NodeInterface
    private let call: Call
    private var waiting: ArraySlice<PortPath>
    private var sessions: [PortPath: CaptureSession] = [:]
    private var profiles: [PortPath: TrafficProfile] = [:]
    /// Collected while the capture runs, because resolved names expire.
    private var names: [PortPath: [IPAddress: Set<DomainPattern>]] = [:]
    private var caveats: Set<String> = []
    private let start = wallSeconds()

    private static let maxNamesPerPeer = 64

    /// Starts the first captures, so that a refusal is still an ordinary error.
    init(_ ports: [PortPath], on node: any NodeInterface, for call: Call) async throws {
        self.node = node
        self.call = call
        waiting = ports[...]
        if ports.count > Captures.most.ofTenant {
            caveats.insert(
                "The workloads were watched in turns of \(Captures.most.ofTenant), each for only a part of this period."
            )
        }
        try await startTurn()
    }

    private mutating func startTurn() async throws {
        while sessions.count < Captures.most.ofTenant, let port = waiting.popFirst() {
            let session = try await CaptureSession(port, on: node, isByOperator: call.caller.role == .operator)
            if !session.silent.isEmpty {
                caveats.insert(
                    "Traffic that entered at \(call.visible(session.silent).joined(separator: ", ")) is missing: no response."
                )
            }
            sessions[port] = session
            // Captures end unless their frames are collected.
            try await collect()
        }
    }

    mutating func run(seconds: Int, keepAlive: () async throws -> Void) async throws {
        while !sessions.isEmpty {
            let end = ContinuousClock.now + .seconds(seconds)
            while .now < end {
                try call.confirmCaller()
                try await keepAlive()
                try await Task.sleep(for: CaptureSession.interval)
                try await collect()
            }
            for (port, session) in sessions where session.lostFrames > 0 || profiles[port]?.skipped ?? 0 > 0 {
                caveats.insert("\(port) was too busy for the capture, so some of its connections may be missing.")
            }
            // A name may have reached this host after the frames did.
            for port in sessions.keys {
                noteNames(of: Set((profiles[port]?.uses ?? [:]).keys.filter { !$0.isInbound }.map(\.peer)), at: port)
            }
            sessions = [:]
            if waiting.isEmpty { return }
            try await Task.sleep(for: .nanoseconds(Captures.leaseNanoseconds) + .seconds(2))
            try await startTurn()
        }
    }

    private mutating func collect() async throws {
        for (port, var session) in sessions {
            let frames = try await session.nextBlocks().compactMap { Pcapng.frame(in: Array($0)) }
            sessions[port] = session
            for frame in frames { profiles[port, default: TrafficProfile()].add(frame.bytes, isSent: frame.isInbound) }
            noteNames(of: profiles[port]?.takeRecentPeers() ?? [], at: port)
        }
    }

    private mutating func noteNames(of peers: Set<IPAddress>, at port: PortPath) {
        let lookup = node.reports.agent.nameLookup()
        for peer in peers {
            for name in lookup(peer, port).compactMap(DomainPattern.init(exactly:))
            where names[port]?[peer]?.count ?? 0 < Self.maxNamesPerPeer {
                names[port, default: [:]][peer, default: []].insert(name)
            }
        }
    }

    func response(for observed: [GroupSuggestion.Subject]) -> GroupsResponse {
        var subjects = observed
        for index in subjects.indices {
            for port in subjects[index].ports {
                subjects[index].uses.merge(profiles[port.path]?.uses ?? [:], uniquingKeysWith: min)
                subjects[index].names.merge(names[port.path] ?? [:]) { $0.union($1) }
            }
        }
        let topology = node.replica.state.topology
        let tenant = subjects[0].ports[0].path.device.tenant
        let ports = topology.bridges.keys.filter { $0.tenant == tenant }.flatMap(topology.ports.ports(of:)).filter(
            \.isOfWorkload)
        let holders = Dictionary(
            grouping: ports.flatMap { port in node.reports.agent.addresses(of: port).map { ($0, port) } }, by: \.0)
        let suggestion = GroupSuggestion(
            tenant: tenant, subjects: subjects, topology: topology,
            workloads: holders.compactMapValues { $0.count == 1 ? $0[0].1 : nil },
            closedToDomains: node.reports.agent.topology.networksClosedToDomains(of: tenant))
        let general = [
            "Anything outside this period is missing, such as backups, updates and logins.",
            "Captures skip frames beyond \(Captures.kilobits / 1000) Mbit/s, and ignore multicast.",
        ]
        let (from, until, all) = (
            rfc3339(start), rfc3339(wallSeconds()), general + caveats.sorted() + suggestion.caveats
        )
        let header =
            [
                "Security groups for the traffic from \(from) to \(until).",
                "Review them, then run: selvage apply --merge FILE", "",
            ] + all
        return GroupsResponse(
            from: from, until: until, caveats: all,
            manifest: header.map { $0.isEmpty ? "#\n" : "# \($0)\n" }.joined() + suggestion.manifest)
    }
}
