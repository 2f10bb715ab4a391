// SPDX-License-Identifier: Apache-2.0
import API
import ArgumentParser
import Foundation
import Founding
import Lab
import Manifest
import Topology

/// Options that select the nodes of a diagnostic command.
struct NodeOptions: ParsableArguments {
    @OptionGroup var client: ClientOptions
    @Option(help: "Host of the node to query. Default in a lab: all hosts.")
    var host: String?

    /// The selected hosts, each with the client to query: all hosts of a lab, or a single node.
    func places() throws -> [(host: String, client: APIClient)] {
        let isLab =
            client.server == nil && client.socket == nil
            && (client.labName != nil || !FileManager.default.fileExists(atPath: ClientOptions.standardSocket))
        guard isLab else { return [(host ?? "", try client.clients()[0])] }
        let lab = try Lab.running(client.labName)
        let hosts = try lab.manifest().lab?.hosts ?? []
        if let host {
            guard hosts.contains(host) else {
                throw Complaint(
                    "\(host): no such host; there are \(hosts.joined(separator: ", "))", ExitStatus.notFound)
            }
        }
        return hosts.filter { host == nil || $0 == host }.map {
            ($0, APIClient(.socket(lab.directory.nodeSocket($0)), timeoutSeconds: client.timeout))
        }
    }

    /// Asks the selected nodes, and prints their answers. Of several nodes, unreachable ones are reported, and the command fails after
    /// it has printed the answers of the others.
    ///
    /// - Parameters:
    ///   - json: whether to print the answers as JSON by host, instead of calling `show`.
    ///   - incomplete: exit status if a node was unreachable.
    func report<Answer>(
        _ question: NodeQuestion<Answer>, _ arguments: [String: String?] = [:], json: Bool = false,
        incomplete: Int32 = ExitStatus.failed, show: ([(host: String, answer: Answer)]) throws -> Void
    ) async throws {
        let places = try places()
        var answers: [(host: String, answer: Answer)] = []
        for (host, client) in places {
            do {
                let target = places.count == 1 && !host.isEmpty ? host : nil
                answers.append((host, try await client.ask(question, arguments, host: target)))
            } catch let error where places.count > 1 && !(error is APIRefusal) {
                let remedy = "selvage lab status shows which nodes run; selvage lab start \(host) starts it again"
                note("\(host): \(error)\n    \(remedy)")
            }
        }
        try json ? printJSON(Dictionary(answers.map { ($0.host, $0.answer) }) { a, _ in a }) : show(answers)
        if answers.count < places.count { throw ExitCode(incomplete) }
    }
}

func printJSON(_ value: some Encodable) throws {
    let encoder = JSONEncoder()
    encoder.outputFormatting = [.prettyPrinted, .sortedKeys, .withoutEscapingSlashes]
    print(String(decoding: try encoder.encode(value), as: UTF8.self))
}

/// `selvage trace`.
struct TraceCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "trace", abstract: "Show, step by step, what happens to a packet and why.",
        discussion: """
            The packet goes through the same simulation as real packets. Nothing is sent.

            Examples:
              selvage trace acme/web/vm1 'icmp to 10.0.2.21'
              selvage trace acme/web/vm1 'tcp 10.0.1.11:40000 > 10.0.2.21:5432'
              selvage trace acme/web/vm1 'udp to 10.0.2.21:53 ttl 1'
              selvage trace acme/web/vm1 'arp who-has 10.0.1.1'
            Options behind the packet: from ADDRESS, ttl N, length BYTES, vlan ID, eth-src MAC, eth-dst MAC. Give a
            captured packet by its bytes: frame 0e00...
            """)

    @OptionGroup var node: NodeOptions
    @Flag(help: "Print JSON.") var json = false
    @Argument(help: "Port where the packet arrives, as tenant/device/port.") var port: String
    @Argument(help: "The packet, similar to tcpdump's output.") var packet: [String]

    func perform() async throws {
        let arguments = ["port": port, "packet": packet.joined(separator: " ")]
        let answer = try await node.client.ask { try await $0.ask(Questions.trace, arguments, host: node.host) }
        if json { return try printJSON(answer) }
        show(answer)
        for next in answer.next {
            print("\nas it comes back, if the service lets it pass unchanged:")
            show(next)
        }
    }

    private func show(_ answer: TraceAnswer) {
        print("\(answer.host)  revision \(answer.revision)")
        let width = answer.steps.map { $0[1].count }.max() ?? 0
        for step in answer.steps {
            print("  " + pad(step[0], 7) + " " + pad(step[1], width) + "  " + step[2])
        }
        print("verdict  \(answer.verdict)")
        print("match    " + answer.match.map { "\($0[0])=\($0[1])" }.joined(separator: ", "))
        print("flow     \(answer.flow)")
    }
}

