// SPDX-License-Identifier: Apache-2.0
import API
import Agent
import Answers
import Consensus
import Controllers
import Datapath
import Endpoints
import Fabric
import FlowState
import FlowTables
import Founding
import Gateway
import Gossip
import Linux
import Simulation
import Store
import Topology
import Wire

/// Metrics of the node in Prometheus format: for each limit its use and what was refused, and for each delay a histogram.
extension NodeReports {
    @available(*, noasync)
    func metrics(_ status: ReplicaStatus?, daemons: [String: DaemonStatus]) -> String {
        var text = MetricsText()
        text.gauge(
            "selvage_node_info", "The node's version and name.",
            [.init(1, ("version", Founding.version), ("host", agent.host), ("datapath", agent.datapath.kind.rawValue))])
        text.counter(
            "selvage_node_uptime_seconds_total", "Seconds since the node started.",
            [.init(uptimeSeconds)])
        text.counter("selvage_node_crashes_total", "Times that the node has crashed on this host.", UInt64(crashes))
        let stalls = agent.stalls
        text.counter(
            "selvage_node_stalls_total", "Times that the node's packet thread was more than 0.2 seconds late.",
            stalls.count)
        text.counter(
            "selvage_node_stall_seconds_total", "Total duration of the node's stalls.",
            [.init(Double(stalls.total) / 1e9)])
        text.gauge("selvage_topology_revision", "Revision of the topology in use on this host.", revision)
        text.counter(
            "selvage_errors_total", "Operations that failed on this host. The log has samples of each kind.",
            DroppedErrors.count)
        text.counter(
            "selvage_questions_refused_total", "Requests to the node that were refused because the queue was full.",
            threads.refused)
        if let status { writeAgreement(status, &text) }
        writeControllers(&text)
        writePackets(&text)
        writeState(&text)
        writeReplication(&text)
        writeTunnels(&text)
        writeUplinks(daemons, &text)
        healthMetrics(&text)
        return text.text
    }

    private func writeAgreement(_ status: ReplicaStatus, _ text: inout MetricsText) {
        text.gauge(
            "selvage_raft_leaderless_seconds", "Seconds since the last contact with a leader; 0 while there is one.",
            [.init(status.leaderlessSeconds ?? 0)])
        text.gauge(
            "selvage_raft_is_leader", "1 on the leader.",
            status.agreement.leader == status.id ? 1 : 0)
        text.gauge("selvage_raft_commit_index", "Index of the last committed log entry.", status.commit)
        text.gauge("selvage_raft_applied_index", "Index of the last applied log entry.", status.applied)
        if let latency = status.writeLatency {
            text.gauge(
                "selvage_raft_log_write_seconds", "Duration of the latest writes to the log.",
                [
                    .init(latency.median / 1000, [("quantile", "0.5")]),
                    .init(latency.p99 / 1000, [("quantile", "0.99")]),
                ])
        }
        text.counter(
            "selvage_peer_dropped_total", "Refused TLS messages and connections between nodes, by reason.",
            [
                .init(status.counters.dropped, ("reason", "too much waits")),
                .init(status.counters.refused, ("reason", "refused connection")),
                .init(status.counters.turnedAway, ("reason", "too many connections")),
                .init(status.counters.malformed, ("reason", "malformed")),
            ])
        text.counter(
            "selvage_api_refusals_total", "Requests that the API refused with 401 or 403, and failed TLS handshakes.",
            refusals.count)
        text.gauge("selvage_alarms", "Active alarms.", status.alarms.count)
        let raised = Dictionary(grouping: replica.alarms.all, by: \.kind)
        text.gauge(
            "selvage_problems", "Problems that selvage status shows, by kind.",
            Alarm.Kind.allCases.map { .init(raised[$0]?.count ?? 0, ("kind", $0.rawValue)) })
    }

    private func writeControllers(_ text: inout MetricsText) {
        let all = runtime.metrics
        func each(_ value: (ControllerMetrics) -> Double) -> [MetricsText.Sample] {
            all.map { .init(value($0), [("controller", $0.name)]) }
        }
        text.counter("selvage_controller_passes_total", "Completed passes of a controller.", each { Double($0.passes) })
        text.counter("selvage_controller_failures_total", "Passes that failed.", each { Double($0.failures) })
        text.counter("selvage_controller_seconds_total", "Duration of passes.", each { $0.duration / .seconds(1) })
        text.counter("selvage_thread_queue_overflows_total", "Jobs that found a queue full.", SerialThread.overflows)
    }

