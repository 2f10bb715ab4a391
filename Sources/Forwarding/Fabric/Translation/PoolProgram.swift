// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// Compiled members of a pool, of one address family: plain pointers into memory that a ``PoolProgram`` owns. The cost of a choice
/// doesn't grow with the number of members.
package struct PoolView {
    package var tag: Tag
    package var algorithm: Pool.Algorithm
    package var locality: Pool.Locality
    /// The number of ``PoolProgram/preferred`` views.
    package var preferenceCount: UInt8
    /// Time for which a client returns to the same member, seconds; 0: each connection is balanced.
    package var persistence: UInt32
    /// Whether members are checked. Otherwise results of earlier checks are ignored.
    package var isMonitored: Bool
    /// Members sorted by identity, which is the same order on all hosts.
    package var members: UnsafePointer<MemberRecord>
    package var memberCount: Int
    /// Indices of members, sorted by address.
    var byAddress: UnsafePointer<UInt16>
    /// One round of turns: indices of members that take new connections, each as often as its weight demands, evenly spread.
    package var turns: UnsafePointer<UInt16>
    package var turnCount: Int
    /// Indices of members that take new connections, each once.
    package var accepting: UnsafePointer<UInt16>
    package var acceptingCount: Int
    /// Table from hashes to indices of members; empty if the algorithm doesn't hash.
    package var lookup: UnsafePointer<UInt16>
    package var lookupCount: Int

    /// The member at an address and port. `asked` is the port that the client contacted, which members without a port of their own
    /// use.
    package func member(at address: IPAddress, port: UInt16, asked: UInt16) -> MemberRecord? {
        var low = (0..<memberCount).partitionPoint { members[Int(byAddress[$0])].address < address }
        while low < memberCount {
            let member = members[Int(byAddress[low])]
            guard member.address == address else { return nil }
            if member.port == port || member.port == 0 && port == asked { return member }
            low += 1
        }
        return nil
    }

    package func member(_ identity: UInt64) -> MemberRecord? {
        let low = (0..<memberCount).partitionPoint { members[$0].identity < identity }
        return low < memberCount && members[low].identity == identity ? members[low] : nil
    }
}

/// A compiled member of a pool.
package struct MemberRecord: Sendable {
    package var address: IPAddress
    /// The member's port; 0: the one that the client contacted.
    package var port: UInt16
    package var weight: UInt16
    package var state: PoolMember.State
    /// See ``PoolMember/identity``.
    package var identity: UInt64
    package var isLocal: Bool
}

/// A pool, compiled.
final class PoolProgram: @unchecked Sendable {  // written in `init` only
    /// Maximum number of turns in a round. Larger sums of weights are scaled down.
    static let turnsPerRound = 4096
    /// Sizes of hash tables, all primes. With a hundred places for each member, shares are off by a hundredth at most.
    static let sizes = [251, 509, 1021, 2039, 4093, 8191, 16_381, 32_749, 65_521]

    let v4: PoolView
    let v6: PoolView
    /// The same, where only members on this host accept new connections.
    let local: (v4: PoolView, v6: PoolView)
    /// The same, where only the members that this host prefers accept new connections: first by its name, then by its zone.
    let preferred: [(v4: PoolView, v6: PoolView)]
    let members: [PoolMember]
    private let arena: Arena

    init(_ pool: Pool, on host: String) {
        let arena = Arena()
        let preferences = [
            pool.members.filter { $0.forHosts.contains(host) },
            pool.hostZones[host].map { zone in pool.members.filter { $0.forZones.contains(zone) } } ?? [],
        ].filter { !$0.isEmpty }.map { Set($0.map(\.identity)) }
        func view(_ family: AddressFamily, accepting isEligible: (MemberRecord) -> Bool = { _ in true }) -> PoolView {
            let members = pool.members.filter { $0.address.family == family }.map { MemberRecord($0, on: host) }
                .sorted { $0.identity < $1.identity }
            let byAddress = members.indices.sorted { members[$0].address < members[$1].address }
            let accepting = members.indices.filter {
                members[$0].state == .up && members[$0].weight > 0 && isEligible(members[$0])
            }
            let turns = PoolProgram.turns(members, accepting)
            let isHashed = pool.algorithm == .sourceHash || pool.algorithm == .maglev
            let lookup = isHashed ? PoolProgram.lookup(members, accepting) : []
            return PoolView(
                tag: .pool(pool.path), algorithm: pool.algorithm, locality: pool.locality,
                preferenceCount: UInt8(preferences.count), persistence: pool.persistence ?? 0,
                isMonitored: pool.monitor != nil,
                members: arena.keep(members), memberCount: members.count,
                byAddress: arena.keep(byAddress.map { UInt16($0) }),
                turns: arena.keep(turns), turnCount: turns.count,
                accepting: arena.keep(accepting.map { UInt16($0) }), acceptingCount: accepting.count,
                lookup: arena.keep(lookup),
                lookupCount: lookup.count)
        }
        (v4, v6) = (view(.ipv4), view(.ipv6))
        local = pool.locality == .any ? (v4, v6) : (view(.ipv4) { $0.isLocal }, view(.ipv6) { $0.isLocal })
        preferred = preferences.map { chosen in
            (view(.ipv4) { chosen.contains($0.identity) }, view(.ipv6) { chosen.contains($0.identity) })
        }
        members = pool.members
        self.arena = arena
    }

