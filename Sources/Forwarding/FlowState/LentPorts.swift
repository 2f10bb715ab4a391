// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Synchronization
import Topology
import Wire

/// Indexes what is lent by ``PortBlock``. The tables that it follows bound its size. Its lock is taken last.
final class LentPorts: Sendable {
    private struct Place: Hashable {
        var address: IPAddress
        var portBlock: UInt32
        /// `nil` for all routers. Those of several tenants may have one address.
        var router: Tag?
    }

    private struct State {
        var blocks: [Place: [LentBlock]] = [:]
        /// When this host last found each crowded block full.
        var lastFull: [LentBlock: UInt64] = [:]
        var loans: [Tag: [PortLoan]] = [:]
        /// Counts blocks, loans and records. A record keeps its port from its block's end until rows have it.
        var users: [Place: Int] = [:]
    }

    private let state = Mutex(State())
    /// Makes choosing and lending a block one step. It is taken before the tables' locks.
    let lending = Mutex(())

    func noteBlock(_ key: BlockKey, from old: Bool?, to new: Bool?) {
        guard (old == nil) != (new == nil), case let block = key.block else { return }
        count(block.portBlocks, of: block.pool, by: new == nil ? -1 : 1)
        state.withLock { state in
            state.lastFull[block] = nil
            for portBlock in block.portBlocks {
                let place = Place(address: block.address, portBlock: portBlock)
                let blocks = state.blocks[place, default: []].filter { $0 != block } + (new == nil ? [] : [block])
                state.blocks[place] = blocks.isEmpty ? nil : blocks
            }
        }
    }

    func lastFull(_ block: LentBlock) -> UInt64? { state.withLock { $0.lastFull[block] } }
    func setLastFull(_ block: LentBlock, to time: UInt64?) { state.withLock { $0.lastFull[block] = time } }

    func noteLoan(_ key: LoanKey, from old: PortLoan?, to new: PortLoan?) {
        let pool = TranslationPorts.Key(zone: key.group.router, address: key.group.address)
        count(key.group.portBlocks, of: pool, by: (new == nil ? 0 : 1) - (old == nil ? 0 : 1))
        state.withLock { state in
            if let old {
                let others = state.loans[old.borrowerTag, default: []].filter { $0 != old }
                state.loans[old.borrowerTag] = others.isEmpty ? nil : others
            }
            if let new { state.loans[new.borrowerTag, default: []].append(new) }
        }
    }

    func loans(of borrower: Tag) -> [PortLoan] { state.withLock { $0.loans[borrower] ?? [] } }

    func noteRecord(_ key: EntryKey, _ record: EntryRecord?, by change: Int) {
        guard let use = record?.lentUse(key) else { return }
        let portBlock = PortBlock.block(of: use.reply.destinationPort)
        count(portBlock..<portBlock + 1, of: .init(zone: use.zone, address: use.reply.destination), by: change)
    }

    private func count(_ portBlocks: Range<UInt32>, of pool: TranslationPorts.Key, by change: Int) {
        state.withLock { state in
            for portBlock in portBlocks {
                state.users.add(change, to: Place(address: pool.address, portBlock: portBlock, router: pool.zone))
            }
        }
    }

    func contains(_ portBlock: UInt32, of pool: TranslationPorts.Key) -> Bool {
        let place = Place(address: pool.address, portBlock: portBlock, router: pool.zone)
        return state.withLock { !$0.users.isEmpty && $0.users[place] != nil }
    }

    /// The blocks of all routers that have a packet's destination.
    func blocks(forReply tuple: ConnectionTuple) -> [LentBlock] {
        let place = Place(address: tuple.destination, portBlock: PortBlock.block(of: tuple.destinationPort))
        return state.withLock { $0.blocks[place] ?? [] }.filter { $0.ipProtocol == tuple.ipProtocol }
    }
}

extension EntryRecord {
    /// The translation of a connection that an entry owns, and that has a lent port.
    func lentUse(_ key: EntryKey) -> TranslationUse? {
        guard isOwnedByEntry, label.hasLentPort else { return nil }
        for case .translation(let use) in path.rows(after: key.tuple) { return use }
        return nil
    }
}
