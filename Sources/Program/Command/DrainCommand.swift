// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Client
import Fields
import FoundationEssentials
import Topology

/// `selvage drain`.
struct DrainCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "drain", abstract: "Move a host's network roles to other hosts, before maintenance.",
        discussion: """
            Other hosts take its VIPs, BGP routes, Ethernet segments, health checks and Raft leadership. Its pool \
            members get no new connections where others remain. The host keeps each role that no other host can take, \
            and its workloads keep running. It stays drained, also over reboots, until you run selvage undrain.

                selvage drain h2 --dry-run
                selvage drain h2

            Exits with status 0 if the host is safe to stop, and 1 if stopping it would interrupt anything. Other \
            drained hosts count as stopped.
            """)
    @OptionGroup var output: OutputOptions
    @Argument(help: "The host to drain.", completion: .hosts) var host: String
    @Flag(help: "Show what would move and what would remain, without changing anything.") var dryRun = false
    @Option(help: "How long to wait for the roles to move, in seconds.") var waitSeconds = 30
    @OptionGroup var client: ClientOptions

    /// The outcome of a drain, or its forecast.
    private struct Outcome: Encodable {
        var host: String
        var moved: [HostRoles.Role]
        var remaining: [HostRoles.Role]
        var workloads: [String]
        var losesQuorum: Bool
        var drainedVoters: [String]
        var isSafeToStop: Bool
    }

    /// Lets BGP peers and switches follow before the host counts as idle.
    private static let settling = Duration.seconds(1)
    /// A host that has just returned needs a few seconds before it can take a role.
    private static let successorWait = Duration.seconds(5)

    func validate() throws {
        if !isValidName(host) { throw ValidationError("HOST must be the name of a host; selvage get hosts lists them") }
        if waitSeconds < 0 { throw ValidationError("--wait-seconds must not be negative") }
    }

    func perform() async throws {
        if dryRun { _ = try await client.get(Self.path(of: host)) }
        let before = try? await roles()
        if !dryRun { try await Self.set(host, isDrained: true, client) }
        guard let before else {
            let state = dryRun ? "" : " is marked as drained, but"
            throw Complaint("\(host)\(state) doesn't report its roles", remedy: "check its node with selvage status")
        }
        var after = before
        if dryRun { after.roles.removeAll(where: \.canMove) } else { after = try await awaitHandOver() }
        let quorum = QuorumForecast(stopping: host, in: try await settledCluster())
        let outcome = Outcome(
            host: host,
            moved: before.roles.filter { role in !after.roles.contains { ($0.kind, $0.name) == (role.kind, role.name) }
            },
            remaining: after.roles, workloads: after.workloads, losesQuorum: quorum.losesQuorum,
            drainedVoters: quorum.drainedVoters,
            isSafeToStop: after.roles.isEmpty && after.workloads.isEmpty && quorum.isSafe)
        try output.show(outcome) { show(outcome) }
        if !outcome.isSafeToStop { throw ExitCode(ExitStatus.failed) }
    }

    /// A new leader needs a moment to hear from all voters.
    private func settledCluster() async throws -> ClusterAnswer {
        let deadline = ContinuousClock.now + (dryRun ? .zero : .seconds(2))
        while true {
            let cluster: ClusterAnswer = try await client.value("GET", "/v1/cluster")
            if QuorumForecast(stopping: host, in: cluster).isSafe || .now >= deadline { return cluster }
            try await Task.sleep(for: .milliseconds(100))
        }
    }

    private func roles() async throws -> HostRoles {
        try await client.ask { try await $0.ask(Reports.roles, host: host) }
    }

    private func awaitHandOver() async throws -> HostRoles {
        let deadline = ContinuousClock.now + .seconds(waitSeconds)
        var busy = ContinuousClock.now
        while true {
            let current = try await roles()
            if !current.isDrained || current.roles.contains(where: \.canMove) { busy = .now }
            if .now - busy >= (current.roles.isEmpty ? Self.settling : Self.successorWait) || .now >= deadline {
                return current
            }
            try await Task.sleep(for: .milliseconds(100))
        }
    }

    private func show(_ outcome: Outcome) {
        func show(_ roles: [HostRoles.Role], _ label: String, _ suffix: String = "") {
            for group in roles.groups(by: \.kind) {
                print("\(label): \(group[0].kind) \(output.brevity.list(group.map(\.name)))\(suffix)")
            }
        }
        show(outcome.moved, dryRun ? "would move" : "moved")
        show(outcome.remaining.filter(\.canMove), "remains", ": not moved within \(waitSeconds) s; see selvage status")
        show(outcome.remaining.filter { !$0.canMove }, "remains", ": no other host can take over")
        if !outcome.workloads.isEmpty {
            print("remains: workloads \(output.brevity.list(outcome.workloads)): migrate or stop them")
        }
        if outcome.losesQuorum, let other = outcome.drainedVoters.first {
            let hosts = (outcome.drainedVoters + [host]).joined(separator: " and ")
            print(
                "quorum: \(other) is drained too, and while \(hosts) are stopped, the cluster accepts no changes; "
                    + "finish that maintenance first: selvage undrain \(other)")
        } else if outcome.losesQuorum {
            print("quorum: while \(host) is stopped, the cluster accepts no changes")
        }
        let verdict = (dryRun ? "would" : "is") + (outcome.isSafeToStop ? "" : " not") + (dryRun ? " be" : "")
        print("\(host) \(verdict) safe to stop" + (dryRun ? "" : "; after the maintenance: selvage undrain \(host)"))
    }

    private static func path(of host: String) -> String { "/v1/hosts/\(host)" }

    /// Waits until all running nodes have applied the change.
    fileprivate static func set(_ host: String, isDrained: Bool, _ client: ClientOptions) async throws {
        var resource = try await client.get(path(of: host))
        guard (resource["drained"] == .boolean(true)) != isDrained else { return }
        resource["drained"] = .boolean(isDrained)
        let (body, revision) = (Array(try JSONEncoder().encode(resource)), resource["revision"]?.text ?? "0")
        _ = try await client.ask {
            try await $0.call(
                "PUT", path(of: host), query: [("wait", "true")], headers: [("If-Match", revision)], body: body)
        }
    }
}

/// `selvage undrain`.
struct UndrainCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "undrain", abstract: "Let a drained host take network roles again.",
        discussion: """
            BGP routes, Ethernet segments and pool members return within seconds. LAN VIPs, health checks and Raft \
            leadership stay where they are.

                selvage undrain h2

            \(ExitStatus.help)
            """)
    @OptionGroup var output: OutputOptions
    @Argument(help: "The drained host.", completion: .hosts) var host: String
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        try await DrainCommand.set(host, isDrained: false, client)
        try output.show(["host": .string(host), "drained": .boolean(false)] as Value) { print("\(host) is in service") }
    }
}
