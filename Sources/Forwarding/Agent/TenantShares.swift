// SPDX-License-Identifier: Apache-2.0
import Synchronization

/// One tenant's use of this host, over all packet threads.
final class TenantShare: Sendable {
    /// Installed flows of packets that enter by the tenant's ports.
    let flows = Atomic<Int>(0)
    private let logBudget = Mutex<(perSecond: Int, budget: EventBudget)?>(nil)

    /// Whether the tenant's rules may log one more line.
    func mayLog(perSecond: Int, now: UInt64) -> Bool {
        logBudget.withLock { state in
            if state?.perSecond != perSecond { state = (perSecond, EventBudget(perSecond: perSecond)) }
            return state?.budget.take(now: now) ?? false
        }
    }
}

/// The shares of all tenants that have had a flow or a log line on this host. Packet threads share it.
package final class TenantShares: Sendable {
    private let shares = Mutex<[String: TenantShare]>([:])

    package init() {}

    subscript(_ tenant: String) -> TenantShare {
        shares.withLock { shares in
            if let known = shares[tenant] { return known }
            let share = TenantShare()
            shares[tenant] = share
            return share
        }
    }
}

/// A tenant's share with its limit of flows, as a packet thread keeps it for a port.
struct FlowShare {
    let tenant: TenantShare
    /// `nil`: no limit.
    let limit: Int?

    /// Whether the tenant may have one more flow. A limit of half a thread's table or more counts only while that table
    /// is half full: until then no other tenant lacks room.
    ///
    /// - Parameter used: number of flows of the thread.
    func hasRoom(used: Int) -> Bool {
        guard let limit, tenant.flows.load(ordering: .relaxed) >= limit else { return true }
        return limit >= AgentLimits.flowsPerThread / 2 && used < AgentLimits.flowsPerThread / 2
    }
}
