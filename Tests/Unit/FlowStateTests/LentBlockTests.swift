// SPDX-License-Identifier: Apache-2.0
import FlowState
import FlowTables
import TestSupport
import Testing
import Topology
import Wire

@Suite struct LentBlockTests {
    private let pool = TranslationPorts.Key(zone: Wire.Tag(bits: 9), address: IPAddress(IPv4Address(bits: 0xc000_0201)))
    private let second: UInt64 = 1_000_000_000

    private func request(from client: UInt32 = 1, _ ipProtocol: UInt8 = IPProtocol.tcp) -> SourceRequest {
        let tuple = ConnectionTuple(
            source: IPAddress(IPv4Address(bits: 0x0a00_0000 + client)),
            destination: IPAddress(IPv4Address(bits: 0x0808_0808)), sourcePort: 40_000, destinationPort: 443,
            ipProtocol: ipProtocol)
        return SourceRequest(zone: pool.zone, tuple: tuple, first: pool.address, count: 1, ports: .translation)
    }

    private func heldBlocks(_ table: StateTable) -> [UInt32] { table.withPorts { [pool] in $0[pool]?.blocks ?? [] } }

    /// Lends a block, after leasing what the table demands for it.
    private func lend(_ request: SourceRequest, replacing full: LentBlock? = nil, in table: StateTable) -> LentBlock? {
        var entries = NewLogEntries()
        func attempt() -> LentBlock? {
            table.lendBlock(for: request, replacing: full, now: 1, newEntries: &entries) { _ in true }
        }
        return leasing(in: table, attempt)
    }

    private func leasing<Lent>(in table: StateTable, _ attempt: () -> Lent?) -> Lent? {
        if let lent = attempt() { return lent }
        for (key, demand) in table.withPorts({ $0.takeBlockDemands() }) {
            let held = heldBlocks(table)
            guard let run = demand.run(besides: Set(held)) else { continue }
            table.withPorts { ports in
                ports.setAside(run, of: key, now: 1)
                ports.set(key, (held + run).sorted(), now: 1)
            }
        }
        return attempt()
    }

    private func copy(of table: StateTable) throws -> StateTable {
        let other = StateTable()
        var news: Set<Wire.Tag> = []
        try other.merge(table.allRows(now: 1), now: 1, &news)
        return other
    }

    @Test func `one address serves 236 quiet clients, each with ports of its own in the upper half`() {
        let table = StateTable()
        let blocks = (1...600).compactMap { lend(request(from: $0), in: table) }
        #expect(blocks.count == 236)
        #expect(Set(blocks.map(\.firstPort)).count == blocks.count)
        #expect(blocks.allSatisfy { $0.size == 128 && $0.firstPort >= 33_280 })
        #expect(table.source(for: request(from: 700)) == .pending, "rows get none of these ports")
    }

