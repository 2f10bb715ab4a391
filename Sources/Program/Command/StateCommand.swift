// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Client

/// `selvage state`.
struct StateCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "state", abstract: "Inspect connection tracking state and its replication between hosts.",
        discussion: """
            Without a subcommand, lists tracked connections. For example, selvage state :443 lists connections on port \
            443.

                selvage state 10.0.1.11
            """, subcommands: [List.self, End.self, Peers.self, Diff.self, Rotate.self], defaultSubcommand: List.self)
}

extension StateCommand {
    struct List: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "list",
            abstract: "List tracked connections, NAT mappings, DHCP leases and multicast members.",
            discussion: """
                A connection is tracked if a rule on a bridge or router depends on its state. ZONE shows that device. \
                NAT mappings are listed with their router. DHCP leases and multicast members are replicated to all \
                hosts until they expire. PORTS shows the SNAT port ranges reserved for this host, and LENT PORTS those \
                of single workloads.

                    selvage state list :443 --host h2
                """)

        @Argument(help: "Show only lines that contain this text: an address, a port such as :443, or a device.")
        var matching: String?
        @OptionGroup var output: OutputOptions
        @Flag(help: "Include health checks. JSON and YAML output always includes them.") var checks = false
        @OptionGroup var node: NodeOptions

        func perform() async throws {
            try await node.report(Reports.state, ["matching": matching], output: output) { answers in
                for (host, whole) in answers {
                    let answer = checks ? whole : whole.withoutHealthChecks
                    let shown = answer.connections.count
                    print(
                        "\(host)  \(answer.count) connection\(answer.count == 1 ? "" : "s")"
                            + (shown == answer.count ? "" : ", \(shown) shown"))
                    if !answer.connections.isEmpty {
                        output.table(
                            ["ZONE", "CONNECTION", "STATE", "IDLE", "AGE", "LEFT"],
                            answer.connections.map { one in
                                [one.zone, one.connection, one.state]
                                    + [one.idleSeconds, one.ageSeconds, one.leftSeconds].map { "\(Int($0)) s" }
                            })
                    }
                    showTranslations(answer)
                    if answer.translations?.count != whole.translations?.count {
                        note("--checks also shows health checks")
                    }
                }
                if let matching, matching.count(where: { $0 == "/" }) == 2 {
                    note(
                        """
                        connections are listed by address, not by port: selvage describe port \(matching) shows the \
                        port's connections
                        """
                    )
                }
            }
        }
    }
}

extension StateCommand.List {
    private func showTranslations(_ answer: StateAnswer) {
        let (list, count) = (answer.translations ?? [], answer.translationCount ?? 0)
        if count > 0 {
            print("\(count) with NAT" + (list.count == count ? "" : ", \(list.count) shown"))
        }
        if !list.isEmpty {
            output.table(
                ["ROUTER", "CONNECTION", "AFTER NAT", "STATE", "IDLE", "AGE", "LEFT"],
                list.map { one in
                    [one.router, one.connection, one.becomes, one.state]
                        + [one.idleSeconds, one.ageSeconds, one.leftSeconds].map { "\(Int($0)) s" }
                })
        }
        if let tenants = answer.tenants, !tenants.isEmpty {
            output.table(
                ["TENANT", "CONNECTIONS", "REFUSED", "NAT MAPPINGS", "REFUSED"],
                tenants.map {
                    [
                        $0.name, "\($0.connections)", "\($0.connectionsRefused)", "\($0.translations)",
                        "\($0.translationsRefused)",
                    ]
                })
        }
        if let leases = answer.leases, !leases.isEmpty {
            output.table(
                ["BRIDGE", "ADDRESS", "PORT", "LEFT"],
                leases.map { lease in
                    [
                        lease.bridge, lease.address, lease.isTaken ? lease.port : "used by an unknown device",
                        "\(Int(lease.leftSeconds)) s",
                    ]
                })
        }
        if let groups = answer.groups, !groups.isEmpty {
            output.table(
                ["BRIDGE", "GROUP", "FROM", "PORT", "LEFT"],
                groups.map { one in
                    [
                        one.vlan == 0 ? one.bridge : "\(one.bridge) VLAN \(one.vlan)",
                        one.group ?? "all (multicast router)", one.source ?? "any", one.port,
                        "\(Int(one.leftSeconds)) s",
                    ]
                })
        }
        if let ports = answer.ports, !ports.isEmpty {
            output.table(
                ["ROUTER", "ADDRESS", "USED", "PORTS"],
                ports.map { [$0.router, $0.address, "\($0.used)", $0.ports.joined(separator: " ")] })
        }
        if let lent = answer.lent, !lent.isEmpty {
            output.table(
                ["ROUTER", "ADDRESS", "PROTOCOL", "LENT PORTS", "CLIENT"],
                lent.map { [$0.router, $0.address, $0.protocol, $0.ports, $0.client] })
        }
    }
}

