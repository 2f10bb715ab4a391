// SPDX-License-Identifier: Apache-2.0
import Simulation
import Wire

/// Counters of a packet thread. A line in `PacketCounts.counters` reports one to operators.
package struct AgentCounters: Sendable, Equatable {
    package var simulated: UInt64 = 0
    package var installed: UInt64 = 0
    /// Flows that were replaced in place because the topology or the state changed.
    package var replaced: UInt64 = 0
    /// Flows that were removed because they were idle.
    package var expired: UInt64 = 0
    /// Packets that waited for a neighbor's MAC.
    package var parked: UInt64 = 0
    /// Packets that found no room to wait for a neighbor's MAC.
    package var parkingFull: UInt64 = 0
    /// Packets that waited for another host's state of their connection.
    package var held: UInt64 = 0
    /// Those of them whose state another host had.
    package var released: UInt64 = 0
    /// Time that these packets waited.
    package var heldTime = DurationCounts()
    /// Packets by tunnel that were held because their port wasn't here yet.
    package var strays: UInt64 = 0
    /// Flows that weren't installed, because the table was full or they had too many tags.
    package var tableFull: UInt64 = 0
    /// Flows that weren't installed, because their tenant had all that it may have.
    package var overFlowShare: UInt64 = 0
    /// ICMP errors, other answers and DNS questions that exceeded their rate limit.
    package var rateLimited: UInt64 = 0
    /// Packets from datapath ports without a virtual port.
    package var unbound: UInt64 = 0
    /// Mirror copies beyond the limit for one packet, counted at upcalls.
    package var lostCopies: UInt64 = 0
    /// Log lines that rules wrote.
    package var logged: UInt64 = 0
    /// Log lines that exceeded the rate limit of their rule.
    package var unlogged: UInt64 = 0
    /// Log lines that exceeded the rate limit of their tenant.
    package var overLogShare: UInt64 = 0
    /// Packets dropped, by reason.
    package var drops: [DropReason: UInt64] = [:]
}

/// The sums of ``AgentCounters`` over all packet threads, under the same names.
@dynamicMemberLookup
package struct AgentTotals: Sendable {
    let threads: [AgentCounters]

    package subscript(dynamicMember counter: KeyPath<AgentCounters, UInt64>) -> UInt64 {
        threads.reduce(0) { $0 &+ $1[keyPath: counter] }
    }
    package var heldTime: DurationCounts { threads.reduce(into: DurationCounts()) { $0.add($1.heldTime) } }
    package var drops: [DropReason: UInt64] { threads.reduce(into: [:]) { $0.merge($1.drops, uniquingKeysWith: +) } }
}
