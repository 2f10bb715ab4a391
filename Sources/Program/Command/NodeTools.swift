// SPDX-License-Identifier: Apache-2.0
import Answers
import ArgumentParser
import Client
import Fields
import Founding
import Glibc
import Lab
import Manifest
import Topology

/// `selvage trace`.
struct TraceCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "trace", abstract: "Trace a simulated packet through the virtual network, step by step.",
        discussion: """
            The trace uses the same forwarding logic as real traffic, but no packet is sent.

            Examples:
                selvage trace vm1 sql1 tcp 5432
                selvage trace pod:default/client service:default/web tcp 80
                selvage trace outside 192.0.2.2 tcp 80 from 198.51.100.10
                selvage trace acme/web/vm1 'icmp to 10.0.2.21'
                selvage trace acme/web/vm1 'tcp 10.0.1.11:40000 > 10.0.2.21:5432'
                selvage trace acme/web/vm1 'udp to 10.0.2.21:53 ttl 1'
                selvage trace acme/web/vm1 'arp who-has 10.0.1.1'
            You can append these options to the packet: from ADDRESS, ttl N, length BYTES, vlan ID, eth-src MAC, \
            eth-dst MAC. To trace a captured packet, pass its bytes in hexadecimal: frame 0e00...
            """)

    @OptionGroup var output: OutputOptions
    @Argument(
        help: """
            The ingress port, as tenant/device/port or a unique suffix. Use outside for external traffic to a \
            published port or a provider address.
            """,
        completion: .ports
    ) var port: String
    @Argument(help: "The packet to trace, in a syntax similar to tcpdump's output.") var packet: [String]
    @OptionGroup var node: NodeOptions

    func perform() async throws {
        let arguments = ["port": port, "packet": packet.joined(separator: " ")]
        let answer = try await node.client.ask { try await $0.ask(Reports.trace, arguments, host: node.host) }
        guard output.isTable else { return try output.show(answer) {} }
        show(answer)
        for next in answer.next {
            print(lines: "\nafter the service function, assuming that it returns the packet unchanged:")
            show(next)
        }
    }

    private func show(_ answer: TraceAnswer) {
        print("\(answer.host)  revision \(answer.revision)")
        var steps = answer.steps.map { [pad($0.stage, 6), $0.object, $0.text] }
        for (place, origin) in zip(steps.indices, answer.origins ?? []) where !origin.isEmpty && output.format != .wide
        { steps[place][1] = origin }
        for line in Columns.lines(steps, width: output.width.map { $0 - 2 }) { print("  " + line) }
        for line in answer.summary ?? [] { print("\(pad(line[0], 7))  \(line[1])") }
        print("verdict  \(answer.verdict)")
        print("match    " + answer.match.map { "\($0[0])=\($0[1])" }.joined(separator: ", "))
        print("flow     \(answer.flow)")
    }
}

/// `selvage flows`.
struct FlowsCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "flows", abstract: "List the installed datapath flows with their packet and byte counts.",
        discussion: """
                selvage flows 10.0.1.11 --host h2
            """)

    @Argument(
        help: "Show only flows whose port, match or actions contain this text, such as 10.0.0.1, acme/web or drop.")
    var matching: String?
    @OptionGroup var output: OutputOptions
    @Flag(help: "Also list standing flows, which are preinstalled for traffic that arrives from tunnels.") var all =
        false
    @Flag(help: "Include health checks. JSON and YAML output always includes them.") var checks = false
    @OptionGroup var node: NodeOptions

    func perform() async throws { try await node.report(Reports.flows, show: show) }

    private func show(_ answers: [(host: String, answer: [FlowAnswer])]) throws {
        var everything: [String: [FlowAnswer]] = [:]
        for (host, installed) in answers {
            let flows = installed.filter { flow in
                let line = "\(flow.ingress) \(flow.matchText) \(flow.actionsText)"
                return (checks || !output.isTable || !line.namesHealthCheck)
                    && matching.map { line.contains($0) } ?? true
            }
            let shown = all ? flows : flows.filter { !$0.isStanding }
            everything[host] = shown
            guard output.isTable else { continue }
            print("\(host)  \(shown.count) flows" + (all ? "" : ", \(flows.count - shown.count) standing"))
            for flow in shown {
                print(
                    "  \(flow.ingress)  \(flow.packets) packets, \(flow.bytes) bytes, age \(Int(flow.ageSeconds)) s"
                        + (flow.idleSeconds.map { ", idle \(Int($0)) s" } ?? ", never used"))
                print("    match    " + flow.matchText)
                print("    actions  " + flow.actionsText)
            }
        }
        try output.show(everything) {}
    }
}