    private func writePackets(_ text: inout MetricsText) {
        let counts = PacketCounts(agent, try? agent.datapath.statistics())
        counts.write(to: &text)
        text.counter(
            "selvage_packets_dropped_total", "Packets that were dropped, by reason.",
            counts.threads.drops.sorted { $0.key.rawValue < $1.key.rawValue }.map {
                .init($0.value, ("reason", $0.key.rawValue))
            })
        text.histogram(
            "selvage_packets_held_seconds", "Time that packets were held during queries to other hosts.",
            [([], counts.threads.heldTime)])
        let exported = exporter.counters
        text.counter("selvage_flow_records_total", "Flow records sent to collectors.", exported.flows)
        text.counter("selvage_flow_record_messages_total", "IPFIX messages sent to collectors.", exported.messages)
        text.counter(
            "selvage_flow_records_lost_total", "Flow records and sampled packets that were lost.", agent.recorder.lost)
        let ports = (try? agent.ports()) ?? []
        text.counter(
            "selvage_port_received_bytes_total", "Bytes received on a datapath port.",
            ports.map { .init($0.status.receivedBytes, ("port", $0.label)) })
        text.counter(
            "selvage_port_sent_bytes_total", "Bytes sent on a datapath port.",
            ports.map { .init($0.status.sentBytes, ("port", $0.label)) })
        text.counter(
            "selvage_port_received_packets_total", "Packets received on a datapath port.",
            ports.map { .init($0.status.receivedPackets, ("port", $0.label)) })
        text.counter(
            "selvage_port_sent_packets_total", "Packets sent on a datapath port.",
            ports.map { .init($0.status.sentPackets, ("port", $0.label)) })
        text.counter(
            "selvage_port_lost_packets_total", "Packets that a port dropped on receipt, or could not send.",
            ports.map { .init($0.status.receiveDrops &+ $0.status.sendErrors, ("port", $0.label)) })
        // Add up all texts that a rule has had: a counter must not fall when the rule is changed.
        var rules: [[String]: (packets: UInt64, bytes: UInt64)] = [:]
        for report in agent.rules() {
            let before = rules[[report.key.list, report.key.rule]] ?? (0, 0)
            rules[[report.key.list, report.key.rule]] = (
                before.packets &+ report.value.packets, before.bytes &+ report.value.bytes
            )
        }
        let told = rules.sorted { $0.key.lexicographicallyPrecedes($1.key) }.prefix(Self.mostRuleMetrics)
        text.counter(
            "selvage_rule_packets_total", "Packets that a rule matched, counted on the ingress host.",
            told.map { .init($0.value.packets, ("list", $0.key[0]), ("rule", $0.key[1])) })
        text.counter(
            "selvage_rule_bytes_total", "Bytes of the packets that a rule matched.",
            told.map { .init($0.value.bytes, ("list", $0.key[0]), ("rule", $0.key[1])) })
    }

    /// Rules in the metrics, at most. `selvage rules` lists all.
    private static let mostRuleMetrics = 4096

    private func writeState(_ text: inout MetricsText) {
        let state = agent.state
        let pools = state.withPorts { $0.pools }
        text.gauge(
            "selvage_state_rows_limit", "Maximum number of flow state entries.",
            [
                .init(StateLimits.connections, ("kind", "connection")),
                .init(StateLimits.translations, ("kind", "translation")),
                .init(StateLimits.learnedEntries, ("kind", "learned")),
            ])
        let (own, translated) = state.countsByTenant
        let topology = agent.topology
        var counts: [MetricsText.Sample] = []
        var refused: [MetricsText.Sample] = []
        for name in topology.tenants {
            let tag = Wire.Tag.tenant(name)
            for (kind, known) in [("connection", own), ("translation", translated)] {
                counts.append(.init(known.counts[tag] ?? 0, ("tenant", name), ("kind", kind)))
                refused.append(.init(known.refused[tag] ?? 0, ("tenant", name), ("kind", kind)))
            }
        }
        text.gauge("selvage_tenant_rows", "Flow state entries created at a tenant's ports on this host.", counts)
        text.counter("selvage_tenant_refused_total", "Flow state entries refused by the tenant's quota.", refused)
        // Tenants may use the same address.
        let routers = Dictionary(topology.routers.keys.map { (Wire.Tag.router($0), $0.description) }) { first, _ in
            first
        }
        let leased = pools.filter { !$0.blocks.isEmpty }.compactMap { pool in
            routers[pool.key.zone].map {
                (pool: pool, labels: [("router", $0), ("address", pool.key.address.description)])
            }
        }
        text.gauge(
            "selvage_translation_ports", "Ports that this host has leased for SNAT.",
            leased.map { .init(Double($0.pool.blocks.count * PortBlock.size), $0.labels) })
        text.gauge(
            "selvage_translation_ports_used", "Connections from this host that use a leased port.",
            leased.map { .init(Double($0.pool.used), $0.labels) })
        guard let journal = flowState.journalStatus else { return }
        text.gauge("selvage_journal_load_seconds", "Time it took to restore the journal.", [.init(journal.loadSeconds)])
        text.gauge(
            "selvage_journal_failed", "1 while the journal can't be written.", journal.problem == nil ? 0 : 1)
    }