    func view(_ family: AddressFamily, onlyLocal: Bool) -> PoolView {
        onlyLocal ? (family == .ipv4 ? local.v4 : local.v6) : (family == .ipv4 ? v4 : v6)
    }

    /// Makes one round of turns. The turns of a member have equal distances, so that connections don't pile up at a heavy one.
    static func turns(_ members: [MemberRecord], _ accepting: [Int]) -> [UInt16] {
        var divisor = 0
        for index in accepting { divisor = gcd(divisor, Int(members[index].weight)) }
        var counts = accepting.map { Int(members[$0].weight) / max(1, divisor) }
        let total = counts.reduce(0, +)
        if total > turnsPerRound { counts = counts.map { max(1, $0 * turnsPerRound / total) } }
        var places: [(at: Double, member: UInt16)] = []
        for (index, count) in zip(accepting, counts) {
            for turn in 0..<count { places.append(((Double(turn) + 0.5) / Double(count), UInt16(index))) }
        }
        places.sort { ($0.at, $0.member) < ($1.at, $1.member) }
        return places.map(\.member)
    }

    private static func gcd(_ a: Int, _ b: Int) -> Int { b == 0 ? a : gcd(b, a % b) }

    /// Makes a Maglev table (section 3.4 of the paper). Members take places in turns, each in an order of its own, and heavy
    /// members have more turns. If one member goes, the others keep nearly all of their places.
    static func lookup(_ members: [MemberRecord], _ accepting: [Int]) -> [UInt16] {
        guard let heaviest = accepting.map({ members[$0].weight }).max() else { return [] }
        let size = sizes.first { $0 >= 100 * accepting.count } ?? sizes[sizes.count - 1]
        var table = [UInt16](repeating: .max, count: size)
        var next = accepting.map { index -> (at: Int, step: Int, credit: Int) in
            let identity = members[index].identity
            let at = Int(truncatingIfNeeded: mix(identity, 0xa076_1d64_78bd_642f) >> 33) % size
            let step = Int(truncatingIfNeeded: mix(identity, 0xe703_7ed1_a0b4_28db) >> 33) % (size - 1) + 1
            return (at, step, 0)
        }
        var taken = 0
        while true {
            for (place, index) in accepting.enumerated() {
                next[place].credit += Int(members[index].weight)
                guard next[place].credit >= Int(heaviest) else { continue }
                next[place].credit -= Int(heaviest)
                while table[next[place].at] != .max { next[place].at = (next[place].at + next[place].step) % size }
                table[next[place].at] = UInt16(index)
                taken += 1
                if taken == size { return table }
            }
        }
    }
}

extension MemberRecord {
    fileprivate init(_ member: PoolMember, on host: String) {
        self.init(
            address: member.address, port: member.port ?? 0, weight: member.weight, state: member.state,
            identity: member.identity, isLocal: member.isLocal(on: host))
    }
}

extension Pool {
    /// Properties that flows of datagrams to the members depend on: where they are, which are down, and whether they are checked.
    var places: Set<String> {
        Set(members.map { $0.state == .down ? "\($0.name) down" : $0.name } + (monitor == nil ? [] : ["checked"]))
    }
}

extension Tag {
    /// A pool of servers.
    package static func pool(_ path: DevicePath) -> Tag { Tag(bits: stableHash("pool \(path)")) }
    /// A pool in one router, where turns and returning clients are counted.
    package static func balance(_ pool: Tag, zone: Tag) -> Tag {
        Tag(bits: mix(pool.bits ^ 0xba1a_0000_0000_0017, zone.bits))
    }
    /// A pool in one router: turns, returning clients and health checks belong to both.
    package static func balance(_ pool: DevicePath, router: DevicePath) -> Tag {
        .balance(.pool(pool), zone: .router(router))
    }
}

extension PoolMember {
    /// Hash that identifies the member in its pool. It is the same on all hosts and in all versions.
    package var identity: UInt64 { stableHash(name) }
}
