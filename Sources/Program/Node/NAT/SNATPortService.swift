// SPDX-License-Identifier: Apache-2.0
import Agent
import Consensus
import Controllers
import Endpoints
import FlowTables
import Linux
import Store
import Synchronization
import Topology

/// Leases blocks of ports for source translation as the agent demands them, and returns idle ones.
///
/// The log assigns each block to one node at a time, so two nodes never translate to the same port of an address. The agent demands
/// blocks ahead of need, so that packets seldom wait for a lease.
final class SNATPortService: NodeService {
    private let replica: Replica
    private let agent: Agent
    private let hostThread: SerialThread
    private let plan = Mutex(LeasePlan(now: monotonicNanoseconds()))
    /// Pools that have no free blocks.
    private let exhausted = Mutex<Set<String>>([])
    private static let idleRounds = Duration.seconds(10)
    private static let pause = Duration.milliseconds(500)
    /// Pools that the alarm names, at most.
    private static let named = 3
    private static let reservesAtOnce = 128
    private static let lendingAttempts = 8

    init(replica: Replica, agent: Agent, hostThread: SerialThread) {
        (self.replica, self.agent, self.hostThread) = (replica, agent, hostThread)
    }

    func restore() {
        follow()
        replica.observe { [self] in if $0.leases { follow() } }
    }

    var controllers: [Controller] {
        [
            // Without a leader each pool's write takes seconds to fail, so a long pass is no fault of this node.
            Controller("snat-lease", on: [.portsWanted]) { [self] pass in
                let demands = try await hostThread.run { [agent] in agent.takePortDemand() }
                for demand in demands { await ask(demand, &pass) }
                for (pool, demand) in try await hostThread.run({ [agent] in agent.takeBlockDemands() }) {
                    await lease(demand, of: pool)
                }
                if demands.contains(where: { !$0.isNeeded }) { try await fillReserves() }
            }.with(stallTimeout: .seconds(3600)),
            Controller("snat-release", every: Self.idleRounds, returnIdle).with(
                stallTimeout: .seconds(3600), initialDelay: Self.idleRounds),
        ]
    }

    /// Passes this node's leases to the agent, if they changed.
    private func follow() {
        let own = replica.id
        var held: LeasePlan.Blocks = [:]
        for (pool, leases) in replica.state.leases {
            if let lease = leases.first(where: { $0.owner == own }) { held[pool] = lease.blocks }
        }
        use(plan.withLock { $0.follow(held) })
    }

    /// Has the agent translate to these blocks; `nil` changes nothing.
    private func use(_ blocks: LeasePlan.Blocks?) {
        if let blocks { agent.setPortBlocks(blocks) }
    }

    /// Number of blocks of a pool that no node leases.
    private func free(_ pool: String, _ blocks: Range<UInt32>, _ state: ClusterState) -> Int {
        (state.leases[pool] ?? []).reduce(blocks.count) { $0 - $1.blocks.count(where: blocks.contains) }
    }

    private func ask(_ demand: Agent.PortDemand, _ pass: inout Pass) async {
        let state = replica.state
        let hosts = state.topology.hosts.count
        var demand = demand
        if !demand.isNeeded {
            demand.count = UInt32(LeasePlan.reserve(free: free(demand.pool, demand.blocks, state), hosts: hosts))
            if demand.count == 0 { return }
        }
        switch await lease(demand) {
        case .done:
            noteGrant(of: demand.pool, after: state)
            note(demand.pool, isExhausted: false)
        case .refused(.rejected(.refused, _)):
            use(plan.withLock { $0.noteExhaustion(of: demand.pool) })
            agent.notePortsMissing(demand, mayAskAgain: false)
            note(demand.pool, isExhausted: true)
        case .refused(.rejected):
            // The router or this node was removed, or isn't in the cluster's state yet.
            agent.notePortsMissing(demand, mayAskAgain: false)
        case .refused, .unknown:
            // No leader answers. Retry, and meanwhile use the leased blocks, after a while also those that rest.
            try? await Task.sleep(for: SNATPortService.pause)
            use(plan.withLock { $0.noteSilence(about: demand.pool, now: monotonicNanoseconds()) })
            agent.notePortsMissing(demand, mayAskAgain: true)
            pass.deadline = pass.now
        }
    }