    @Test func `a full block is followed by larger ones, and its connections still find it`() throws {
        let table = StateTable()
        var blocks = [try #require(lend(request(), in: table))]
        while let next = lend(request(), replacing: blocks.last, in: table) { blocks.append(next) }
        #expect(blocks.map(\.size) == [128, 512, 1024])
        #expect(blocks.map(\.isFollowedByLoans) == [false, false, true])
        #expect(table.openBlock(for: request()) == blocks.last)
        #expect(blocks.map { table.block(withTarget: $0.target, for: request()) } == blocks)
        #expect(table.block(withTarget: blocks[0].target, for: request(from: 2)) == nil)
        let first = try #require(lend(request(IPProtocol.udp), in: table))
        let udp = Array(sequence(first: first) { lend(request(IPProtocol.udp), replacing: $0, in: table) })
        #expect(udp.map(\.size) == [1024, 4096, 16_384])
    }

    @Test func `loans map all even source ports of two Linux clients one to one`() throws {
        let table = StateTable()
        var (entries, external) = (NewLogEntries(), Set<UInt16>())
        for client: UInt32 in [1, 2] {
            var request = request(from: client)
            for port in stride(from: UInt16(32_768), to: 61_000, by: 2) {
                request.tuple.sourcePort = port
                let known = table.openLoans(for: request).first { $0.covers(port) }
                let found = known ?? leasing(in: table) { table.lendGroup(for: request, now: 1, newEntries: &entries) }
                let loan = try #require(found)
                if loan.clientPort(of: loan.externalPort(of: port)) == port {
                    external.insert(loan.externalPort(of: port))
                }
            }
            let second = table.lendGroup(for: request, now: 1, newEntries: &entries)
            #expect(second == nil && table.openLoans(for: request).count == 28)
        }
        #expect(external.count == 2 * 14_116)
        #expect(table.source(for: request(from: 3)) == .pending, "rows get none of these ports")
    }

    @Test func `a closed block takes no connections until its client needs it again`() throws {
        let table = StateTable()
        let small = try #require(lend(request(), in: table))
        let large = try #require(lend(request(), replacing: small, in: table))
        #expect(large.isOversized(forConnections: 31) && !large.isOversized(forConnections: 32))
        #expect(!small.isOversized(forConnections: 1))
        var entries = NewLogEntries()
        let isClosed = table.closeBlock(large, now: 1, newEntries: &entries)
        let isKept = table.keepBlock(large, used: 1, newEntries: &entries)
        #expect(isClosed && !isKept)
        #expect(try copy(of: table).openBlock(for: request()) == small)
        #expect(lend(request(), replacing: small, in: table) == large)
    }

    @Test func `a block is crowded until it hasn't been full for five seconds`() throws {
        let table = StateTable()
        let block = try #require(lend(request(), in: table))
        let checks: [(seconds: UInt64, isFull: Bool)] = [(1, false), (2, true), (4, true), (8, false), (10, false)]
        let results = checks.map {
            [table.noteCheck(of: block, isFull: $0.isFull, now: $0.seconds * second), table.isCrowded(block)]
        }
        #expect(results == [[false, false], [true, true], [false, true], [false, true], [false, false]])
    }

    @Test func `replies find a block only by its router, protocol and ports`() throws {
        let lender = StateTable()
        let block = try #require(lend(request(IPProtocol.udp), in: lender))
        let edge = try copy(of: lender)
        var reply = request(IPProtocol.udp).tuple.reversed
        reply.destination = pool.address
        let found = (block.firstPort - 1...block.ports.upperBound + 1).filter { port in
            reply.destinationPort = port
            return edge.block(forReply: reply, in: pool.zone) == block
        }
        #expect(found == Array(block.ports))
        reply.destinationPort = block.firstPort
        #expect(edge.block(forReply: reply, in: Wire.Tag(bits: 10)) == nil)
        reply.ipProtocol = IPProtocol.tcp
        #expect(!edge.hasLentDestination(reply))
    }

    @Test func `a block has no forwarded port`() throws {
        let table = StateTable()
        let first = try #require(lend(request(), in: table))
        var request = request()
        request.redirected = [PortRange(first.firstPort + 63, first.firstPort + 700)]
        #expect(table.openBlock(for: request) == nil)
        #expect(try #require(lend(request, in: table)).firstPort > first.firstPort + 700)
    }

    @Test func `the next owner of lent ports keeps rows out of them, and returns them a while after the block`() throws
    {
        let lender = StateTable()
        let block = try #require(lend(request(), in: lender))
        let heir = try copy(of: lender)
        heir.withPorts { [pool] in $0.set(pool, Array(block.portBlocks), now: 1) }
        #expect(heir.source(for: request(from: 2)) == .pending)
        func returned(at seconds: UInt64) -> [UInt32] {
            heir.withPorts { [second] ports in
                ports.takeUnlent(before: (seconds - 60) * second, now: seconds * second, isLent: heir.isLent).flatMap(
                    \.blocks)
            }
        }
        #expect(returned(at: 260).isEmpty)
        #expect(heir.expire(now: 280 * second).contains(block.tag))
        #expect(returned(at: 290).isEmpty)
        #expect(returned(at: 330) == Array(block.portBlocks))
    }

    @Test func `ports that an ended block has left to a connection serve rows`() throws {
        let table = StateTable()
        let block = try #require(lend(request(), in: table))
        var reply = request().tuple.reversed
        (reply.destination, reply.destinationPort) = (pool.address, block.firstPort)
        let use = TranslationUse(zone: pool.zone, original: request().tuple, reply: reply, isNew: true, isReturn: false)
        var entries = NewLogEntries()
        let owner = ConnectionOwner(tenant: Wire.Tag(bits: 1))
        _ = table.adopt([.translation(use)], phase: .open, owner: owner, now: second, newEntries: &entries)
        _ = table.expire(now: 280 * second)
        _ = table.withPorts { [second] in $0.takeUnlent(before: 300 * second, now: 360 * second, isLent: table.isLent) }
        #expect(heldBlocks(table) == [block.portBlocks.lowerBound])
        #expect(table.source(for: request(from: 2)) != .pending)
    }

    @Test func `use prolongs a block, except while the address has no free ports`() throws {
        let table = StateTable()
        let block = try #require(lend(request(), in: table))
        var entries = NewLogEntries()
        let isKept = table.keepBlock(block, used: 100 * second, newEntries: &entries)
        _ = table.expire(now: 300 * second)
        #expect(isKept && table.openBlock(for: request()) == block)
        _ = table.withPorts { [pool] in $0.takeIdle(before: 0, scarce: [pool]) { _ in TranslationPorts.reserveBlocks } }
        let isStillKept = table.keepBlock(block, used: 300 * second, newEntries: &entries)
        #expect(!isStillKept && table.openBlock(for: request()) == nil)
        #expect(table.block(withTarget: block.target, for: request()) == block, "its connections go on")
        _ = table.expire(now: 600 * second)
        #expect(table.block(withTarget: block.target, for: request()) == nil)
    }

    @Test func `a label tells blocks, loans, DNAT and rows apart`() throws {
        let block = try #require(lend(request(), in: StateTable()))
        let loan = PortLoan(
            .init(router: pool.zone, address: pool.address, port: 64_513), client: block.client, clientPorts: 40_000,
            rule: block.rule)
        let targets = [
            block.target, loan.target, TrackingLabel.hash(ofTarget: pool.address, port: 80), TrackingLabel.rowsTarget,
            0,
        ]
        #expect(targets.filter(TrackingLabel.isBlock) == [block.target])
        #expect(targets.filter(TrackingLabel.isLoan) == [loan.target])
        #expect(PortLoan(target: loan.target, for: request()) == loan)
        #expect(loan.group.portBlocks == 1008..<1024)
    }
}
