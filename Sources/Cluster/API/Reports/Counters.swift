// SPDX-License-Identifier: Apache-2.0
import Agent
import Datapath
import FlowState
import FlowTables
import Gossip
import Simulation

/// Counters of forwarding, which `selvage datapath` shows.
package struct PacketCounts: Counts {
    package let threads: AgentTotals
    private let datapath: DatapathStatistics?
    private let state: StateTable
    private let strangers: UInt64?
    private let trackedPorts: Int

    package init(_ agent: Agent, _ datapath: DatapathStatistics?) {
        (threads, self.datapath, state) = (agent.counters(), datapath, agent.state)
        strangers = datapath.map(agent.strangers)
        trackedPorts = agent.trackedPorts
    }

    private static let packets = Metric.by(
        "outcome", "selvage_datapath_packets_total", "Packets of the datapath, by how they were handled.")
    private static let requests = Metric.by(
        "reason", "selvage_datapath_requests_refused_total", "Requests that the datapath refused, by reason.")
    private static let changes = Metric.by(
        "change", "selvage_flow_changes_total", "Changes to the flows of the datapath, by kind.")
    private static let held = Metric.by(
        "outcome", "selvage_packets_held_total", "Packets held for a query to other hosts, and released by an answer.")
    private static let parked = Metric.by(
        "outcome", "selvage_packets_parked_total", "Packets that had to wait for a neighbor's MAC, by outcome.")
    private static let stored = Metric.by("kind", "selvage_state_rows", "Rows of flow state on this host.")
    private static let refused = Metric.by(
        "kind", "selvage_state_refused_total",
        "Rows refused because the table was full or the tenant's share was used up.")

    package static let counters: [Counter<Self>] = [
        Counter("flow hits", { $0.datapath?.hits }, packets("flow"), help: "Packets that matched a flow."),
        Counter("flow misses", { $0.datapath?.misses }, packets("simulation"), help: "Packets that matched no flow."),
        Counter(
            "upcalls lost", { $0.datapath?.lost }, packets("lost"),
            help: "Packets lost before their simulation: a queue was full, or their port exceeded its share."),
        Counter("upcall overflows", { $0.datapath?.overflows }, help: "Times that the queue of upcalls overflowed."),
        Counter(
            "malformed", { $0.datapath?.malformed }, packets("malformed"),
            help: "Packets dropped for an invalid checksum or segmentation record."),
        Counter(
            "mirror copies lost", { $0.threads.lostCopies },
            Metric(
                "selvage_mirror_copies_lost_total",
                "Mirror copies beyond the limit for one packet, counted for the first packet of a flow.")),
        Counter(
            "floods dropped", { $0.datapath?.droppedFloods },
            Metric(
                "selvage_datapath_floods_dropped_total",
                "Floods to many ports that were dropped because too many were waiting.")),
        Counter(
            "tunnel packets of strangers", { $0.strangers },
            Metric("selvage_tunnel_strangers_total", "Tunnel packets dropped because their source is no host.")),
        Counter(
            "encrypted packets refused", { $0.datapath?.unauthentic },
            Metric("selvage_tunnel_refused_total", "Packets at the port of encrypted tunnels that weren't authentic.")),
        Counter(
            "encrypted packets replayed", { $0.datapath?.replayed },
            Metric(
                "selvage_tunnel_replayed_total",
                "Encrypted packets whose sequence number was seen before, or is too old.")),
        Counter(
            "held for state", { $0.threads.held }, held("held"),
            help: "Packets that waited while other hosts were queried for their connection."),
        Counter(
            "known elsewhere", { $0.threads.released }, held("known elsewhere"),
            help: "Held packets whose connection another host knew."),
        Counter(
            "held for a port that may come", { $0.threads.strays },
            Metric("selvage_packets_stray_total", "Packets from tunnels, held because their port isn't bound here yet.")
        ),
        Counter(
            "refused", { $0.datapath?.refused }, requests("refused"),
            help: "Requests that the kernel refused. Each is a bug of Selvage."),
        Counter(
            nil, { $0.datapath?.overlapping }, requests("another flow holds its packets"),
            help: "Flows rejected because an existing flow matches their packets. This does no harm."),
        Counter(
            nil, { $0.datapath?.lostRefusals }, requests("not heard for want of room"),
            help: "Times that the kernel's refusals were lost because the socket's buffer was full."),
        Counter(
            nil, { UInt64($0.state.count) }, stored("learned"),
            help: "Learned MACs and neighbors on this host, unreachable neighbors included."),
        Counter(
            "not learned, full", { $0.state.refused }, refused("learned"),
            help: "MACs and neighbors not learned because a limit was reached."),
        Counter("flows", { $0.datapath?.flows }, Metric("selvage_datapath_flows", "Flows in the datapath.")),
        Counter("masks", { $0.datapath?.masks }, Metric("selvage_datapath_masks", "Masks in the datapath.")),
        Counter(
            "simulated", { $0.threads.simulated },
            Metric("selvage_packets_simulated_total", "Packets that were simulated.")),
        Counter("installed", { $0.threads.installed }, changes("installed"), help: "Flows installed in the datapath."),
        Counter(
            "replaced", { $0.threads.replaced }, changes("replaced"),
            help: "Flows replaced because the topology or the state changed."),
        Counter("expired", { $0.threads.expired }, changes("expired"), help: "Flows removed because they were idle."),
        Counter("parked", { $0.threads.parked }, parked("parked"), help: "Packets that waited for a neighbor's MAC."),
        Counter(
            "parking full", { $0.threads.parkingFull }, parked("no room"),
            help: "Packets that found no room to wait for a neighbor's MAC."),
        Counter(
            "flow table full", { $0.threads.tableFull }, changes("no room"),
            help: "Flows not installed because the table was full, or they depended on too many objects."),
        Counter(
            "over the tenant's share of flows", { $0.threads.overFlowShare }, changes("over share"),
            help: "Flows not installed because their tenant had reached its limit `flows`."),
        Counter(
            "rate limited", { $0.threads.rateLimited },
            Metric("selvage_packets_rate_limited_total", "Replies and errors over their rate limit.")),
        Counter("from unbound ports", { $0.threads.unbound }, help: "Packets from interfaces without a virtual port."),
        Counter(
            "connections", { UInt64($0.state.connectionCount.count) }, stored("connection"),
            help: "Tracked connections on this host."),
        Counter(
            "ports tracked in the datapath", { UInt64($0.trackedPorts) },
            Metric("selvage_datapath_tracked_ports", "Ports whose new connections the datapath may track.")),
        Counter(
            "connections refused, full", { $0.state.connectionCount.refused }, refused("connection"),
            help: "Connections not tracked because the table was full or the tenant's share was used up."),
        Counter(
            "ended addresses forgotten, full", { $0.state.endingsForgotten },
            help: "Addresses of deleted ports whose connections other hosts could bring back."),
        Counter(
            "translations", { UInt64($0.state.translationCount.count) }, stored("translation"),
            help: "Translated connections on this host."),
        Counter(
            "translations refused, full", { $0.state.translationCount.refused }, refused("translation"),
            help: "Translations refused because the table was full or the tenant's share was used up."),
        Counter(
            "ports not found at once", { $0.state.withPorts { $0.shortages } },
            Metric("selvage_translation_ports_missed_total", "Packets for whose translation no leased port was free.")),
        Counter("rules logged", { $0.threads.logged }, help: "Log lines that rules wrote."),
        Counter(
            "rules not logged, too many", { $0.threads.unlogged }, help: "Log lines over the rate limit of their rule."),
        Counter(
            "rules not logged, over the tenant's share", { $0.threads.overLogShare },
            help: "Log lines over the limit `logLines` of their tenant."),
    ]
}

