// SPDX-License-Identifier: Apache-2.0

/// Bounds of the forwarding engine. Bounds for one port keep it from using up what all need. ``AgentCounters`` counts refusals.
package enum AgentLimits {
    /// Ports whose MTU a host reports to the others. They share a table with the results of health checks.
    static let reportedMTUs = 256
    /// Flows of one packet thread. Beyond them, packets are still forwarded, one by one.
    package static let flowsPerThread = 200_000
    /// Flows of one port, while more than half of the table is in use.
    package static let flowsPerPort = flowsPerThread / 4
    /// Time without packets after which a flow is removed.
    package static let idleNanoseconds: UInt64 = 10_000_000_000
    /// The same for a flow that carried a TCP FIN.
    package static let idleEndedNanoseconds: UInt64 = 4_000_000_000
    /// The same for a flow that carried a TCP reset.
    package static let idleResetNanoseconds: UInt64 = 1_000_000_000
    /// Upcalls for tracked connections, a second and at once, beyond which a port is busy.
    static let (trackedUpcallsPerSecond, trackedUpcallBurst) = (20, 200)
    /// Time for which it stays busy.
    static let busyNanoseconds: UInt64 = 60_000_000_000
    /// Refused connections a second beyond which a port is taken for flooded.
    static let refusalsPerSecond = 200
    /// Flows a second for single connections of a flood. They most likely go to those with the most packets.
    static let floodFlowsPerSecond = 4
    /// Flows that are removed in one go, before packets get their turn.
    package static let removedAtOnce = 512
    /// Time that a packet thread spends on its backlog before packets get at least as much.
    static let sliceNanoseconds: UInt64 = 1_000_000
    /// Flows that it handles between two looks at the clock.
    static let flowsPerStep = 32
    /// Reading flow counters takes at most this fraction of a packet thread's time: one part in so many.
    package static let expiryShare: UInt64 = 25
    /// Minimum time between two readings of the flow counters.
    package static let expiryIntervalNanoseconds: UInt64 = 1_000_000_000
    /// Packets that wait for one neighbor.
    package static let parkedPerNeighbor = 16
    /// Packets that wait on one packet thread.
    package static let parkedPerThread = 1024
    /// Time between two queries for a neighbor while packets wait.
    package static let askIntervalNanoseconds: UInt64 = 1_000_000_000
    /// Unanswered queries after which a neighbor counts as unreachable (RFC 4861: MAX_UNICAST_SOLICIT).
    package static let asks = 3
    /// Neighbors that are queried at the same time.
    package static let queriesPerThread = 4096
    /// The same for neighbors behind one router port.
    package static let queriesPerPort = 256
    /// ICMP errors a second towards one port.
    package static let errorsPerSecond = 1000
    /// Answers (ARP, ND, echo) a second towards one port.
    package static let answersPerSecond = 20_000
    /// Forwarded DNS queries and metadata requests a second, for each port and packet thread.
    package static let questionsPerSecond = 5000
    /// Rows of resolved names that the DNS replies for one port may store or renew per second.
    package static let nameRowsPerSecond = 100_000
    /// TCP connections for DNS and metadata, of a port and of a host. A new one replaces the one unused for longest.
    static let (bridgeConnectionsPerPort, bridgeConnections) = (32, 2048)
    /// Unanswered questions of such a connection. Beyond them, further data waits.
    static let openNameQuestions = 64
    /// Unacknowledged bytes of answers of such a connection. Beyond them, it is reset.
    static let nameAnswerBytes = 131_072
    /// Length of the head of a request for metadata.
    static let metadataRequestBytes = 4096
    /// Ports of one change whose machines' addresses are announced.
    static let announcedMachines = 64
    /// Containers whose announcements wait to be sent.
    static let queuedAnnouncements = 256
    /// Messages that wait for one packet thread, and the tags of their invalidations. See ``Mailbox``.
    static let (mailboxMessages, mailboxTags) = (65_536, 1_048_576)
    /// Attempts to decide a packet, if other packets keep taking its translation port.
    package static let translationAttempts = 4
    /// Time for which the server's node checks each fragmented request of a UDP session without a reply.
    static let youngSessionNanoseconds: UInt64 = 10_000_000_000
    /// Time after which an unused block of translation ports is returned.
    package static let idlePortsNanoseconds: UInt64 = 300_000_000_000
    /// The same while all blocks of the address are taken.
    package static let scarcePortsNanoseconds: UInt64 = 10_000_000_000
    /// The same for ports that were leased for lending. By then, all hosts have forgotten the block that they were lent in.
    static let unlentPortsNanoseconds: UInt64 = 60_000_000_000
    /// Time before further blocks of an exhausted address are requested.
    package static let exhaustedNanoseconds: UInt64 = 5_000_000_000
    /// Addresses of one rule for which a host requests ports ahead of need.
    package static let preparedAddresses = 4
    /// Minimum time between two changes of learned routes.
    package static let routesPauseNanoseconds: UInt64 = 10_000_000
    /// Changed routes that are looked up among the flows one by one. If there are more, all flows of their routers are re-evaluated.
    package static let routesInvalidatedOneByOne = 2048
    /// Log lines a second, for each rule.
    package static let logsPerRule = 20
    /// Packets of one thread that wait for another host's state of their connection.
    package static let heldPerThread = 1024
    /// The same for one port.
    package static let heldPerPort = 256
    /// Maximum time that such a packet waits for a host that doesn't reply. A busy one may take that long.
    package static let heldNanoseconds: UInt64 = 500_000_000
    /// Time that gossip may take to resume with a host whose tunnel is up again. An idle peer sends once a second.
    static let gossipRecoveryNanoseconds: UInt64 = 2_000_000_000
    /// Number of times that a packet may wait within that time: each translation and each filter on its path may need other state.
    package static let heldTimes = 8
    /// Queries for missing state, a second and packet thread.
    package static let wantsPerSecond = 2000
    /// Time before the same state is queried again. TCP first retransmits after a second (RFC 6298), so a retransmission causes a new
    /// query.
    package static let unknownStateNanoseconds: UInt64 = 500_000_000
    /// Connections that are remembered as unknown to all hosts.
    package static let unknownStates = 8192
    /// Time that a packet by tunnel is held if its port isn't here. The port may be moving to this host.
    package static let strayNanoseconds: UInt64 = 50_000_000
    /// Such packets of one thread.
    package static let straysPerThread = 4096
    /// Such packets for one port.
    package static let straysPerPort = 1024
    /// Time for which a moved port's old host accepts frames from its interface. Hosts adopt a move a few milliseconds apart, and opening
    /// an interface takes about 10 ms.
    package static let lingerNanoseconds: UInt64 = 200_000_000
    /// Addresses of routers that wait to be announced. Neighbors learn further ones when their entries expire.
    package static let announcedAddresses = 8192
    /// Claims of segment ports that wait for the node, which takes them twenty times a second.
    package static let segmentClaims = 4096
    /// Generated packets may cause further ones up to this depth.
    package static let generations = 4
    /// Packets that take more steps of rule evaluation count against their tenant's share.
    static let freeRuleSteps = 8192
    /// That share, in steps a second on each packet thread. A tenth may be used at once.
    static let ruleStepsPerSecond: UInt64 = 10_000_000
    /// Tags that a packet thread remembers for fragments without flows. Beyond them, it starts afresh.
    static let tagsOfFragments = 65_536
    /// Distinct tags of one flow. A flow with more isn't installed.
    package static let tagsPerFlow = 512
}
