// SPDX-License-Identifier: Apache-2.0
import FlowState
import FlowTables
import TestSupport
import Testing
import Topology
import Wire

@Suite struct LoanTests {
    private let pool = TranslationPorts.Key(zone: Wire.Tag(bits: 9), address: IPAddress(IPv4Address(bits: 0xc000_0201)))
    private let second: UInt64 = 1_000_000_000

    private func request(_ port: UInt16, from client: UInt32 = 1, ports: PortRange = .translation) -> SourceRequest {
        let tuple = ConnectionTuple(
            source: IPAddress(IPv4Address(bits: 0x0a00_0000 + client)),
            destination: IPAddress(IPv4Address(bits: 0x0808_0808)), sourcePort: port, destinationPort: 80,
            ipProtocol: IPProtocol.tcp)
        return SourceRequest(zone: pool.zone, tuple: tuple, first: pool.address, count: 1, ports: ports)
    }

    /// A table with one block for rows, and some windows for loans.
    private func table(windows: [UInt16]) -> StateTable {
        let table = StateTable()
        table.withPorts { [pool] ports in
            ports.setAside(windows, of: pool)
            ports.set(pool, [16] + windows.flatMap(PortLoan.blocks), now: 1)
        }
        return table
    }

    private func learn(_ learned: Learned, in table: StateTable, now: UInt64 = 1) -> LearnOutcome {
        var entries = NewLogEntries()
        return table.learn(learned, now: now, newEntries: &entries)
    }

    private func lend(_ request: SourceRequest, in table: StateTable) throws -> PortLoan {
        let loan = try #require(table.proposeLoan(for: request))
        #expect(learn(.loan(loan), in: table) == .news)
        return loan
    }

    @Test func `a loan maps its ports one to one, and an entry's label restores it`() throws {
        let loan = try lend(request(40_001), in: table(windows: [63]))
        let ports = Array(stride(from: UInt16(39_937), to: 40_960, by: 2))
        #expect(Set(ports.map(loan.externalPort)).count == 512)
        #expect(ports.allSatisfy { loan.externalPort(of: $0) >= 64_512 })
        #expect(ports.map(loan.externalPort).map(loan.clientPort) == ports)
        #expect(PortLoan(target: loan.target, for: request(40_959)) == loan)
        var changed = request(40_001)
        for distance in [1, 1 << 24] {
            changed.first = pool.address.advanced(by: distance)
            #expect(PortLoan(target: loan.target, for: changed) == nil)
        }
    }

    @Test func `a group has one borrower, and a client one loan for each of its groups`() throws {
        let table = table(windows: [63])
        let rival = try #require(table.proposeLoan(for: request(40_000, from: 2)))
        let first = try lend(request(40_000), in: table)
        #expect(learn(.loan(rival), in: table) == .refused)
        #expect(table.loan(for: request(40_002)) == first)
        #expect(table.loan(for: request(40_001)) == nil)
        #expect(try lend(request(40_000, from: 2), in: table).group != first.group)
        #expect(table.proposeLoan(for: request(50_000)) == nil)
        #expect(table.withPorts { $0.takeWantedWindows().map(\.windows) } == [33..<64])
    }

    @Test func `only the upper half of a rule's ports is lent`() {
        #expect(PortLoan.windows(in: PortRange(10_000, 19_999)) == 15..<19)
        #expect(PortLoan.windows(in: PortRange(10_000, 11_000)).isEmpty)
        let rules = [PortRange.translation, PortRange(60_000, 61_000)]
        #expect((57...60).filter { PortLoan.spares(rules, window: $0) } == [57, 60])
        #expect(table(windows: [63]).proposeLoan(for: request(40_000, ports: PortRange(1024, 30_000))) == nil)
    }

    @Test func `no loan begins while a SYN from its ports is unanswered`() {
        let table = table(windows: [63])
        var reply = request(40_010).tuple.reversed
        (reply.destination, reply.destinationPort) = (pool.address, 1030)
        var use = TranslationUse(
            zone: pool.zone, original: request(40_010).tuple, reply: reply, isNew: true, isReturn: false)
        #expect(learn(.translation(use, flags: 0x02), in: table) == .news)
        #expect(table.proposeLoan(for: request(40_000)) == nil)
        use.isReturn = true
        _ = learn(.translation(use, flags: 0x12), in: table, now: 2)
        #expect(table.proposeLoan(for: request(40_000)) != nil)
    }

    @Test func `the next owner of lent blocks keeps rows out of them, and returns them only after the loan`() throws {
        let lender = table(windows: [63])
        let loan = try lend(request(40_000), in: lender)
        let heir = StateTable()
        var news: Set<Wire.Tag> = []
        try heir.merge(lender.allRows(now: 1), now: 1, &news)
        #expect(heir.loan(of: loan.group) == loan)
        heir.withPorts { [pool] in $0.set(pool, Array(PortLoan.blocks(ofWindow: 63)), now: 1) }
        #expect(heir.source(for: request(50_000, from: 2)) == .pending)
        func returnedBlocks() -> Int {
            heir.withPorts { ports in
                ports.takeIdle(before: 2, isLent: heir.isInLentWindow) { _ in TranslationPorts.reserveBlocks }.flatMap(
                    \.blocks
                ).count
            }
        }
        #expect(returnedBlocks() == 0)
        #expect(heir.expire(now: 300 * second).contains(loan.group.tag))
        #expect(returnedBlocks() == 16)
    }

    @Test func `use prolongs a loan, except while the address has no free ports`() throws {
        let table = table(windows: [63])
        let loan = try lend(request(40_000), in: table)
        var entries = NewLogEntries()
        let isKept = table.keepLoan(loan, used: 100 * second, newEntries: &entries)
        #expect(isKept)
        _ = table.expire(now: 200 * second)
        #expect(table.loan(of: loan.group) == loan)
        _ = table.withPorts { [pool] in $0.takeIdle(before: 0, scarce: [pool]) { _ in TranslationPorts.reserveBlocks } }
        let isStillKept = table.keepLoan(loan, used: 200 * second, newEntries: &entries)
        #expect(!isStillKept && table.loan(for: request(40_000)) == nil)
        _ = table.expire(now: 300 * second)
        #expect(table.loan(of: loan.group) == loan, "its last connections still get replies")
        _ = table.expire(now: 400 * second)
        #expect(table.loan(of: loan.group) == nil)
    }
}