extension StateCommand {
    struct Peers: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "peers", abstract: "Show the status of flow state replication between hosts.",
            discussion: """
                WAITING counts changes not yet sent to the peer. UNACKED counts datagrams that the peer hasn't \
                acknowledged, and MISSING counts datagrams from the peer that haven't arrived. RESENT counts \
                retransmissions, and COMPARED counts comparisons of the two hosts' tables.

                    selvage state peers --host h2
                """)
        @OptionGroup var output: OutputOptions
        @OptionGroup var node: NodeOptions

        func perform() async throws {
            try await node.report(Reports.replication, output: output) { answers in
                output.table(
                    [
                        "HOST", "PEER", "LAST SEEN", "WAITING", "UNACKED", "MISSING", "SENT", "RECEIVED", "RESENT",
                        "COMPARED",
                    ],
                    answers.flatMap { host, answer in
                        answer.peers.map { peer in
                            [
                                host, peer.name, peer.heardSeconds.map { "\(Int($0 * 1000)) ms ago" } ?? "never",
                                "\(peer.backlog)", "\(peer.unacknowledged)", "\(peer.missing)", "\(peer.sent)",
                                "\(peer.received)", "\(peer.resent)", "\(peer.compared)",
                            ]
                        }
                    }, none: "no peers")
                for (host, answer) in answers { show(host, answer) }
            }
        }

        private func show(_ host: String, _ answer: ReplicationAnswer) {
            print(host)
            output.counters(answer.counters, prefix: "    ")
            for kind in answer.kinds where !kind.origins.isEmpty {
                let parts = kind.origins.sorted { $0.key < $1.key }.map { "\($0.value) from \($0.key)" }
                print("    \(kind.kind) rows: \(parts.joined(separator: ", "))")
            }
            for secret in answer.secrets {
                print(
                    "    secret \(secret.number) \(secret.state), \(secret.fingerprint.prefix(16))"
                        + (secret.isHere ? "" : ", not received yet"))
            }
            if let problem = answer.journalProblem { print("    the journal can't be written: \(problem)") }
        }
    }

    struct Diff: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "diff", abstract: "Compare the replicated flow state of two hosts.",
            discussion: """
                State that changes during the comparison shows up as a difference, so run the command again to \
                confirm. Only the first 1,000 connections on each host are compared individually. Exits with status 1 \
                if the hosts differ.

                    selvage state diff h1 h2
                """)
        @OptionGroup var output: OutputOptions
        @Argument(help: "The first host.", completion: .hosts) var one: String
        @Argument(help: "The second host.", completion: .hosts) var other: String
        @OptionGroup var node: NodeOptions

        func perform() async throws {
            var (differs, summary) = (false, [String]())
            let (a, b) = (try await ask(Reports.replication, one), try await ask(Reports.replication, other))
            for kind in a.kinds {
                guard let same = b.kinds.first(where: { $0.kind == kind.kind }) else { continue }
                let (left, right) = (kind.origins.values.reduce(0, +), same.origins.values.reduce(0, +))
                let buckets = zip(kind.sums, same.sums).filter { $0 != $1 }.count
                differs = differs || buckets > 0
                summary.append(
                    "\(kind.kind) rows: \(left) at \(one), \(right) at \(other)"
                        + (buckets == 0 ? ", the same" : ", different in \(buckets) of \(kind.sums.count) buckets"))
            }
            let (c, d) = differs ? (try await lines(one), try await lines(other)) : ([], [])
            let (first, second) = (c.subtracting(d).sorted(), d.subtracting(c).sorted())
            try output.show(["summary": summary, "onlyFirst": first, "onlySecond": second]) {
                for line in [summary, first.map { "< " + $0 }, second.map { "> " + $0 }].joined() { print(line) }
            }
            if differs { throw ExitCode(1) }
        }

        private func ask<Answer>(_ question: NodeReport<Answer>, _ host: String) async throws -> Answer {
            guard let (_, client) = try await node.places().first else {
                throw ValidationError("there is no node to query")
            }
            return try await client.ask(question, host: host)
        }

        private func lines(_ host: String) async throws -> Set<String> {
            let state = try await ask(Reports.state, host)
            // Unanswered connections exist only on the hosts that may receive their answer.
            let isShared = { (phase: String) in phase != "opening" && phase != "unanswered" }
            return Set(
                state.connections.filter { isShared($0.state) }.map { "\($0.zone)  \($0.connection)  \($0.state)" }
                    + (state.translations ?? []).filter { isShared($0.state) }
                    .map { "\($0.router)  \($0.connection)  \($0.becomes)  \($0.state)" })
        }
    }

    struct Rotate: ReportingCommand {
        static let configuration = CommandConfiguration(
            commandName: "rotate",
            abstract: "Rotate the secret that encrypts flow state between nodes.",
            discussion: """
                Nodes start to encrypt with the new secret once all of them have received it. The old secret is \
                deleted two minutes later. The secret is also rotated automatically when a node is removed. Use \
                selvage state peers to follow the progress.

                    selvage state rotate
                """)
        @OptionGroup var client: ClientOptions

        func perform() async throws {
            try await client.call("POST", "/v1/cluster/state-secrets/rotate")
            print("secret rotation started; selvage state peers shows the progress")
        }
    }
}