extension FlowAnswer {
    fileprivate var matchText: String { match.map { "\($0[0])=\($0[1])" }.joined(separator: ", ") }
    fileprivate var actionsText: String { actions + (reason.map { ": \($0)" } ?? "") }
}

/// `selvage rules`.
struct RulesCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "rules", abstract: "Show packet and byte counts for each rule, summed over all hosts.",
        discussion: """
            Lists the chain, security group and NAT rules that have matched a packet since the nodes started. Each \
            packet is counted on its ingress host.

                selvage rules acme/web
            """)

    @Argument(help: "Show only rules that contain this text, such as a chain name, a rule ID or drop.")
    var matching: String?
    @OptionGroup var output: OutputOptions
    @Flag(help: "Include all hosts in JSON and YAML output. Default: only the queried host.") var all = false
    @OptionGroup var node: NodeOptions

    func perform() async throws {
        do { try await askHosts() } catch let refusal as APIRefusal where refusal.status == 403 && node.host == nil {
            // Tenants may not ask single hosts.
            let answer: HostsAnswer<RuleAnswer> = try await node.client.value(
                "GET", "/v1/rule-counts", query: given(["matching": matching]))
            try output.show(answer) { show(answer.items) }
            noteSilent(answer.silent)
        }
    }

    private func askHosts() async throws {
        let arguments = ["matching": matching]
        guard all || output.isTable, try node.meansCluster else {
            return try await node.report(Reports.rules, arguments, output: output) { show($0.flatMap(\.answer)) }
        }
        var byHost: [String: [RuleAnswer]] = [:]
        for (host, answer) in try await node.askEverywhere(Reports.rules, arguments) {
            byHost[host] = answer
            if answer == nil { note("\(host): its node isn't responding, so its packets aren't counted") }
        }
        try output.show(byHost) { show(byHost.values.flatMap(\.self)) }
    }

    private func show(_ counts: [RuleAnswer]) {
        output.table(
            ["LIST", "RULE", "PACKETS", "BYTES", "DEFINITION"],
            counts.summed.map {
                [$0.list, $0.rule, "\($0.packets)", "\($0.bytes)", $0.text]
            }, none: "no rule has matched")
    }
}

