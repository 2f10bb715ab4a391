// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowState
import FlowTables
import Linux
import Topology
import Wire

/// Ports that this host may use for source NAT. The cluster's log assigns blocks of 64 ports to one host at a time. The agent requests
/// blocks and returns idle ones.
extension Agent {
    /// A demand for blocks of ports.
    package struct PortDemand: Sendable, Equatable {
        /// Name of the pool: an address of a router.
        package var pool: String
        /// Blocks that can satisfy the demand.
        package var blocks: Range<UInt32>
        /// Number of blocks.
        package var count: UInt32
        /// Whether packets need them now. Otherwise they are worth requesting only if there are plenty.
        package var isNeeded: Bool
    }

    /// The current demands. They count as requested from now on.
    @available(*, noasync)
    package func takePortDemand() -> [PortDemand] {
        let wanted = state.withPorts { $0.takeWanted() }
        if wanted.isEmpty { return [] }
        let (names, topology) = translatingRouters
        return wanted.compactMap { wanted in
            let address = wanted.key.address
            guard let router = names[wanted.key.zone],
                let blocks = Agent.blocks(of: address, topology.routers[router], in: topology)
            else { return nil }
            return PortDemand(
                pool: PortBlock.pool(address, of: router), blocks: wanted.blocks ?? blocks,
                count: UInt32(wanted.count),
                isNeeded: wanted.isNeeded)
        }
    }

    /// The demands for ports to lend to workloads, by pool. They count as requested from now on.
    @available(*, noasync)
    package func takeBlockDemands() -> [(pool: String, demand: BlockDemand)] {
        let wanted = state.withPorts { $0.takeBlockDemands() }
        if wanted.isEmpty { return [] }
        let (names, topology) = translatingRouters
        return wanted.compactMap { key, demand in
            guard let router = names[key.zone].flatMap({ topology.routers[$0] }) else { return nil }
            // Other rules with this address also keep their lower halves for rows.
            var demand = demand
            for ports in Agent.ports(of: key.address, router) {
                let (all, lendable) = (PortBlock.blocks(of: ports), LentBlock.lendable(of: ports))
                demand.candidates.removeAll { all.contains($0) && !lendable.contains($0) }
            }
            return (PortBlock.pool(key.address, of: router.path), demand)
        }
    }

    /// The blocks that this host should hold of each address that it may need.
    @available(*, noasync)
    package func portReserves() -> [PortDemand] {
        let (names, topology) = translatingRouters
        let hosts = topology.hosts.keys.count(where: topology.forwards)
        return neededAddresses.compactMap { key in
            guard let router = names[key.zone],
                let blocks = Agent.blocks(of: key.address, topology.routers[router], in: topology)
            else { return nil }
            return PortDemand(
                pool: PortBlock.pool(key.address, of: router), blocks: blocks,
                count: UInt32(TranslationPorts.reserve(of: blocks, hosts: hosts)), isNeeded: false)
        }
    }

    /// Keeps blocks for lending. Call this before requesting them.
    package func setAside(_ blocks: Range<UInt32>, of pool: String) {
        if let key = Agent.key(of: pool) {
            state.withPorts { $0.setAside(blocks, of: key, now: monotonicNanoseconds()) }
        }
    }

    /// Sets the blocks that this host owns, by pool. It owns no others.
    package func setPortBlocks(_ blocks: [String: [UInt32]]) {
        let now = monotonicNanoseconds()
        var held: [TranslationPorts.Key: [UInt32]] = [:]
        for (pool, list) in blocks { if let key = Agent.key(of: pool) { held[key] = list } }
        let all = held
        state.withPorts { ports in
            for key in ports.pools.map(\.key) where all[key] == nil { ports.set(key, [], now: now) }
            for (key, list) in all { ports.set(key, list, now: now) }
        }
    }

    /// Notes that a demand wasn't met.
    ///
    /// - Parameter mayAskAgain: whether the demand stays open, because the cluster couldn't be reached.
    package func notePortsMissing(_ demand: PortDemand, mayAskAgain: Bool) {
        guard let key = Agent.key(of: demand.pool) else { return }
        let now = monotonicNanoseconds()
        state.withPorts { ports in
            if mayAskAgain {
                ports.wantAgain(key, Int(demand.count), of: demand.blocks)
            } else {
                ports.noteExhausted(key, demand.blocks, now: now)
            }
        }
    }

