// SPDX-License-Identifier: Apache-2.0
import Datapath
import FlowState
import FlowTables
import Simulation
import Wire

/// The packets that flows of an earlier run carried. They tell whether a connection went on while no node ran, or expired.
struct InheritedUse {
    /// Counters of flows that carried any packet, by the tuple that they match.
    private var used: [ConnectionTuple: FlowStatistics] = [:]

    init(_ flows: [InheritedFlow]) {
        for flow in flows where flow.key.etherType == EtherType.ipv4 || flow.key.etherType == EtherType.ipv6 {
            let key = flow.key
            let tuple = ConnectionTuple(
                source: key.ipSource, destination: key.ipDestination, sourcePort: key.sourcePort,
                destinationPort: key.destinationPort, ipProtocol: key.ipProtocol)
            if flow.statistics.usedNanoseconds > used[tuple]?.usedNanoseconds ?? 0 { used[tuple] = flow.statistics }
        }
    }

    /// Whether all connections that a flow's verdict would begin are within their lifetimes. A connection without any counted
    /// packet has no known age, and counts as expired.
    func keepsAlive(_ verdict: borrowing Verdict, of flow: InheritedFlow, _ state: StateTable, now: UInt64) -> Bool {
        let replies = verdict.connections.map(\.tuple.reversed) + verdict.translations.map(\.reply)
        let answers = replies.compactMap { used[$0] }
        let last = answers.reduce(flow.statistics.usedNanoseconds) { max($0, $1.usedNanoseconds) }
        guard last > 0 else { return false }
        // The flow may have waited for the other hosts' tables while its workload was replaced.
        if verdict.pathRows.contains(where: { state.hasEnded($0, used: last, now: now) }) { return false }
        let flags = answers.reduce(flow.statistics.tcpFlags) { $0 | $1.tcpFlags }
        let zones = verdict.connections.filter(\.isNew).map(\.zone) + verdict.translations.filter(\.isNew).map(\.zone)
        return zones.allSatisfy { zone in
            let lifetime = Self.lifetime(
                of: flow.key.ipProtocol, flags: flags, isAnswered: !answers.isEmpty, state.lifetimes(in: zone))
            return now < last &+ lifetime
        }
    }

    /// Answers may have entered on another host. So without any here, the shorter of the two possible lifetimes applies.
    private static func lifetime(
        of ipProtocol: UInt8, flags: UInt16, isAnswered: Bool, _ lifetimes: ConnectionLifetimes
    ) -> UInt64 {
        let answered: UInt64
        switch ipProtocol {
        case IPProtocol.tcp:
            return flags & (TCPFlags.fin | TCPFlags.rst) == 0 ? lifetimes.tcpEstablished : lifetimes.tcpClosing
        case IPProtocol.udp: answered = lifetimes.udp
        case IPProtocol.icmp, IPProtocol.icmpv6: answered = lifetimes.icmp
        default: answered = lifetimes.other
        }
        return isAnswered ? answered : min(answered, lifetimes.unanswered)
    }
}
