// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Synchronization
import Wire

/// Key of a ``PortLoan``. The borrower's host refreshes the row while the client opens connections with it.
struct LoanKey: LearnedKey {
    var group: PortLoan.Group

    static var kind: RowKind { .loan }
    static var limits: LearnedLimits { (StateLimits.loans, StateLimits.loansPerRouter) }
    static func lifetime(_ value: PortLoan) -> UInt64 { StateLimits.loanLifetimeNanoseconds }
    static func rank(_ value: PortLoan, _ stamp: RowStamp) -> UInt64? { 0 }
    static func digest(_ value: PortLoan) -> UInt64 { value.borrowerTag.bits }
    var digestKey: UInt64 { tag.bits }
    var family: AddressFamily { group.address.family }
    var tag: Tag { group.tag }
    func tags(_ value: PortLoan) -> [Tag] { [tag, value.borrowerTag] }
    func secondaryKeys(_ value: PortLoan) -> [UInt64] { [value.borrowerTag.bits] }
    var list: UInt64? { Self.list(group.address, port: group.ports) }
    func port(_ value: PortLoan) -> Tag { group.router }

    /// Routers of several tenants may have one address.
    static func list(_ address: IPAddress, port: UInt16) -> UInt64 {
        PortLoan.Group(router: Tag(bits: .max), address: address, port: port).tag.bits
    }

    func write(_ value: PortLoan, into out: inout ByteWriter) {
        out.words(group.address)
        out.number(group.ports)
        out.number(group.router.bits)
        out.words(value.client)
        out.number(value.clientPorts)
        out.number(value.rule)
    }

    func value(reading reader: inout ByteReader) throws(MalformedBytes) -> PortLoan {
        try PortLoan(group, client: reader.words(family), clientPorts: reader.number(), rule: reader.number())
    }
}

extension LoanKey {
    init(reading reader: inout ByteReader, _ form: UInt8) throws(MalformedBytes) {
        let address = try reader.words(RowForm.family(form))
        let port: UInt16 = try reader.number()
        group = PortLoan.Group(router: try reader.tag(), address: address, port: port)
    }
}

/// Counts the loans and the records that use each group of ports. A record keeps its port from its loan's end until rows have it.
/// The tables of both bound its size. Its lock is taken last.
final class LentPorts: Sendable {
    private let users = Mutex<[PortLoan.Group: Int]>([:])
    /// Makes the check and the beginning of a loan one step. It is taken before the tables' locks.
    let lending = Mutex(())

    func noteLoan(_ key: LoanKey, from old: PortLoan?, to new: PortLoan?) {
        change(key.group, by: (new == nil ? 0 : 1) - (old == nil ? 0 : 1))
    }

    func change(_ key: EntryKey, _ record: EntryRecord?, by change: Int) {
        if let group = record?.lentGroup(key) { self.change(group, by: change) }
    }

    private func change(_ group: PortLoan.Group, by change: Int) { users.withLock { $0.add(change, to: group) } }

    func contains(_ group: PortLoan.Group) -> Bool { users.withLock { $0[group] != nil } }

    /// Whether either group of a window is in use.
    func containsWindow(of group: PortLoan.Group) -> Bool {
        var other = group
        other.ports ^= 1
        return users.withLock { !$0.isEmpty && ($0[group] != nil || $0[other] != nil) }
    }
}

extension StateTable {
    package func loan(of group: PortLoan.Group) -> PortLoan? { loans[LoanKey(group: group)] }

    package func loan(for request: SourceRequest) -> PortLoan? {
        loans.entry(secondaryKey: request.borrowerTag.bits).flatMap { isScarce($0.value) ? nil : $0.value }
    }

    /// Whether the connection of a record has a lent port, and its loan has ended.
    package func hasLostLoan(_ key: EntryKey, _ record: EntryRecord) -> Bool {
        record.lentGroup(key).map { loan(of: $0)?.client != key.tuple.source } == true
    }

    /// Loans open no connections, and so run out, while other hosts find no free ports of their address.
    private func isScarce(_ loan: PortLoan) -> Bool {
        let pool = TranslationPorts.Key(zone: loan.group.router, address: loan.group.address)
        return translations.state.withLock { $0.table.ports[pool]?.isScarce == true }
    }

    package func isLent(_ port: UInt16, of address: IPAddress) -> Bool {
        !loans.keys(of: LoanKey.list(address, port: port)).isEmpty
    }

    /// A loan that this host could give. It begins when it is learned.
    package func proposeLoan(for request: SourceRequest) -> PortLoan? { translations.proposeLoan(for: request) }

    /// Whether loans or their connections use a port's window.
    package func isInLentWindow(_ port: UInt16, of pool: TranslationPorts.Key) -> Bool {
        lentPorts.containsWindow(of: PortLoan.Group(router: pool.zone, address: pool.address, port: port))
    }

    /// Begins or prolongs a loan.
    func learn(_ loan: PortLoan, _ now: UInt64, _ newEntries: inout NewLogEntries) -> LearnOutcome {
        lentPorts.lending.withLock { _ in
            let isNew = self.loan(of: loan.group) != loan
            if isNew, lentPorts.contains(loan.group) || loans.entry(secondaryKey: loan.borrowerTag.bits) != nil {
                return .refused
            }
            return loans.learn(LoanKey(group: loan.group), loan, now: now, &newEntries)
        }
    }

    /// Notes that a flow has opened connections with a loan. Returns false if it must not open more.
    package func keepLoan(_ loan: PortLoan, used: UInt64, newEntries: inout NewLogEntries) -> Bool {
        self.loan(of: loan.group) == loan && learn(loan, used, &newEntries) != .refused && !isScarce(loan)
    }
}

extension EntryRecord {
    fileprivate func lentGroup(_ key: EntryKey) -> PortLoan.Group? {
        guard isOwnedByEntry, label.hasLentPort else { return nil }
        for case .translation(let use) in path.rows(after: key.tuple) {
            return PortLoan.Group(router: use.zone, address: use.reply.destination, port: use.reply.destinationPort)
        }
        return nil
    }
}