/// Counters of the replication of flow state, which `selvage state peers` shows.
package struct ReplicationCounts: Counts {
    private let port: StatePortCounters
    private let replication: ReplicationCounters
    private let streamed: (sent: UInt64, dropped: UInt64)
    private let compared: UInt64
    private let differed: UInt64
    let journal: JournalStatus?

    package init(_ source: any ReplicationSource) {
        (port, replication, journal) = (source.port.counters, source.replication.counters, source.journalStatus)
        streamed = source.stream.counts
        (compared, differed, _) = source.comparisons
    }

    private static let datagrams = Metric.by(
        "way", "selvage_state_datagrams_total", "Datagrams that replicate flow state.")
    private static let dropped = Metric.by(
        "reason", "selvage_state_datagrams_dropped_total", "Datagrams of flow state that were dropped, by reason.")
    private static let queries = Metric.by(
        "outcome", "selvage_state_questions_total", "Queries between hosts for the connection of a packet.")
    private static let comparisons = Metric.by(
        "outcome", "selvage_state_compared_total", "Comparisons of flow state with other nodes.")
    private static let journalRows = Metric.by(
        "outcome", "selvage_journal_rows_total", "Rows for the journal, written or dropped.")

    package static let counters: [Counter<Self>] = [
        Counter(
            "datagrams sent", { $0.port.sent }, datagrams("sent"),
            help: "Datagrams of connection state sent to other nodes."),
        Counter(
            "not sent", { $0.port.unsent }, dropped("not sent"),
            help: "Datagrams not sent: the key or the peer's address was missing, or the kernel refused."),
        Counter(
            "datagrams received", { $0.port.received }, datagrams("received"),
            help: "Authentic datagrams from other nodes."),
        Counter(
            "sent over TLS as well", { $0.streamed.sent }, datagrams("sent over TLS"),
            help: "Datagrams also sent over TLS, because UDP didn't get through."),
        Counter(
            "without room for TLS", { $0.streamed.dropped }, dropped("no room for TLS"),
            help: "Datagrams dropped because too many waited to go over TLS."),
        Counter(
            "dropped by the kernel, strangers' or without room", { $0.port.refused }, dropped("by the kernel"),
            help: "Datagrams that the kernel dropped: wrong length, unknown sender, or a full socket buffer."),
        Counter(
            "of strangers", { $0.port.strangers }, dropped("stranger"),
            help: "Datagrams with an unknown secret, or from an unknown node or start of a node."),
        Counter("forged", { $0.port.forged }, dropped("forged"), help: "Datagrams that failed authentication."),
        Counter(
            "replayed", { $0.port.replayed }, dropped("replayed"),
            help: "Authentic datagrams that were received before."),
        Counter(
            "malformed", { $0.port.malformed &+ $0.replication.malformed }, dropped("malformed"),
            help: "Datagrams with a wrong length, version or content."),
        Counter(
            "bytes told", { $0.replication.bytes },
            Metric("selvage_state_told_bytes_total", "Bytes of rows sent to other nodes.")),
        Counter(
            "pushed ahead of a packet", { $0.replication.pushed },
            Metric("selvage_state_pushed_total", "Rows sent ahead of the packet that created them.")),
        Counter(
            "asked others for a packet", { $0.replication.wanted }, queries("asked"),
            help: "Queries of this host for the connection of a packet."),
        Counter(
            "asked by others, and known", { $0.replication.found }, queries("answered"),
            help: "Queries of other hosts that this host could answer."),
        Counter(
            "askers forgotten for want of room", { $0.replication.forgottenRequesters },
            queries("asker forgotten for want of room"),
            help: "Queries for unknown connections that weren't remembered. Their hosts get no early notice."),
        Counter("tables compared", { $0.compared }, help: "Completed comparisons of flow state with other nodes."),
        Counter(
            nil, { $0.compared &- $0.differed }, comparisons("equal"), help: "Comparisons that found equal tables."),
        Counter(
            "of those differed", { $0.differed }, comparisons("differed"),
            help: "Comparisons that found a difference."),
        Counter(
            "journal rows read", { $0.journal.map { UInt64($0.loaded) } },
            Metric("selvage_journal_loaded_rows", "Rows restored from the journal at the start.")),
        Counter(
            "journal rows written", { $0.journal?.written }, journalRows("written"),
            help: "Rows written to `flowstate.db`."),
        Counter(
            "journal rows dropped", { $0.journal?.dropped }, journalRows("dropped"),
            help: "Rows not written because too many waited."),
    ]
}
