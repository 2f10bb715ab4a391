// SPDX-License-Identifier: Apache-2.0
import Agent
import Answers
import Endpoints
import Fields
import FoundationEssentials
import Linux
import Store
import Topology
import Wire

/// Captures at some ports, as many at a time as a tenant may, and keeps a profile of each.
struct TrafficWatch {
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
            for session in sessions.values { await session.end() }
            sessions = [:]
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

    func response(for subjects: [GroupSuggestion.Subject]) async throws -> GroupsResponse {
        let (from, until) = (rfc3339(start), rfc3339(wallSeconds()))
        var traffic = ObservedTraffic(uses: profiles.mapValues(\.uses))
        traffic.names = names
        traffic.senders = profiles.mapValues(\.senders)
        let tenant = subjects[0].ports[0].path.device.tenant
        let proposal = try await GroupProposal(
            for: subjects, traffic, closedToDomains: node.reports.agent.topology.networksClosedToDomains(of: tenant),
            on: node, call)
        let general = [
            "Anything outside this period is missing, such as backups, updates and logins.",
            "Captures skip frames beyond \(Captures.kilobits / 1000) Mbit/s, and ignore multicast.",
        ]
        let all = general + caveats.sorted() + proposal.caveats
        let header =
            proposal.failures.isEmpty
            ? [
                "Security groups for the traffic from \(from) to \(until).",
                "In a replay, that traffic still passes. Review them, then run: selvage apply --merge FILE", "",
            ] + all + [""] + proposal.effects
            : ["No groups are suggested, because they failed their check:"] + proposal.failures
        let comments = header.flatMap { $0.split(separator: "\n", omittingEmptySubsequences: false) }
        var response = GroupsResponse(
            from: from, until: until, caveats: all,
            manifest: comments.map { $0.isEmpty ? "#\n" : "# \($0)\n" }.joined() + proposal.manifest)
        response.impact = proposal.impact
        if !proposal.failures.isEmpty { response.failures = proposal.failures }
        return response
    }
}
