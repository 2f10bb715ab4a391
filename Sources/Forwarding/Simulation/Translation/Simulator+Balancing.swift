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
        _ target: TargetRecord, _ place: FilterContext, _ packet: borrowing SimulatedPacket,
        fallback: TranslationMatch? = nil
    ) -> Bool {
        let index = target.pool
        let pool = fabric.tables.policy.pool(index, key.ipDestination.family)
        let asked = key.destinationPort &+ target.portOffset
        if let hash = assumed?.target { return keepMember(hash, of: pool, index, asked: asked, place) }
        var chosen: (MemberRecord, String)?
        if let server = serverOfFragments {
            let members = UnsafeBufferPointer(start: pool?.members, count: pool?.memberCount ?? 0)
            chosen = members.first { $0.address == server }.map { ($0, "it has the other fragments") }
        }
        if chosen == nil, let pool { chosen = chooseByLocality(pool, index, place) }
        // A host whose node is down may still forward, or be back before the client gives up.
        for accepted in [MemberAvailability.drained, .lost]
        where chosen == nil && (accepted == .drained || fallback == nil) {
            current.translating.acceptedMembers = accepted
            chosen = pool.flatMap { chooseByLocality($0, index, place) }
        }
        guard let pool, let (member, why) = chosen else {
            if let pool, let fallback {
                current.translating.match = fallback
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
                noteTranslation(
                    "no member of \(name) accepts connections"
                        + (pool?.locality == .require ? " on this host, as its locality requires" : ""), place)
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
        current.translating.balance = BalanceChoice(
            pool: .balance(pool.tag, zone: place.device), member: member.identity, client: key.ipSource,
            seconds: pool.persistence)
        current.chosenMember = current.translating.balance
        if member.port == 0, target.portOffset != 0 { choices?.shiftedPorts.append(asked) }
        let name = fabric.tables.policy.poolPath(index)?.name ?? ""
        return redirect(
            to: member.address, port: member.port != 0 ? member.port : target.portOffset == 0 ? nil : asked,
            isFloating: false,
            "pool \(name), \(why)", place)
    }

    /// Sends a packet to the member that its entry in the datapath names.
    private mutating func keepMember(
        _ hash: UInt32, of pool: PoolView?, _ index: Int32, asked: UInt16, _ place: FilterContext
    ) -> Bool {
        guard hash != 0 else { return obstruct(.otherTarget) }
        for member in UnsafeBufferPointer(start: pool?.members, count: pool?.memberCount ?? 0) {
            let port = member.port == 0 ? asked : member.port
            guard let pool, TrackingLabel.hash(ofTarget: member.address, port: port) == hash else { continue }
            if !isAmidConnection, assumed?.translated == nil, !takesPackets(member, pool, place) {
                // Datagrams stay with a member that is down only while no other takes them.
                guard !isOpening, chooseByLocality(pool, index, place) == nil else { break }
            }
            return redirect(to: member.address, port: port, isFloating: false, "tracked connection", place)
        }
        guard let server = assumed?.translated else { return obstruct(.otherTarget) }
        assumed?.isServerRemoved = true
        return redirect(to: server.destination, port: server.destinationPort, isFloating: false, "removed", place)
    }

    private mutating func chooseByLocality(_ pool: PoolView, _ index: Int32, _ place: FilterContext) -> (
        MemberRecord, String
    )? {
        let own = Tag.balance(pool.tag, zone: place.device)
        if assumed != nil { depend(on: pool.tag) }
        if pool.persistence > 0 {
            verdict.mask.includeSource(prefix: 128)
            if assumed != nil { depend(on: .affinity(of: key.ipSource, pool: own)) }
            if let known = state.member(of: key.ipSource, pool: own), let member = pool.member(known),
                member.state != .down,
                member.isLocal || pool.locality != .require, isHealthy(member, pool, own, place, tie: .affinity)
            {
                return (member, "session persistence")
            }
            assumed?.isBalancedByNode = true
        }
        if pool.locality != .any,
            let local = fabric.tables.policy.pool(index, key.ipDestination.family, onlyLocal: true)
        {
            if let (member, why) = choose(local, own, place) {
                return (member, why + " among the members on this host")
            }
        }
        if pool.locality == .require { return nil }
        for rank in 0..<pool.preferenceCount {
            guard let preferred = fabric.tables.policy.pool(index, key.ipDestination.family, preference: rank),
                let (member, why) = choose(preferred, own, place)
            else { continue }
            return (member, isTracing ? why + " among the members that this host prefers" : why)
        }
        return choose(pool, own, place)
    }

    private mutating func choose(_ pool: PoolView, _ own: Tag, _ place: FilterContext) -> (MemberRecord, String)? {
        guard pool.acceptingCount > 0 else { return nil }
        if let choices { return (pool.members[Int(pool.accepting[choices.pick(among: pool.acceptingCount)])], "any") }
        let (first, why, hash) = propose(pool, own, place)
        if isHealthy(first, pool, own, place) { return (first, why) }
        // The member is down: draw again, so that the others share its load by weight.
        for attempt in 1...Self.draws {
            let other = draw(pool, mix(hash, 0xd12a_0000_0000_0025 &+ UInt64(attempt)))
            if isHealthy(other, pool, own, place) {
                return (other, "instead of \(name(first)), which is down or drained")
            }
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
    mutating func isHealthy(
        _ member: MemberRecord, _ pool: PoolView, _ own: Tag, _ place: FilterContext, tie: MemberTie = .none
    ) -> Bool {
        if pool.isMonitored, assumed != nil { depend(on: .health(of: member.identity, pool: own)) }
        if pool.isMonitored, state.health(of: member.identity, pool: own)?.isUp == false { return false }
        return current.translating.acceptedMembers == .lost
            || availability(of: member, from: place.inPort, tie: tie)
                <= current.translating.acceptedMembers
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
        // If the selected member needs the slow path, the second simulation must select it again, or it would lose its share.
        if assumed != nil || isSenderBusy, pool.algorithm != .sourceHash {
            let counts = pool.algorithm == .leastConnections
            if !counts, pool.persistence == 0, isSenderBusy || pool.acceptingCount == 1 { return spread(pool, own) }
            assumed?.isBalancedByNode = true
            assumed?.needsRecord = counts
        }
        switch pool.algorithm {
        case .roundRobin:
            let turn = state.turn(of: .rotation(of: own, key.ipSource.family))
            let member = pool.members[Int(pool.turns[Int(turn % UInt64(pool.turnCount))])]
            return (member, "round robin", mix(turn | 1 << 63, own.bits))
        case .sourceHash:
            verdict.mask.includeSource(prefix: 128)
            let hash = mix(key.ipSource.high ^ 0x5e1f_ba1a, key.ipSource.low &+ 0x9e37_79b9_7f4a_7c15)
            return (draw(pool, hash), "source address hash", hash)
        case .maglev:
            let hash = current.translating.tuple?.directedHash(0x6d61_676c_6576) ?? 0
            return (draw(pool, hash), "flow hash", hash)
        case .leastConnections:
            let hash = current.translating.tuple?.directedHash(0x1ea5) ?? 0
            return (leastUsed(pool, hash, own, place), "least connections", hash)
        }
    }

    /// Chooses a member by a few bits of the source port, so that one flow serves all connections with these bits.
    private mutating func spread(_ pool: PoolView, _ own: Tag) -> (MemberRecord, String, UInt64) {
        let bits = spreadBits(pool)
        // Linux connects from even ports.
        let field = (UInt16(1) << bits - 1) << 1
        verdict.mask.bits.sourcePort |= field
        var turn = UInt64((key.sourcePort & field) >> 1)
        if key.ipProtocol == IPProtocol.udp {
            // Clients of NTP, SIP and others all have the same source port.
            let (word, shift): (Int, UInt64) = key.etherType == EtherType.ipv4 ? (11, 32) : (12, 0)
            let low = UInt64(1) << min(bits, 3) - 1
            verdict.mask.bits.words[word] |= low << shift
            turn += key.words[word] >> shift & low
        }
        // Members that get one value more differ between ports, and between networks. Routers always match the first byte.
        turn += mix(portRecords[Int(current.ingressPort)].tag.bits ^ key.words[11] >> 56, own.bits) >> 32
        return (
            pool.members[Int(pool.turns[Int(turn % UInt64(pool.turnCount))])], "selected by source port",
            mix(turn | 1 << 63, own.bits)
        )
    }

    /// Enough for shares within an eighth of the weights. A member that is down needs several values, to share them among the others.
    private mutating func spreadBits(_ pool: PoolView) -> Int {
        let exact = Int.bitWidth - (pool.turnCount - 1).leadingZeroBitCount
        return pool.turnCount <= 2 ? exact : min(10, exact + 3)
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