    private func writeReplication(_ text: inout MetricsText) {
        ReplicationCounts(flowState).write(to: &text)
        text.histogram(
            "selvage_state_comparing_seconds", "Duration of flow state comparisons.", [([], flowState.comparisons.took)]
        )
        var peers: [(name: String, status: ChannelStatus)] = []
        for record in replica.state.nodes.values.sorted(by: { $0.name < $1.name }) {
            guard let status = flowState.replication.status(of: PeerID(record.id.value)) else { continue }
            peers.append((record.name, status))
        }
        let now = monotonicNanoseconds()
        func each(_ value: (ChannelStatus) -> UInt64) -> [MetricsText.Sample] {
            peers.map { .init(value($0.status), ("peer", $0.name)) }
        }
        text.gauge(
            "selvage_state_peer_silence_seconds", "Seconds since the last datagram from a node.",
            peers.compactMap { peer in
                peer.status.heard.map { .init(now > $0 ? Double(now - $0) / 1e9 : 0, [("peer", peer.name)]) }
            })
        text.gauge("selvage_state_peer_backlog", "Changes waiting to be sent to a node.", each(\.backlog))
        text.gauge(
            "selvage_state_peer_unacknowledged", "Datagrams that a node has not acknowledged yet.",
            each { $0.sent &- $0.acknowledged })
        text.gauge("selvage_state_peer_missing", "Datagrams from a node that are missing.", each { UInt64($0.missing) })
        text.counter("selvage_state_peer_resent_total", "Retransmissions that a node requested.", each(\.counts.resent))
        text.counter(
            "selvage_state_peer_asked_total", "Requests to a node for missing datagrams.", each(\.counts.asked))
        text.counter(
            "selvage_state_peer_forgotten_total",
            "Times that a node fell too far behind, and tables were compared instead.",
            each(\.counts.forgotten))
        text.histogram(
            "selvage_state_peer_acknowledged_seconds", "Time until a node acknowledged flow state entries.",
            peers.map { ([("peer", $0.name)], $0.status.counts.acknowledged) })
    }

    private func writeTunnels(_ text: inout MetricsText) {
        let tunnels = TunnelAnswer.all(self).map { tunnel in
            let labels = [
                ("host", tunnel.host), ("encapsulation", tunnel.encapsulation), ("local", tunnel.local),
                ("remote", tunnel.remote),
            ]
            return (tunnel, labels)
        }
        text.gauge(
            "selvage_tunnel_up", "1 while the tunnel to a host works.",
            tunnels.map { .init($0.0.state == "up" ? 1 : 0, $0.1) })
        text.counter(
            "selvage_tunnel_failures_total", "Times that the tunnel failed.",
            tunnels.map { .init(Double($0.0.failures), $0.1) })
        text.gauge(
            "selvage_tunnel_detection_seconds", "Seconds without a reply after which the tunnel counts as down.",
            tunnels.map { .init($0.0.detectionSeconds, $0.1) })
        text.gauge(
            "selvage_tunnel_encrypted", "1 while the tunnel neither sends nor accepts unencrypted packets.",
            tunnels.map { .init($0.0.encrypted ? 1 : 0, $0.1) })
        text.gauge(
            "selvage_tunnel_key_age_seconds", "Age of the tunnel's outbound key.",
            tunnels.compactMap { tunnel, labels in tunnel.sendingKeySeconds.map { .init($0, labels) } })
    }

    private func writeUplinks(_ daemons: [String: DaemonStatus], _ text: inout MetricsText) {
        text.gauge(
            "selvage_learned_routes", "Destinations that a router learned from all its uplinks.",
            agent.learnedRoutes.sorted { $0.key < $1.key }.map { .init($0.value, ("router", $0.key.description)) })
        let uplinks = UplinkAnswer.all(agent, daemons: daemons)
        text.gauge(
            "selvage_uplink_routes", "Destinations that an uplink of this host learned.",
            uplinks.map { .init($0.routes, ("port", $0.port)) })
        text.gauge(
            "selvage_uplink_announced", "Networks that an uplink of this host announces.",
            uplinks.map { .init($0.announced.count, ("port", $0.port)) })
        text.counter(
            "selvage_uplink_daemon_failures_total", "Unexpected exits of the routing daemon of an uplink of this host.",
            uplinks.map { .init($0.failures, ("port", $0.port)) })
        text.gauge(
            "selvage_bgp_session_up", "1 while the BGP session with an external router is established.",
            uplinks.flatMap { uplink in
                uplink.peers.map {
                    .init($0.state == "established" ? 1 : 0, [("port", uplink.port), ("peer", $0.address)])
                }
            })
    }
}
