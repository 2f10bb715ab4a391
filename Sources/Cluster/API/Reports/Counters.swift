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
    private let barriers: BarrierCounters

    package init(_ agent: Agent, _ datapath: DatapathStatistics?) {
        (threads, self.datapath, state) = (agent.counters(), datapath, agent.state)
        strangers = datapath.map(agent.strangers)
        (trackedPorts, barriers) = (agent.trackedPorts, agent.barrierCounters)
    }

    private static let packets = Metric.by(
        "outcome", "selvage_datapath_packets_total", "Packets that the datapath received, by outcome.")
    private static let requests = Metric.by(
        "reason", "selvage_datapath_requests_refused_total", "Requests that the datapath refused, by reason.")
    private static let changes = Metric.by(
        "change", "selvage_flow_changes_total", "Datapath flow table changes, by kind.")
    private static let held = Metric.by(
        "outcome", "selvage_packets_held_total",
        "Packets queued during a connection state query to other hosts, by outcome.")
    private static let parked = Metric.by(
        "outcome", "selvage_packets_parked_total", "Packets that needed ARP or NDP resolution, by outcome.")
    private static let stored = Metric.by("kind", "selvage_state_rows", "Flow state entries on this host, by kind.")
    private static let refused = Metric.by(
        "kind", "selvage_state_refused_total",
        "Flow state entries not created because the table was full or a quota was reached.")

    package static let counters: [Counter<Self>] = [
        Counter("flow hits", { $0.datapath?.hits }, packets("flow"), help: "Packets that matched a flow."),
        Counter(
            "flow misses", { $0.datapath?.misses }, packets("simulation"),
            help: "Packets that matched no flow and caused an upcall."),
        Counter(
            "upcalls lost", { $0.datapath?.lost }, packets("lost"),
            help: "Upcalls dropped because a queue was full or their port exceeded its fair share."),
        Counter("upcall overflows", { $0.datapath?.overflows }, help: "Times that the upcall queue overflowed."),
        Counter(
            "malformed", { $0.datapath?.malformed }, packets("malformed"),
            help: "Packets dropped for an invalid checksum or invalid segmentation offload (GSO) metadata."),
        Counter(
            "mirror copies lost", { $0.threads.lostCopies },
            Metric(
                "selvage_mirror_copies_lost_total",
                "Mirror copies dropped by the per-packet limit. Only the first packet of a flow is counted.")),
        Counter(
            "floods dropped", { $0.datapath?.droppedFloods },
            Metric(
                "selvage_datapath_floods_dropped_total",
                "Packets to be flooded to many ports that were dropped because the flood queue was full.")),
        Counter(
            "tunnel packets of strangers", { $0.strangers },
            Metric("selvage_tunnel_strangers_total", "Tunnel packets dropped because their source address is unknown.")),
        Counter(
            "encrypted packets refused", { $0.datapath?.unauthentic },
            Metric("selvage_tunnel_refused_total", "Encrypted tunnel packets that failed authentication.")),
        Counter(
            "encrypted packets replayed", { $0.datapath?.replayed },
            Metric(
                "selvage_tunnel_replayed_total",
                "Encrypted tunnel packets dropped by replay protection: duplicate or outdated sequence number.")),
        Counter(
            "held for state", { $0.threads.held }, held("held"),
            help: "Packets queued while other hosts were queried for their connection state."),
        Counter(
            "known elsewhere", { $0.threads.released }, held("known elsewhere"),
            help: "Queued packets released because another host had their connection state."),
        Counter(
            "held for a port that may come", { $0.threads.strays },
            Metric(
                "selvage_packets_stray_total",
                "Tunnel packets queued because their port isn't bound on this host yet, as during a migration.")
        ),
        Counter(
            "refused", { $0.datapath?.refused }, requests("refused"),
            help: "Datapath requests that the kernel rejected. Each indicates a bug in Selvage."),
        Counter(
            nil, { $0.datapath?.overlapping }, requests("another flow holds its packets"),
            help: "Flows rejected because they overlap an existing flow. This is harmless."),
        Counter(
            nil, { $0.datapath?.lostRefusals }, requests("not heard for want of room"),
            help: "Times that netlink error replies were lost because the socket buffer was full."),
        Counter(
            nil, { UInt64($0.state.count) }, stored("learned"),
            help: "Learned MACs and neighbors on this host, unreachable neighbors included."),
        Counter(
            "not learned, full", { $0.state.refused }, refused("learned"),
            help: "MACs and neighbors not learned because a limit was reached."),
        Counter("flows", { $0.datapath?.flows }, Metric("selvage_datapath_flows", "Flows in the datapath.")),
        Counter(
            "masks", { $0.datapath?.masks }, Metric("selvage_datapath_masks", "Distinct flow masks in the datapath.")),
        Counter(
            "simulated", { $0.threads.simulated },
            Metric("selvage_packets_simulated_total", "Upcalls whose path through the topology was simulated.")),
        Counter("installed", { $0.threads.installed }, changes("installed"), help: "Flows installed in the datapath."),
        Counter(
            "replaced", { $0.threads.replaced }, changes("replaced"),
            help: "Flows replaced because the topology or the state changed."),
        Counter("expired", { $0.threads.expired }, changes("expired"), help: "Flows removed because they were idle."),
        Counter("parked", { $0.threads.parked }, parked("parked"), help: "Packets queued for ARP or NDP resolution."),
        Counter(
            "parking full", { $0.threads.parkingFull }, parked("no room"),
            help: "Packets dropped because the queue for ARP or NDP resolution was full."),
        Counter(
            "flow table full", { $0.threads.tableFull }, changes("no room"),
            help: "Flows not installed because the table was full, or they depended on too many objects."),
        Counter(
            "over the tenant's share of flows", { $0.threads.overFlowShare }, changes("over share"),
            help: "Flows not installed because their tenant had reached its `flows` quota."),
        Counter(
            "rate limited", { $0.threads.rateLimited },
            Metric(
                "selvage_packets_rate_limited_total",
                "ICMP errors, replies, DNS queries and address announcements dropped by a rate limit.")),
        Counter("from unbound ports", { $0.threads.unbound }, help: "Packets from interfaces without a virtual port."),
        Counter(
            "connections", { UInt64($0.state.connectionCount.count) }, stored("connection"),
            help: "Tracked connections on this host."),
        Counter(
            "ports tracked in the datapath", { UInt64($0.trackedPorts) },
            Metric("selvage_datapath_tracked_ports", "Ports whose new connections the datapath may track.")),
        Counter(
            "conntrack entries restored", { $0.barriers.restoredEntries },
            help: "Entries restored from replicated records, after a migration, a restart or a flush."),
        Counter(
            "conntrack restore milliseconds", { $0.barriers.closedNanoseconds / 1_000_000 },
            help: "Total time for which restores have held the packets of unknown connections."),
        Counter(
            "conntrack restores timed out", { $0.barriers.timeouts },
            help: "Restores that went on without a host's answer. That host's youngest connections may have been lost."),
        Counter(
            "conntrack flushes", { $0.barriers.flushes },
            help: "Times that another program flushed the conntrack table."),
        Counter(
            "connections refused, full", { $0.state.connectionCount.refused }, refused("connection"),
            help: "Connections not tracked because the table was full or a quota was reached."),
        Counter(
            "ended addresses forgotten, full", { $0.state.endingsForgotten },
            help: """
                Tombstones for deleted ports' addresses that were evicted early because the table was full. \
                Replication may restore stale connections of those addresses.
                """),
        Counter(
            "translations", { UInt64($0.state.translationCount.count) }, stored("translation"),
            help: "NAT mappings on this host."),
        Counter(
            "translations refused, full", { $0.state.translationCount.refused }, refused("translation"),
            help: "NAT mappings not created because the table was full or a quota was reached."),
        Counter(
            "ports not found at once", { $0.state.withPorts { $0.shortages } },
            Metric(
                "selvage_translation_ports_missed_total",
                "SNAT port allocations that found this host's leased port blocks full or nearly full.")),
        Counter("rules logged", { $0.threads.logged }, help: "Log lines that rules wrote."),
        Counter(
            "rules not logged, too many", { $0.threads.unlogged },
            help: "Log lines suppressed by their rule's rate limit."),
        Counter(
            "rules not logged, over the tenant's share", { $0.threads.overLogShare },
            help: "Log lines suppressed by their tenant's `logLines` quota."),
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
        "way", "selvage_state_datagrams_total", "Flow state replication datagrams, by direction.")
    private static let dropped = Metric.by(
        "reason", "selvage_state_datagrams_dropped_total", "Dropped flow state replication datagrams, by reason.")
    private static let queries = Metric.by(
        "outcome", "selvage_state_questions_total", "Connection state queries between hosts, by outcome.")
    private static let comparisons = Metric.by(
        "outcome", "selvage_state_compared_total", "Comparisons of flow state with other nodes.")
    private static let journalRows = Metric.by(
        "outcome", "selvage_journal_rows_total", "Flow state entries for the on-disk journal, by outcome.")

    package static let counters: [Counter<Self>] = [
        Counter(
            "datagrams sent", { $0.port.sent }, datagrams("sent"),
            help: "Flow state replication datagrams sent to other nodes."),
        Counter(
            "not sent", { $0.port.unsent }, dropped("not sent"),
            help: "Datagrams not sent: the key or the peer's address was missing, or the kernel returned an error."),
        Counter(
            "datagrams received", { $0.port.received }, datagrams("received"),
            help: "Authenticated replication datagrams received from other nodes."),
        Counter(
            "sent over TLS as well", { $0.streamed.sent }, datagrams("sent over TLS"),
            help: "Datagrams also sent over TLS, because UDP didn't get through."),
        Counter(
            "without room for TLS", { $0.streamed.dropped }, dropped("no room for TLS"),
            help: "Datagrams dropped because the TLS fallback queue was full."),
        Counter(
            "dropped by the kernel, strangers' or without room", { $0.port.refused }, dropped("by the kernel"),
            help: "Datagrams that the kernel dropped: wrong length, unknown sender, or a full socket buffer."),
        Counter(
            "of strangers", { $0.port.strangers }, dropped("stranger"),
            help: "Datagrams from an unknown source: the secret, the node or its start number wasn't recognized."),
        Counter("forged", { $0.port.forged }, dropped("forged"), help: "Datagrams that failed authentication."),
        Counter(
            "replayed", { $0.port.replayed }, dropped("replayed"),
            help: "Authenticated datagrams dropped by replay protection."),
        Counter(
            "malformed", { $0.port.malformed &+ $0.replication.malformed }, dropped("malformed"),
            help: "Datagrams with a wrong length, version or content."),
        Counter(
            "bytes told", { $0.replication.bytes },
            Metric("selvage_state_told_bytes_total", "Bytes of flow state replicated to other nodes.")),
        Counter(
            "pushed ahead of a packet", { $0.replication.pushed },
            Metric(
                "selvage_state_pushed_total",
                "Datagrams that replicated new flow state before its packet was forwarded, one per peer.")),
        Counter(
            "asked others for a packet", { $0.replication.wanted }, queries("asked"),
            help: "Connection state queries sent to other hosts."),
        Counter(
            "asked by others, and known", { $0.replication.found }, queries("answered"),
            help: "Connection state queries from other hosts that matched an entry on this host."),
        Counter(
            "askers forgotten for want of room", { $0.replication.forgottenRequesters },
            queries("asker forgotten for want of room"),
            help: """
                Queries for unknown connections whose requester wasn't recorded because the table was full. The \
                requester learns of the connection through regular replication instead.
                """),
        Counter("tables compared", { $0.compared }, help: "Completed comparisons of flow state with other nodes."),
        Counter(
            nil, { $0.compared &- $0.differed }, comparisons("equal"),
            help: "Flow state comparisons that found both nodes in sync."),
        Counter(
            "of those differed", { $0.differed }, comparisons("differed"),
            help: "Flow state comparisons that found a difference."),
        Counter(
            "journal rows read", { $0.journal.map { UInt64($0.loaded) } },
            Metric("selvage_journal_loaded_rows", "Flow state entries restored from the journal at startup.")),
        Counter(
            "journal rows written", { $0.journal?.written }, journalRows("written"),
            help: "Flow state entries written to `flowstate.db`."),
        Counter(
            "journal rows dropped", { $0.journal?.dropped }, journalRows("dropped"),
            help: "Flow state entries not written because the journal's queue was full."),
    ]
}
