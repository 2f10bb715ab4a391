// SPDX-License-Identifier: Apache-2.0
import Topology
import Wire

/// SNAT ports that belong to one workload, so that its conntrack zone can translate new connections without the node.
///
/// A lent block is an aligned run of ``PortBlock``s that a host has leased. Only the workload's zone allocates its ports, and edges
/// send all packets for them to that zone.
package struct LentBlock: Sendable, Hashable {
    package var router: Tag
    package var address: IPAddress
    package var firstPort: UInt16
    /// The number of ports: a power of two in ``sizes``.
    package var size: Int
    package var ipProtocol: UInt8
    package var client: IPAddress
    /// Tells apart the rules that give one client different addresses.
    package var rule: UInt64

    package static let sizes = 128...16_384
    /// Fewer ports would make DNS replies too easy to forge.
    private static let minUDPSize = 1024
    /// A client that needs more gets ``PortLoan``s. Linux cycles through its source ports in about 3,000 connections.
    private static let maxTCPSize = 1024
    /// A rule with fewer ports lends none.
    private static let minRuleSize = 2048

    package init(
        router: Tag, address: IPAddress, firstPort: UInt16, size: Int, ipProtocol: UInt8, client: IPAddress,
        rule: UInt64
    ) {
        (self.router, self.address, self.firstPort, self.size) = (router, address, firstPort, size)
        (self.ipProtocol, self.client, self.rule) = (ipProtocol, client, rule)
    }

    package var ports: ClosedRange<UInt16> { firstPort...firstPort | ~mask }
    /// The bits that all its ports have in common.
    package var mask: UInt16 { ~UInt16(size - 1) }
    package var pool: TranslationPorts.Key { .init(zone: router, address: address) }
    package var portBlocks: Range<UInt32> { PortBlock.blocks(of: PortRange(ports.lowerBound, ports.upperBound)) }

    package var digest: UInt64 { mix(tag.bits ^ UInt64(size), borrowerTag.bits) }
    /// The ``TrackingLabel/target`` of its entries.
    package var target: UInt32 { UInt32(truncatingIfNeeded: digest) << 9 | TrackingLabel.blockFlag }

    /// The tag of verdicts that use the block.
    package var tag: Tag { .lentPort(firstPort, of: pool) }
    package var borrowerTag: Tag { .borrower(client, ipProtocol, rule: rule) }
    /// The tags of verdicts that a new block may change.
    package var tags: [Tag] {
        stride(from: ports.lowerBound, through: ports.upperBound, by: PortBlock.size).map { .lentPort($0, of: pool) }
            + [borrowerTag]
    }

    /// Whether so few connections use the block that its client should go on with a smaller one, or with rows.
    package func isOversized(forConnections count: Int) -> Bool { size > Self.sizes.lowerBound && count < size / 16 }

    /// One in so many openings is shown to the node, which checks whether the block is filling up; `nil`: none.
    ///
    /// From Linux 6.5 on, a TCP commit doesn't fail in a full block. It takes the port of a closed connection instead, and the
    /// server, which has that in TIME-WAIT, rejects the SYN.
    package var samplingInterval: UInt32? { ipProtocol == IPProtocol.tcp ? UInt32(max(8, size / 32)) : nil }

    /// Whether its client gets loans when it is full.
    package var isFollowedByLoans: Bool { ipProtocol == IPProtocol.tcp && size >= Self.maxTCPSize }

    /// The sizes to try for a client's first block, or for the successor of a full one.
    package static func sizes(after full: LentBlock?, ipProtocol: UInt8) -> [Int] {
        guard let full else { return [ipProtocol == IPProtocol.udp ? minUDPSize : sizes.lowerBound] }
        let largest = ipProtocol == IPProtocol.udp ? sizes.upperBound : maxTCPSize
        return [4 * full.size, 2 * full.size].filter { $0 > BlockDemand.minSize && $0 <= largest }
    }

    /// The port blocks that a rule may lend: its upper half. The lower half always remains for rows.
    package static func lendable(of ports: PortRange) -> Range<UInt32> {
        let (first, end) = (Int(ports.first), Int(ports.last) + 1)
        guard end - first >= minRuleSize else { return 0..<0 }
        return UInt32(((first + end) / 2 + PortBlock.size - 1) / PortBlock.size)..<UInt32(end / PortBlock.size)
    }

    /// The lowest aligned run of port blocks that has `size` ports.
    package static func run(ofSize size: Int, among blocks: Set<UInt32>) -> Range<UInt32>? {
        let count = UInt32(size / PortBlock.size)
        return blocks.filter { $0.isMultiple(of: count) }.sorted().lazy.map { $0..<$0 + count }
            .first { $0.allSatisfy(blocks.contains) }
    }
}

/// A host's request to lease ports for lent blocks.
package struct BlockDemand: Sendable, Equatable {
    /// The sizes that would help, the best first.
    package var sizes: [Int]
    /// The port blocks that may be used.
    package var candidates: [UInt32]
    /// How many of them must stay free, for hosts that need more ports for rows.
    var headroom: Int

    /// The least that is leased at once, so that every second quiet client needn't wait for the leader.
    fileprivate static let minSize = 4 * PortBlock.size

    /// The port blocks to lease.
    package func run(besides leased: Set<UInt32>) -> Range<UInt32>? {
        let free = Set(candidates).subtracting(leased)
        return sizes.lazy.map { max($0, Self.minSize) }
            .filter { free.count - $0 / PortBlock.size >= headroom }
            .compactMap { LentBlock.run(ofSize: $0, among: free) }.first
    }
}