/// `selvage flows`.
struct FlowsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "flows", abstract: "List the installed flows, with their packets and bytes.")

    @OptionGroup var node: NodeOptions
    @Flag(help: "Print JSON.") var json = false
    @Flag(help: "Also list the standing flows, installed in advance for packets from tunnels.") var all = false

    func run() async throws { try await node.report(Questions.flows, show: show) }

    private func show(_ answers: [(host: String, answer: [FlowAnswer])]) throws {
        var everything: [String: [FlowAnswer]] = [:]
        for (host, flows) in answers {
            let shown = all ? flows : flows.filter { !$0.isStanding }
            everything[host] = shown
            if json { continue }
            if !host.isEmpty {
                print("\(host)  \(shown.count) flows" + (all ? "" : ", \(flows.count - shown.count) standing"))
            }
            for flow in shown {
                print(
                    "  \(flow.ingress)  \(flow.packets) packets, \(flow.bytes) bytes, age \(Int(flow.ageSeconds)) s"
                        + (flow.idleSeconds.map { ", idle \(Int($0)) s" } ?? ", never used"))
                print("    match    " + flow.match.map { "\($0[0])=\($0[1])" }.joined(separator: ", "))
                print("    actions  " + flow.actions + (flow.reason.map { ": \($0)" } ?? ""))
            }
        }
        if json { try printJSON(everything) }
    }
}

/// `selvage rules`.
struct RulesCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "rules", abstract: "Count the packets that matched each rule, on all hosts together.",
        discussion: """
            Lists rules of chains, security groups and translations that matched a packet since the hosts' nodes started. Each
            packet counts on the host where it arrives. The counts lag by a few seconds.
            """)

    @OptionGroup var node: NodeOptions
    @Argument(help: "Only rules whose line contains this text, such as a chain, an id, or drop.")
    var matching: String?
    @Flag(help: "Print JSON, host by host.") var json = false

    func run() async throws {
        try await node.report(Questions.rules, ["matching": matching], json: json) { answers in
            var sums: [String: RuleAnswer] = [:]
            for one in answers.flatMap(\.answer) {
                let key = "\(one.list) \(one.rule) \(one.text)"
                if sums[key] == nil {
                    sums[key] = one
                } else {
                    sums[key]?.packets &+= one.packets
                    sums[key]?.bytes &+= one.bytes
                }
            }
            LabPrinter.table(
                ["LIST", "RULE", "PACKETS", "BYTES", "DEFINITION"],
                sums.values.sorted { ($0.list, $0.rule) < ($1.list, $1.rule) }.map {
                    [$0.list, $0.rule, "\($0.packets)", "\($0.bytes)", $0.text]
                })
        }
    }
}

