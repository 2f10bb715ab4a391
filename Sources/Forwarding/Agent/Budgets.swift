// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Simulation
import Topology
import Wire

/// A packet thread's rates of queries to other hosts.
struct QueryBudgets {
    var all = EventBudget(perSecond: AgentLimits.wantsPerSecond)
    /// The part that new sessions at published ports may use. Outsiders must not crowd out the queries of open connections.
    var doubts = EventBudget(perSecond: AgentLimits.wantsPerSecond / 4)
    /// The part that repeats a query for refused fragments and SYN-ACKs, so that one misdirected stream can't use it all.
    var repeated = EventBudget(perSecond: AgentLimits.wantsPerSecond / 4)
}

/// A packet thread's rates for single ports and rules. They start afresh when the fabric's indexes change.
struct PortBudgets {
    var errors: [PortIndex: EventBudget] = [:]
    var answers: [PortIndex: EventBudget] = [:]
    /// DNS queries and metadata requests to other servers.
    var questions: [Tag: EventBudget] = [:]
    var nameRows: [Tag: EventBudget] = [:]
    var logLines: [RuleReference: EventBudget] = [:]
    var refusals: [PortIndex: RefusalWatch] = [:]
    var trackedUpcalls: [PortIndex: BusyWatch] = [:]
}