/// `selvage tunnels`.
struct TunnelsCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "tunnels", abstract: "Show the state of the tunnels between hosts.",
        discussion: """
            Hosts monitor each tunnel with BFD (RFC 5880). A tunnel is declared down if no probe arrives within the \
            time shown under DOWN AFTER. Routes through a host that is down are skipped if another route keeps the \
            source address, and otherwise after 10 seconds.

                selvage tunnels --host h2
            """)

    @OptionGroup var output: OutputOptions
    @OptionGroup var node: NodeOptions

    func perform() async throws {
        try await node.report(Reports.tunnels, output: output) { answers in
            output.table(
                [
                    "HOST", "TO", "VIA", "STATE", "SINCE", "DOWN AFTER", "FAILURES", "SENT", "RECEIVED", "ENCRYPTED",
                    "KEY AGE",
                ],
                answers.flatMap { host, tunnels in
                    tunnels.map { tunnel in
                        [
                            host, tunnel.host, "\(tunnel.encapsulation) \(tunnel.local) - \(tunnel.remote)",
                            tunnel.state, "\(Int(tunnel.seconds)) s",
                            tunnel.detectionSeconds > 0 ? "\(Int(tunnel.detectionSeconds * 1000)) ms" : "-",
                            "\(tunnel.failures)", "\(tunnel.sent)", "\(tunnel.received)",
                            tunnel.switching.map { "switching \($0)" } ?? (tunnel.encrypted ? "yes" : "no"),
                            Self.keyAge(of: tunnel),
                        ]
                    }
                }, none: "no tunnels")
        }
    }

    /// The age of the older of its two keys.
    private static func keyAge(of tunnel: TunnelAnswer) -> String {
        guard let sending = tunnel.sendingKeySeconds, let receiving = tunnel.receivingKeySeconds else {
            return tunnel.encrypted ? "no key" : "-"
        }
        return "\(Int(max(sending, receiving))) s"
    }
}

/// `selvage datapath`.
struct DatapathCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "datapath", abstract: "Show datapath ports, counters and drop reasons.",
        discussion: """
                selvage datapath --host h2 -o wide
            """)

    @OptionGroup var output: OutputOptions
    @OptionGroup var node: NodeOptions

    func perform() async throws { try await node.report(Reports.datapath, output: output) { $0.forEach(show) } }

    private func show(_ host: String, _ answer: DatapathAnswer) {
        print("\(host)  \(answer.kind)")
        for port in answer.ports { if let warning = port.warning { print("  warning: \(port.name): \(warning)") } }
        output.counters(answer.counters.filter(DatapathAnswer.isTrouble), prefix: "  problem: ")
        // What routers and bridges consume isn't lost.
        output.counters(
            answer.drops.filter { $0[0] != ReleasedText.consumedDropReason }.map {
                [String($0[0].trimmingPrefix("dropped ")), $0[1]]
            },
            prefix: "  dropped: ")
        let width = answer.ports.map { $0.name.count }.max() ?? 0
        let numbers = Columns.width(answer.ports.map { "\($0.number)" }, least: 4)
        for port in answer.ports {
            print(
                "  port " + pad("\(port.number)", numbers) + pad(port.name, width)
                    + "  in \(port.receivedPackets) (\(port.receivedBytes) bytes), out \(port.sentPackets) (\(port.sentBytes) bytes)"
                    + (port.receiveDrops > 0 ? ", \(port.receiveDrops) lost on receive" : "")
                    + (port.sendErrors > 0 ? ", \(port.sendErrors) not sent" : "")
                    + (port.bound.map { "  \($0)" } ?? ""))
        }
        output.counters(answer.counters.filter { !DatapathAnswer.isTrouble($0) })
    }
}

/// `selvage topology`.
struct TopologyCommand: ReportingCommand {
    static let configuration = CommandConfiguration(
        commandName: "topology", abstract: "Show the virtual devices as a tree.",
        discussion: """
            Shows the queried node's local view, so it works without a quorum. For more detail, use selvage get or \
            selvage export.

                selvage topology
            """)

    @OptionGroup var output: OutputOptions
    @OptionGroup var client: ClientOptions

    func perform() async throws {
        let answer = try await client.call("GET", "/v1/export", query: [("stale", "true"), ("managed", "true")])
        let text = String(decoding: answer.body, as: UTF8.self)
        try output.show(YAMLReader.parse(text, file: "export", isBounded: false)) {
            print("revision \(answer.headers["selvage-revision"] ?? "?")")
            guard let manifest = try? ManifestReader.read(text, file: "export", isBounded: false, assumesCluster: true)
            else {
                note("this command can't draw the topology, probably because the node is newer; here is its manifest")
                return printVerbatim(text, terminator: "")
            }
            for line in tree(manifest.topology) { print(line) }
        }
    }
}