/// `selvage tunnels`.
struct TunnelsCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "tunnels", abstract: "Show which tunnels between hosts work.",
        discussion: """
            Hosts send each other probes through the tunnels themselves (BFD, RFC 5880). A tunnel is down after a silence of
            DOWN AFTER. Routes through a host that is down aren't used while there are others.
            """)

    @OptionGroup var node: NodeOptions
    @Flag(help: "Print JSON, host by host.") var json = false

    func run() async throws {
        try await node.report(Questions.tunnels, json: json) { answers in
            LabPrinter.table(
                ["HOST", "TO", "BY", "STATE", "SINCE", "DOWN AFTER", "FAILURES", "SENT", "RECEIVED"],
                answers.flatMap { host, tunnels in
                    tunnels.map { tunnel in
                        [
                            host, tunnel.host, "\(tunnel.encapsulation) \(tunnel.local) - \(tunnel.remote)",
                            tunnel.state, "\(Int(tunnel.seconds)) s",
                            tunnel.detectionSeconds > 0 ? "\(Int(tunnel.detectionSeconds * 1000)) ms" : "-",
                            "\(tunnel.failures)", "\(tunnel.sent)", "\(tunnel.received)",
                        ]
                    }
                })
        }
    }
}

/// `selvage datapath`.
struct DatapathCommand: AsyncParsableCommand {
    static let configuration = CommandConfiguration(
        commandName: "datapath", abstract: "Show ports, counters, and reasons of dropped packets.")

    @OptionGroup var node: NodeOptions
    @Flag(help: "Print JSON.") var json = false

    func run() async throws { try await node.report(Questions.datapath, json: json) { $0.forEach(show) } }

    private func show(_ host: String, _ answer: DatapathAnswer) {
        print("\(host.isEmpty ? "datapath" : host)  \(answer.kind)")
        let width = answer.ports.map { $0.name.count }.max() ?? 0
        let numbers = Columns.width(answer.ports.map { "\($0.number)" }, least: 4)
        for port in answer.ports {
            print(
                "  port " + pad("\(port.number)", numbers) + pad(port.name, width)
                    + "  in \(port.receivedPackets) (\(port.receivedBytes) bytes), out \(port.sentPackets) (\(port.sentBytes) bytes)"
                    + (port.receiveDrops > 0 ? ", \(port.receiveDrops) lost on receive" : "")
                    + (port.sendErrors > 0 ? ", \(port.sendErrors) not sent" : "")
                    + (port.bound.map { "  \($0)" } ?? ""))
            if let warning = port.warning { print("       warning: \(warning)") }
        }
        for line in Columns.lines(answer.counters.map { ($0[0], $0[1]) }, least: 24) { print("  \(line)") }
        for line in Columns.lines(answer.drops.map { ($0[0], $0[1]) }, least: 32) { print("  dropped: \(line)") }
    }
}

/// `selvage topology`.
struct TopologyCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "topology", abstract: "Show the virtual devices as a tree.",
        discussion:
            "Shows what the queried node knows, even without a quorum. selvage get and selvage export show more.")

    @OptionGroup var client: ClientOptions

    func perform() async throws {
        let answer = try await client.call("GET", "/v1/export", query: [("stale", "true"), ("managed", "true")])
        let manifest = try ManifestReader.read(
            String(decoding: answer.body, as: UTF8.self), file: "export", isBounded: false)
        print("revision \(answer.headers["selvage-revision"] ?? "?")")
        for line in tree(manifest.topology) { print(line) }
    }
}

/// `selvage status`.
struct StatusCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "status", abstract: "Show the status of nodes: datapath, bindings, problems.")

    @OptionGroup var node: NodeOptions
    @Flag(help: "Print JSON.") var json = false

    func perform() async throws {
        try await node.report(Questions.status, incomplete: ExitStatus.unavailable) { answers in
            if json { try printJSON(answers.map(\.answer)) }
            for (_, status) in answers where !json {
                let stale = status.staleSeconds.map { ", STALE: no leader for \(Int($0)) s" } ?? ""
                print(
                    "\(status.host)  \(status.datapath) datapath, revision \(status.revision), up \(Int(status.uptimeSeconds)) s\(stale)"
                )
                for port in status.ports {
                    print(
                        "  \(port.port)  \(port.interface)"
                            + (port.isBound ? "" : "  not bound: \(port.problem ?? "?")"))
                }
                for problem in status.problems { print("  problem: \(problem)") }
            }
        }
    }
}