    /// Stops using idle blocks and returns them by pool, so that the cluster can take them back.
    ///
    /// - Parameter isScarce: whether all useful blocks of a pool are taken. Then idle blocks are returned sooner.
    @available(*, noasync)
    package func takeIdlePorts(
        isScarce: (_ pool: String, _ blocks: Range<UInt32>) -> Bool
    ) -> [(pool: String, blocks: [UInt32])] {
        let now = monotonicNanoseconds()
        let kept = Dictionary(portReserves().map { (Agent.key(of: $0.pool), Int($0.count)) }) { $1 }
        let (names, topology) = translatingRouters
        let held = state.withPorts { ports in ports.pools.filter { !$0.blocks.isEmpty }.map(\.key) }
        let scarce = held.filter { key in
            guard let router = names[key.zone],
                let blocks = Agent.blocks(of: key.address, topology.routers[router], in: topology)
            else { return false }
            return isScarce(PortBlock.pool(key.address, of: router), blocks)
        }
        let idle = state.withPorts { ports in
            ports.forgetExhausted(before: now &- min(now, AgentLimits.exhaustedNanoseconds))
            let unlent = ports.takeUnlent(
                before: now &- min(now, AgentLimits.unlentPortsNanoseconds), now: now, isLent: state.isLent)
            return unlent
                + ports.takeIdle(
                    before: now &- min(now, AgentLimits.idlePortsNanoseconds), scarce: Set(scarce),
                    before: now &- min(now, AgentLimits.scarcePortsNanoseconds)
                ) { kept[$0] ?? 0 }
        }
        return idle.compactMap { key, blocks in
            // The cluster itself takes back the blocks of a removed router.
            names[key.zone].map { (PortBlock.pool(key.address, of: $0), blocks) }
        }
    }

    private static func key(of pool: String) -> TranslationPorts.Key? {
        PortBlock.read(pool: pool).map { TranslationPorts.Key(zone: .router($0.router), address: $0.address) }
    }

    /// Range of the blocks that a router's rules can use for an address.
    private static func blocks(of address: IPAddress, _ router: Router?, in topology: Topology) -> Range<UInt32>? {
        guard let router, topology.translates(router) else { return nil }
        let all = ports(of: address, router).map(PortBlock.blocks)
        return (all.map(\.lowerBound).min() ?? 0)..<(all.map(\.upperBound).max() ?? PortBlock.count)
    }

    /// The port ranges of the rules that translate to an address.
    private static func ports(of address: IPAddress, _ router: Router) -> [PortRange] {
        var ranges: [PortRange] = []
        for rule in router.translation.rules {
            switch rule.action {
            case .source(let target)
            where target.first.family == address.family && target.first <= address
                && address <= target.last:
                ranges.append(target.ports ?? .translation)
            case .masquerade(let ports): ranges.append(ports ?? .translation)
            default: break
            }
        }
        // Packets that leave by their ingress port are masqueraded without a rule.
        return ranges.isEmpty ? [.translation] : ranges
    }

    /// Addresses of a router that this host is likely to translate sources to.
    static func likelyAddresses(of router: Router, in topology: Topology) -> Set<TranslationPorts.Key> {
        var addresses: Set<IPAddress> = []
        // Health checks from this host, and clients next to a pool's members, reach the members from the router's own addresses.
        let hasVIPs = topology.vips.count(of: router.path) > 0
        if hasVIPs || !router.translation.virtual.isEmpty {
            for port in topology.ports(of: router.path) where !port.isMonitor && (hasVIPs || !port.path.isOutside) {
                addresses.formUnion(port.addresses.map(\.address))
            }
        }
        for rule in router.translation.rules {
            switch rule.action {
            case .source(let target):
                for index in 0..<min(target.count, AgentLimits.preparedAddresses) {
                    addresses.insert(target.address(index))
                }
            case .masquerade:
                for port in topology.ports(of: router.path) {
                    let name = "\(router.path.name)/\(port.path.name)"
                    if let out = rule.condition.outPorts, out.value.contains(name) == out.isInverted { continue }
                    addresses.formUnion(port.addresses.map(\.address))
                }
            case .destination, .accept: break
            }
        }
        let zone = Tag.router(router.path)
        return Set(addresses.map { TranslationPorts.Key(zone: zone, address: $0) })
    }
}
