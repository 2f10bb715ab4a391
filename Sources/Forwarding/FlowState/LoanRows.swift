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
    /// Must stay as version 0.6.0 computes it, or the hosts' tables would seem to differ.
    static func digest(_ value: PortLoan) -> UInt64 {
        let hash = mix(value.client.high ^ 0xb022_0000_0000_0053, value.client.low ^ 0x9e37_79b9_7f4a_7c15)
        return mix(hash ^ UInt64(value.clientPorts), value.rule)
    }
    var digestKey: UInt64 { tag.bits }
    var family: AddressFamily { group.address.family }
    var tag: Tag { group.tag }
    func tags(_ value: PortLoan) -> [Tag] { [tag, value.borrowerTag] }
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

extension StateTable {
    package func loan(of group: PortLoan.Group) -> PortLoan? { loans[LoanKey(group: group)] }

    package func openLoans(for request: SourceRequest) -> [PortLoan] {
        lentPorts.loans(of: request.borrowerTag).filter {
            isOpen($0) && !request.hasRedirectedPort(in: $0.group.portBlocks)
        }
    }

    private func isOpen(_ loan: PortLoan) -> Bool {
        !isScarce(.init(zone: loan.group.router, address: loan.group.address))
    }

    /// Gives a client a loan for the source port of a connection. Returns it unless nothing has changed.
    package func lendGroup(for request: SourceRequest, now: UInt64, newEntries: inout NewLogEntries) -> PortLoan? {
        lentPorts.lending.withLock { _ in
            guard !openLoans(for: request).contains(where: { $0.covers(request.tuple.sourcePort) }),
                let group = translations.lend({ $0.takeGroup(for: request, now: now, isLent: lentPorts.contains) }),
                case let loan = PortLoan(group, for: request),
                loans.learn(LoanKey(group: group), loan, now: now, &newEntries) == .news
            else { return nil }
            return loan
        }
    }

    /// Notes that connections were opened with a loan. Returns false if it must not take more.
    package func keepLoan(_ loan: PortLoan, used: UInt64, newEntries: inout NewLogEntries) -> Bool {
        guard self.loan(of: loan.group) == loan else { return false }
        _ = loans.learn(LoanKey(group: loan.group), loan, now: used, &newEntries)
        return isOpen(loan)
    }

    /// Whether the connection of a record has the port of a loan that has ended.
    package func hasLostLoan(_ record: StoredRecord) -> Bool {
        guard TrackingLabel.isLoan(target: record.value.label.target), let use = record.value.lentUse(record.key) else {
            return false
        }
        let group = PortLoan.Group(router: use.zone, address: use.reply.destination, port: use.reply.destinationPort)
        return loan(of: group)?.client != record.key.tuple.source
    }
}