extension TranslationTable {
    /// Chooses a block among this host's spare ports. Requests more of those if none fits.
    ///
    /// - Parameter leasing: the sizes to request.
    /// - Parameter isLent: whether a client or one of its connections still has a port block.
    package mutating func chooseBlock(
        for request: SourceRequest, sizes: [Int], leasing: [Int], isLent: (UInt32, TranslationPorts.Key) -> Bool
    ) -> LentBlock? {
        let address = lendingAddress(for: request)
        let key = TranslationPorts.Key(zone: request.zone, address: address)
        let lendable = LentBlock.lendable(of: request.ports)
        func isUsable(_ block: UInt32) -> Bool {
            lendable.contains(block) && !request.hasRedirectedPort(in: block..<block + 1) && !isLent(block, key)
        }
        let pool = ports.pool(key.zone, key.address)
        let spare = ports.spareBlocks(of: pool).filter(isUsable)
        for size in sizes {
            guard let run = LentBlock.run(ofSize: size, among: spare) else { continue }
            return LentBlock(
                router: key.zone, address: address, firstPort: UInt16(Int(run.lowerBound) * PortBlock.size), size: size,
                ipProtocol: request.tuple.ipProtocol, client: request.tuple.source, rule: request.rule)
        }
        if !lendable.isEmpty {
            ports.wantSpareBlocks(pool, sizes: leasing) {
                BlockDemand(sizes: leasing, candidates: lendable.filter(isUsable), headroom: lendable.count / 16)
            }
        }
        return nil
    }

    func lendingAddress(for request: SourceRequest) -> IPAddress {
        request.address(firstAddress(for: request) % request.count)
    }
}

extension SourceRequest {
    package var borrowerTag: Tag { .borrower(tuple.source, tuple.ipProtocol, rule: rule) }

    /// See ``LentBlock/rule``.
    var rule: UInt64 {
        let addresses = mix(first.high ^ 0xe703_7ed1_a0b4_28db, first.low ^ 0x9e37_79b9_7f4a_7c15)
        return mix(addresses ^ UInt64(count) << 32 ^ UInt64(ports.first) << 16 ^ UInt64(ports.last), zone.bits)
    }

    package func hasRedirectedPort(in blocks: Range<UInt32>) -> Bool {
        redirected.contains { PortBlock.blocks(of: $0).overlaps(blocks) }
    }
}

extension ConnectionTuple {
    package static let unprivilegedPorts = PortRange(1024, .max)
    /// The UDP destination ports that lent blocks serve. STUN, WireGuard and games use higher ones, and need a mapping that
    /// doesn't change when their workload gets a block.
    package static let blockUDPPorts = PortRange(0, 1023)

    /// Whether a lent block may translate a connection with this tuple.
    package var fitsLentBlock: Bool {
        Self.unprivilegedPorts.contains(sourcePort)
            && (ipProtocol == IPProtocol.tcp
                || ipProtocol == IPProtocol.udp && Self.blockUDPPorts.contains(destinationPort))
    }

    /// Whether a connection that rows translate needs a reservation, so that no lent block takes it over. DNS queries do without,
    /// because each may have another source port.
    package var needsSNATReservation: Bool {
        fitsLentBlock && !(ipProtocol == IPProtocol.udp && destinationPort == DNSQuery.port)
    }
}

extension TrackingLabel {
    /// Set in each ``LentBlock/target``, whose lower bits are zero. The targets of DNAT are odd.
    fileprivate static var blockFlag: UInt32 { 0x100 }
    /// The target of a reservation for SNAT that rows have done from the connection's start.
    package static var rowsTarget: UInt32 { 2 }

    package static func isBlock(target: UInt32) -> Bool { target & 0x1ff == blockFlag }

    /// Whether the connection began with a port of a ``LentBlock`` or a ``PortLoan``.
    package var hasLentPort: Bool { isClient && (Self.isBlock(target: target) || Self.isLoan(target: target)) }
}

extension Tag {
    /// The tag of verdicts that depend on whether the ``PortBlock`` with this port is lent.
    package static func lentPort(_ port: UInt16, of pool: TranslationPorts.Key) -> Tag {
        let hash = mix(pool.address.high ^ 0xb10c_0000_0000_0059, pool.address.low ^ 0x9e37_79b9_7f4a_7c15)
        return Tag(bits: mix(hash ^ UInt64(PortBlock.block(of: port)), pool.zone.bits))
    }

    /// The tag of verdicts that depend on the blocks and loans that a client has.
    static func borrower(_ client: IPAddress, _ ipProtocol: UInt8, rule: UInt64) -> Tag {
        let hash = mix(client.high ^ 0xb022_0000_0000_0053, client.low ^ 0x9e37_79b9_7f4a_7c15)
        return Tag(bits: mix(hash ^ UInt64(ipProtocol), rule))
    }
}