    /// Leases this host's share of each address, so that SNAT carries on without a quorum.
    private func fillReserves() async throws {
        guard replica.agreement.leader != nil else { return }
        let reserves = try await hostThread.run { [agent] in agent.portReserves() }
        let state = replica.state
        let missing = reserves.compactMap { reserve -> Agent.PortDemand? in
            var demand = reserve
            let held = state.leases[reserve.pool]?.first { $0.owner == replica.id }?.blocks.count ?? 0
            let free = free(reserve.pool, reserve.blocks, state)
            demand.count = UInt32(
                LeasePlan.topUp(held: held, reserve: Int(reserve.count), free: free, of: reserve.blocks.count))
            return demand.count > 0 ? demand : nil
        }.prefix(Self.reservesAtOnce)
        if missing.isEmpty { return }
        let outcome = await replica.write(
            missing.map { .lease(pool: $0.pool, blocks: $0.blocks, count: $0.count, replica.id) })
        guard case .done = outcome else { return }
        for demand in missing { noteGrant(of: demand.pool, after: state) }
    }

    private func noteGrant(of pool: String, after state: ClusterState) {
        let before = state.leases[pool]?.first { $0.owner == replica.id }?.blocks ?? []
        plan.withLock { $0.noteGrant(of: pool, before: before) }
        follow()
    }

    /// Leases ports to lend to workloads. Without them, these only stay on the slow path.
    private func lease(_ demand: BlockDemand, of pool: String) async {
        // Other hosts choose the same ports at the same time, and may get some or all of them first.
        for _ in 0..<Self.lendingAttempts where replica.agreement.leader != nil {
            let state = replica.state
            guard let blocks = demand.run(besides: Set((state.leases[pool] ?? []).flatMap(\.blocks))) else { return }
            agent.setAside(blocks, of: pool)
            switch await replica.write([.lease(pool: pool, blocks: blocks, count: UInt32(blocks.count), replica.id)]) {
            case .done:
                noteGrant(of: pool, after: state)
                let held = replica.state.leases[pool]?.first { $0.owner == replica.id }?.blocks ?? []
                if Set(held).isSuperset(of: blocks) { return }
            case .refused(.rejected(.refused, _)): continue
            case .refused, .unknown: return
            }
        }
    }

    /// Without a leader a write takes long to fail, and other pools wait behind it. So their blocks don't rest until then.
    private func lease(_ demand: Agent.PortDemand) async -> WriteOutcome<Void> {
        let deadline = Task {
            try await Task.sleep(for: .nanoseconds(LeasePlan.patience))
            for pool in replica.state.leases.keys {
                use(plan.withLock { $0.noteSilence(about: pool, now: monotonicNanoseconds()) })
            }
        }
        defer { deadline.cancel() }
        return await replica.write(
            [.lease(pool: demand.pool, blocks: demand.blocks, count: demand.count, replica.id)])
    }

    private func note(_ pool: String, isExhausted: Bool) {
        let pools = exhausted.withLock { exhausted in
            if isExhausted { exhausted.insert(pool) } else { exhausted.remove(pool) }
            return exhausted.sorted()
        }
        let names = pools.prefix(SNATPortService.named).compactMap { PortBlock.read(pool: $0) }
            .map { "\($0.router) \($0.address)" }.joined(separator: ", ")
        let more = pools.count > SNATPortService.named ? " and \(pools.count - SNATPortService.named) more" : ""
        let alarm = Alarm(
            .ports, "no SNAT ports left: \(names)\(more)",
            remedy: "give the rule more addresses, or a wider range of ports")
        replica.alarms.set(.ports, pools.isEmpty ? nil : alarm)
    }

    private func release(_ blocks: [UInt32], to pool: String) async -> WriteOutcome<Void> {
        let outcome = await replica.write([.release(pool: pool, blocks, replica.id)])
        follow()
        return outcome
    }

    private func returnIdle(_: inout Pass) async throws {
        let state = replica.state
        use(plan.withLock { $0.endRest(now: monotonicNanoseconds()) })
        // The outcome of these returns was unknown. Whatever becomes of this attempt, the first may have committed.
        for (pool, blocks) in plan.withLock({ $0.unsettledReturns }) { _ = await release(blocks, to: pool) }
        let idle = try await hostThread.run { [self] in
            agent.takeIdlePorts(isScarce: { free($0, $1, state) == 0 })
        }
        for (pool, blocks) in idle {
            plan.withLock { $0.beginReturn(of: blocks, to: pool) }
            switch await release(blocks, to: pool) {
            case .done: note(pool, isExhausted: false)
            case .refused: use(plan.withLock { $0.cancelReturn(of: blocks, to: pool) })
            // Another host may lease the blocks by now, so they stay unusable.
            case .unknown: break
            }
        }
        // A pool without leases can't be exhausted: clear its alarm.
        let held = Set(replica.state.leases.keys)
        for pool in exhausted.withLock({ $0 }) where !held.contains(pool) { note(pool, isExhausted: false) }
        try await fillReserves()
    }
}
