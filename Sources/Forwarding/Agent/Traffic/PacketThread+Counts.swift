// SPDX-License-Identifier: Apache-2.0
import Datapath
import Fabric
import FlowState
import FlowTables
import Simulation
import Topology
import Wire

/// The sums that the packets of a flow add to.
struct FlowAccount {
    var tally: Tally
    /// See ``TrafficPattern/isOngoing``.
    var isOngoing: Bool
    /// Whether the packets pass without connection tracking. Only the flow's first packet then tells their client and service.
    var isUntracked: Bool
    /// The resolved names that the flow's new connections renew; 0: none. An optional would take another word in each flow.
    var namesTag = Tag(bits: 0)
}

/// Counts every packet once: at its upcall, or by the counters of its flow. These are read each second, and before the
/// flow ends or gets another fate.
extension PacketThread {
    /// The account of the last simulation; `nil` if another flow or host counts its packets.
    func account(for key: FlowKey, _ mask: FlowMask) -> FlowAccount? {
        var from: PortIndex?
        if case .exterior(let port)? = epoch.ingress(key.inPort), !isArrival(key) { from = port }
        if from == nil, simulator.verdict.drop == nil || key.tunnelID == UInt64(TunnelKeys.probe) { return nil }
        if case .lookUp? = simulator.verdict.tracking?.atSender { return nil }
        let isTranslated = simulator.isSourceTranslated
        let hasState = !simulator.verdict.connections.isEmpty || !simulator.verdict.translations.isEmpty
        let isUntracked = simulator.verdict.drop == nil && simulator.verdict.tracking == nil && !hasState
        let continues =
            simulator.verdict.tracking?.role ?? .opening != .opening
            || key.tcpFlags & mask.bits.tcpFlags & TCPFlags.ack != 0 || hasState && !simulator.verdict.beginsConnection
            || isUntracked && key.looksLikeReply
        var account = FlowAccount(
            tally: counts.tally(of: simulator.verdict, from: from, isSourceTranslated: isTranslated, epoch.fabric),
            isOngoing: simulator.verdict.drop == nil && continues, isUntracked: isUntracked)
        if let tag = simulator.verdict.namesTag, simulator.verdict.drop == nil { account.namesTag = tag }
        return account
    }

    /// Counts a query by TCP that the simulator has just blocked.
    func countBlockedQuery(_ question: NameQuestion, at port: PortIndex) {
        let tally = counts.tally(of: simulator.verdict, from: port, isSourceTranslated: false, epoch.fabric)
        guard let sender = tally.sender else { return }
        let (amount, client) = (Amount(packets: 1, bytes: UInt64(question.query.encoded().count)), question.client)
        let pattern = TrafficPattern(
            etherType: client.address.family == .ipv4 ? EtherType.ipv4 : EtherType.ipv6, ipProtocol: IPProtocol.tcp,
            source: client.address, destination: client.serverAddress, port: DNSQuery.port,
            blockedName: simulator.verdict.blockedName)
        tally.add(amount)
        trafficLog.add(amount, pattern, tally.fate, from: sender, now: now)
    }

    /// Counts the packet that was simulated last.
    func countPacket(_ key: FlowKey, length: Int) {
        guard let account = account(for: key, .exact) else { return }
        add(
            Amount(packets: 1, bytes: UInt64(length)), to: account, key, .exact,
            blockedName: simulator.verdict.blockedName)
    }

    /// Reads the counters of up to ``AgentLimits/flowsPerStep`` flows, and reports their use to their connections.
    func refresh(_ ids: [FlowID], _ thread: any DatapathThread) {
        if ids.isEmpty { return }
        thread.statistics(of: ids, take)
        if !stateful.isEmpty { keepConnections(of: ids, thread) }
    }

    /// Counts what a flow carried since it was last read.
    func settle(_ id: FlowID, removing: Bool, _ thread: any DatapathThread) {
        if let statistics = thread.statistics(of: id, removing: removing) { take(id, statistics) }
    }

    /// Leaves out what a flow carried before this run.
    func startCounting(_ id: FlowID, at statistics: FlowStatistics) {
        flows.setStatistics(statistics, of: id)
        _ = counted?.claim(Amount(packets: statistics.packets, bytes: statistics.bytes), of: id, hasRestarted: true)
    }

    private func take(_ id: FlowID, _ statistics: FlowStatistics) {
        guard let (slot, before) = flows.setStatistics(statistics, of: id), statistics != before else { return }
        let record = flows[slot]
        guard let account = record.account else { return }
        let hasRestarted = statistics.packets < before.packets || statistics.bytes < before.bytes
        var more = Amount(packets: statistics.packets, bytes: statistics.bytes)
        if let counted {
            more = counted.claim(more, of: id, hasRestarted: hasRestarted)
        } else if !hasRestarted {
            more = Amount(packets: more.packets - before.packets, bytes: more.bytes - before.bytes)
        }
        if more.packets > 0 { add(more, to: account, record.sample, flows.mask(of: record)) }
    }

    private func add(
        _ amount: Amount, to account: FlowAccount, _ key: FlowKey, _ mask: FlowMask, blockedName: String? = nil
    ) {
        account.tally.add(amount)
        if account.namesTag.bits != 0 {
            var newEntries = NewLogEntries()
            state.renewNames(account.namesTag, now: now, newEntries: &newEntries)
            replicate(newEntries, news: [])
        }
        let fate = account.tally.fate
        guard let sender = account.tally.sender, Self.isWorthLogging(key, fate.drop) else { return }
        var pattern = TrafficPattern(key, mask, isOngoing: account.isOngoing, isUntracked: account.isUntracked)
        pattern.blockedName = blockedName
        trafficLog.add(amount, pattern, fate, from: sender, now: now)
    }

    /// Machines send ARP and multicasts all the time. These matter only if their sender is at fault.
    private static func isWorthLogging(_ key: FlowKey, _ drop: DropReason?) -> Bool {
        switch drop {
        case .consumed?: false
        case .spoofedMAC?, .spoofedAddress?, .rogueServer?, .portDisabled?, .bridgeDisabled?, .vlanNotAllowed?: true
        default: !key.etherDestination.isGroup && (drop != nil || key.etherType != EtherType.arp)
        }
    }
}
