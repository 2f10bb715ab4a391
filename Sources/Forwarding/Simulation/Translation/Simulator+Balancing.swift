// SPDX-License-Identifier: Apache-2.0
import Fabric
import FlowTables
import Topology
import Wire

/// Load balancing of virtual addresses. The simulation only proposes a member (``TranslationUse/balance``). Turns are taken and
/// clients remembered when the connection begins, so a trace takes no turn. Every host knows the connection, and sends its later
/// packets to the same member.
extension Simulator {
    /// Maximum number of members whose health one flow depends on.
    private static let watched = 64
    /// Number of members to compare for the fewest connections.
    private static let compared = 4

    /// Sends a new connection to a member of a pool. Returns false if the packet ends here.
    ///
    /// - Parameter fallback: the packet's known connection, which it follows if no member takes new ones.
    mutating func balance(
        _ index: Int32, _ place: FilterContext, _ packet: borrowing SimulatedPacket, fallback: TranslationMatch? = nil
    ) -> Bool {
        let pool = fabric.tables.policy.pool(index, key.ipDestination.family)
        var chosen: (MemberRecord, String)?
        if let pool { chosen = choose(pool, place) }
        if chosen == nil, fallback == nil, let pool {
            // A host whose node is down may still forward, or be back before the client gives up.
            translating.acceptsLostHosts = true
            chosen = choose(pool, place)
        }
        guard let pool, let (member, why) = chosen else {
            if let pool, let fallback {
                translating.match = fallback
                // The first member that recovers gets the next packets.
                let own = Tag.balance(pool.tag, zone: place.device)
                for index in 0..<min(pool.memberCount, Self.watched) {
                    depend(on: .health(of: pool.members[index].identity, pool: own))
                }
                if pool.memberCount > Self.watched { verdict.isCacheable = false }
                return apply(fallback, place)
            }
            if isTracing {
                let name = fabric.tables.policy.poolPath(index).map { "pool \($0.name)" } ?? "its pool"
                noteTranslation("no member of \(name) takes connections", place)
            }
            verdict.isCacheable = false
            drop(.noMember, at: place.inPort)
            if key.ipProtocol == IPProtocol.tcp {
                reject(at: place.inPort, place, packet)
            } else {
                // Port unreachable (RFC 792, RFC 4443 section 3.1).
                unreachable(v4Code: 3, v6Code: 4, at: place.inPort, packet)
            }
            return false
        }
        translating.balance = BalanceChoice(
            pool: .balance(pool.tag, zone: place.device), member: member.identity, client: key.ipSource,
            seconds: pool.persistence)
        let name = fabric.tables.policy.poolPath(index)?.name ?? ""
        return redirect(
            to: member.address, port: member.port == 0 ? nil : member.port, isFloating: false,
            "pool \(name), \(why)", place)
    }

    private mutating func choose(_ pool: PoolView, _ place: FilterContext) -> (MemberRecord, String)? {
        let own = Tag.balance(pool.tag, zone: place.device)
        if pool.persistence > 0, let known = state.member(of: key.ipSource, pool: own),
            let member = pool.member(known), member.state != .down, isHealthy(member, pool, own, place)
        {
            return (member, "like the client's last connection")
        }
        guard pool.acceptingCount > 0 else { return nil }
        if let choices { return (pool.members[Int(pool.accepting[choices.pick(among: pool.acceptingCount)])], "any") }
        let (first, why, hash) = propose(pool, own, place)
        if isHealthy(first, pool, own, place) { return (first, why) }
        // The member is down: draw again, so that the others share its load by weight.
        for attempt in 1...Self.draws {
            let other = draw(pool, mix(hash, 0xd12a_0000_0000_0025 &+ UInt64(attempt)))
            if isHealthy(other, pool, own, place) { return (other, "instead of \(name(first)), which is down") }
        }
        let start = Int(hash % UInt64(pool.acceptingCount))
        for step in 0..<pool.acceptingCount {
            let other = pool.members[Int(pool.accepting[(start + step) % pool.acceptingCount])]
            if isHealthy(other, pool, own, place) { return (other, "the next member that isn't down") }
        }
        return nil
    }

    /// Number of further draws before all members are tried in order.
    private static let draws = 8

    /// Whether a member has passed its checks, and its host answers.
    mutating func isHealthy(_ member: MemberRecord, _ pool: PoolView, _ own: Tag, _ place: FilterContext) -> Bool {
        if pool.isMonitored, state.health(of: member.identity, pool: own)?.isUp == false { return false }
        return translating.acceptsLostHosts || !isOnLostHost(member, from: place.inPort)
    }

    private func name(_ member: MemberRecord) -> String {
        PoolMember(member.address, port: member.port == 0 ? nil : member.port).name
    }

    /// Draws a member by hash, with a probability given by its weight.
    private mutating func draw(_ pool: PoolView, _ hash: UInt64) -> MemberRecord {
        let place =
            pool.lookupCount > 0
            ? pool.lookup[Int(hash % UInt64(pool.lookupCount))] : pool.turns[Int(hash % UInt64(pool.turnCount))]
        return pool.members[Int(place)]
    }

    /// Proposes a member by the pool's algorithm, with the reason and a hash for further draws. Each host takes turns of its own.
    /// Hashes choose the same member on every host, and connections are counted over all hosts.
    private mutating func propose(
        _ pool: PoolView, _ own: Tag, _ place: FilterContext
    ) -> (MemberRecord, String, UInt64) {
        switch pool.algorithm {
        case .roundRobin:
            let turn = state.turn(of: own)
            let member = pool.members[Int(pool.turns[Int(turn % UInt64(pool.turnCount))])]
            return (member, "by turns", mix(turn | 1 << 63, own.bits))
        case .sourceHash:
            let hash = mix(key.ipSource.high ^ 0x5e1f_ba1a, key.ipSource.low &+ 0x9e37_79b9_7f4a_7c15)
            return (draw(pool, hash), "by the client's address", hash)
        case .maglev:
            let hash = translating.tuple?.directedHash(0x6d61_676c_6576) ?? 0
            return (draw(pool, hash), "by hash", hash)
        case .leastConnections:
            let hash = translating.tuple?.directedHash(0x1ea5) ?? 0
            return (leastUsed(pool, hash, own, place), "with the fewest connections", hash)
        }
    }

    /// Chooses the member with the fewest connections for its weight. Only a few members are compared, drawn by hash.
    private mutating func leastUsed(
        _ pool: PoolView, _ hash: UInt64, _ own: Tag, _ place: FilterContext
    ) -> MemberRecord {
        let start = Int(truncatingIfNeeded: hash >> 33)
        // Members are sorted by identity, which is a hash: neighbors in this order have nothing in common.
        var best = pool.members[Int(pool.accepting[start % pool.acceptingCount])]
        var (fewest, isBestHealthy) = (load(of: best, place), isHealthy(best, pool, own, place))
        for step in 1..<max(2, min(Self.compared, pool.acceptingCount)) {
            let member = pool.members[Int(pool.accepting[(start + step) % pool.acceptingCount])]
            guard isHealthy(member, pool, own, place) else { continue }
            let count = load(of: member, place)
            if !isBestHealthy || count * Int(best.weight) < fewest * Int(member.weight) {
                (best, fewest, isBestHealthy) = (member, count, true)
            }
        }
        return best
    }

    /// Number of a member's connections, the new one included.
    private mutating func load(of member: MemberRecord, _ place: FilterContext) -> Int {
        state.connections(
            to: member.address, port: member.port == 0 ? key.destinationPort : member.port,
            ipProtocol: key.ipProtocol, zone: place.device) + 1
    }
}
