// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Synchronization
import Topology
import Wire

/// Key of a ``LentBlock``. Its value tells whether the block is *open*, which means that it takes new connections. The client's host
/// refreshes the row while it does.
struct BlockKey: LearnedKey {
    var block: LentBlock

    static var kind: RowKind { .block }
    static var limits: LearnedLimits { (StateLimits.loans, StateLimits.loansPerRouter) }
    static func lifetime(_ isOpen: Bool) -> UInt64 { StateLimits.blockLifetimeNanoseconds }
    static func digest(_ isOpen: Bool) -> UInt64 { isOpen ? 1 : 2 }
    var digestKey: UInt64 { block.digest }
    var family: AddressFamily { block.address.family }
    var tag: Tag { block.tag }
    func tags(_ isOpen: Bool) -> [Tag] { block.tags }
    var list: UInt64? { block.borrowerTag.bits }
    func port(_ isOpen: Bool) -> Tag { block.router }

    func write(_ isOpen: Bool, into out: inout ByteWriter) {
        out.words(block.address)
        out.number(block.firstPort)
        out.number(UInt16(block.size))
        out.number(block.ipProtocol)
        out.number(block.router.bits)
        out.words(block.client)
        out.number(block.rule)
        out.flag(isOpen)
    }

    func value(reading reader: inout ByteReader) throws(MalformedBytes) -> Bool { try reader.flag() }
}

extension BlockKey {
    init(reading reader: inout ByteReader, _ form: UInt8) throws(MalformedBytes) {
        let address = try reader.words(RowForm.family(form))
        let (first, size) = (try reader.number(UInt16.self), Int(try reader.number(UInt16.self)))
        guard LentBlock.sizes.contains(size), size.nonzeroBitCount == 1, Int(first).isMultiple(of: size) else {
            throw MalformedBytes("a block of \(size) ports from \(first)")
        }
        let ipProtocol: UInt8 = try reader.number()
        block = try LentBlock(
            router: reader.tag(), address: address, firstPort: first, size: size, ipProtocol: ipProtocol,
            client: reader.words(address.family), rule: reader.number())
    }
}

extension StateTable {
    /// The blocks and loans of all hosts.
    package var allLentPorts: (blocks: [LentBlock], loans: [PortLoan]) {
        var found: (blocks: [LentBlock], loans: [PortLoan]) = ([], [])
        blocks.forEach { key, _, _ in found.blocks.append(key.block) }
        loans.forEach { _, loan, _ in found.loans.append(loan) }
        return found
    }

    package func hasLentDestination(_ tuple: ConnectionTuple) -> Bool {
        !lentPorts.blocks(forReply: tuple).isEmpty
            || tuple.ipProtocol == IPProtocol.tcp
                && !loans.keys(of: LoanKey.list(tuple.destination, port: tuple.destinationPort)).isEmpty
    }

    package func block(forReply tuple: ConnectionTuple, in router: Tag) -> LentBlock? {
        lentPorts.blocks(forReply: tuple).last { $0.router == router }
    }

    /// The block that an entry has its port from; `nil` if that has ended.
    package func block(withTarget target: UInt32, translated: ConnectionTuple) -> LentBlock? {
        lentPorts.blocks(forReply: translated.reversed).first { $0.target == target }
    }

    package func block(withTarget target: UInt32, for request: SourceRequest) -> LentBlock? {
        blocks.keys(of: request.borrowerTag.bits).lazy.map(\.block).first { $0.target == target }
    }

    package func hasBlock(for request: SourceRequest) -> Bool { !blocks.keys(of: request.borrowerTag.bits).isEmpty }

    package func openBlock(for request: SourceRequest) -> LentBlock? {
        usableBlocks(for: request).filter { blocks[BlockKey(block: $0)] == true }.max { $0.size < $1.size }
    }

    private func usableBlocks(for request: SourceRequest) -> [LentBlock] {
        blocks.keys(of: request.borrowerTag.bits).map(\.block).filter {
            !isScarce($0.pool) && !request.hasRedirectedPort(in: $0.portBlocks)
        }
    }

    /// Blocks and loans take no connections, and so expire, while other hosts find no free ports of their address.
    func isScarce(_ pool: TranslationPorts.Key) -> Bool {
        translations.state.withLock { $0.table.ports[pool]?.isScarce == true }
    }

    /// Whether a client or one of its connections has a port block.
    package func isLent(_ portBlock: UInt32, of pool: TranslationPorts.Key) -> Bool {
        lentPorts.contains(portBlock, of: pool)
    }

    /// Gives a client its first open block, or a larger one. Returns it unless nothing has changed.
    ///
    /// - Parameter full: the client's open block, if it has one.
    /// - Parameter helps: whether a block would take the client's connection to the fast path.
    package func lendBlock(
        for request: SourceRequest, replacing full: LentBlock?, now: UInt64, newEntries: inout NewLogEntries,
        helps: (LentBlock) -> Bool
    ) -> LentBlock? {
        let sizes = LentBlock.sizes(after: full, ipProtocol: request.tuple.ipProtocol)
        return lentPorts.lending.withLock { _ in
            // Another thread may have been quicker.
            guard openBlock(for: request) == full, let smallest = sizes.last else { return nil }
            let closed = usableBlocks(for: request).filter { full == nil ? $0.size == smallest : $0.size >= smallest }
            let chosen =
                closed.first
                ?? translations.lend {
                    $0.chooseBlock(for: request, sizes: sizes, leasing: sizes, isLent: lentPorts.contains)
                }
            guard let block = chosen, helps(block),
                blocks.learn(BlockKey(block: block), true, now: now, &newEntries) == .news
            else { return nil }
            withPorts { $0.noteLent(block.portBlocks, of: block.pool, now: now) }
            return block
        }
    }

    /// Notes that connections were opened with a block. Returns false if it must not take more.
    package func keepBlock(_ block: LentBlock, used: UInt64, newEntries: inout NewLogEntries) -> Bool {
        guard let isOpen = blocks[BlockKey(block: block)] else { return false }
        _ = blocks.learn(BlockKey(block: block), isOpen, now: used, &newEntries)
        return isOpen && !isScarce(block.pool)
    }

    /// Prolongs a block of the smallest size that still has connections. Moving these to rows wouldn't free its ports, and its
    /// client would need another block for its next connection.
    package func keepSmallBlock(_ block: LentBlock, now: UInt64, newEntries: inout NewLogEntries) {
        if block.size == LentBlock.sizes.lowerBound, !isScarce(block.pool) {
            _ = keepBlock(block, used: now, newEntries: &newEntries)
        }
    }

    package func isCrowded(_ block: LentBlock) -> Bool { lentPorts.lastFull(block) != nil }

    /// Notes how a check has found a block. It is *crowded* until it hasn't been full for a while. Returns whether that begins now.
    package func noteCheck(of block: LentBlock, isFull: Bool, now: UInt64) -> Bool {
        let last = lentPorts.lastFull(block)
        if isFull || last.map({ now > $0 + StateLimits.crowdedBlockNanoseconds }) == true {
            lentPorts.setLastFull(block, to: isFull ? now : nil)
        }
        return isFull && last == nil
    }

    /// Lets a block take no more connections. Returns whether it was open.
    package func closeBlock(_ block: LentBlock, now: UInt64, newEntries: inout NewLogEntries) -> Bool {
        blocks[BlockKey(block: block)] == true
            && blocks.learn(BlockKey(block: block), false, now: now, &newEntries) == .news
    }
}
