// SPDX-License-Identifier: Apache-2.0
import FlowTables
import Synchronization
import Topology
import Wire

extension ResolvedName: LearnedKey {
    static var kind: RowKind { .name }
    static var limits: LearnedLimits { (StateLimits.names, StateLimits.namesPerPort) }
    static func lifetime(_ value: Terms) -> UInt64 { (UInt64(value.ttl) + UInt64(value.grace)) * 1_000_000_000 }
    var digestKey: UInt64 { mix(tag.bits, stableHash(name)) }
    var family: AddressFamily { if case .address(let address) = answer { address.family } else { .ipv4 } }
    var list: UInt64? { tag.bits }
    func port(_ value: Terms) -> Tag { port }

    /// A log entry stands for 100 bytes, and the fields besides the names take up to 56.
    var logEntries: Int {
        let target = if case .alias(let target) = answer { target.utf8.count } else { 0 }
        return (56 + name.utf8.count + target + 99) / 100
    }

    static func digest(_ value: Terms) -> UInt64 {
        UInt64(value.ttl) << 32 | UInt64(value.grace) << 1 | (value.isMatched ? 1 : 0)
    }

    func write(_ value: Terms, into out: inout ByteWriter) {
        switch answer {
        case .address(let address):
            out.flag(false)
            out.words(address)
        case .alias(let target):
            out.flag(true)
            out.text(target)
        }
        out.number(port.bits)
        out.text(name)
        out.number(value.tenant.bits)
        out.number(value.ttl)
        out.number(value.grace)
        out.flag(value.isMatched)
    }

    init(reading reader: inout ByteReader, _ form: UInt8) throws(MalformedBytes) {
        let answer: Answer =
            try reader.flag() ? .alias(try reader.dnsName()) : .address(try reader.words(RowForm.family(form)))
        let port = try reader.tag()
        self.init(try reader.dnsName(), answer, at: port)
    }

    func value(reading reader: inout ByteReader) throws(MalformedBytes) -> Terms {
        try Terms(tenant: reader.tag(), ttl: reader.number(), grace: reader.number(), isMatched: reader.flag())
    }
}

extension ByteReader {
    /// Reports print these names, so they must be printable.
    fileprivate mutating func dnsName() throws(MalformedBytes) -> String {
        let name = try text()
        guard name.utf8.count <= 253, name.utf8.allSatisfy({ (0x21..<0x7f).contains($0) }) else {
            throw MalformedBytes("an invalid DNS name")
        }
        return name
    }
}

/// Counts the rows of resolved names, and shares their table. A port gets another row only while it has fewer than its tenant
/// would leave free, so no tenant takes more than half.
final class NameShares: Sendable {
    private struct Counts {
        var total = 0
        var ofTenant: [Tag: Int] = [:]
        var ofPort: [Tag: Int] = [:]
        var unmatched: [Tag: Int] = [:]
    }
    private let counts = Mutex(Counts())
    /// Whether all nodes of the cluster can read these rows.

    @Sendable func note(_ row: ResolvedName, _ old: ResolvedName.Terms?, _ new: ResolvedName.Terms?) {
        counts.withLock { counts in
            if let new {
                counts.total += 1
                counts.ofTenant[new.tenant, default: 0] += 1
                counts.ofPort[row.port, default: 0] += 1
                if !new.isMatched { counts.unmatched[row.port, default: 0] += 1 }
            }
            if let old {
                counts.total -= 1
                counts.ofTenant.countDown(old.tenant)
                counts.ofPort.countDown(row.port)
                if !old.isMatched { counts.unmatched.countDown(row.port) }
            }
        }
    }

    func count(of port: Tag) -> Int { counts.withLock { $0.ofPort[port] ?? 0 } }

    func hasRoom(at port: Tag, _ terms: ResolvedName.Terms) -> Bool {
        counts.withLock { counts in
            let free = StateLimits.names - counts.total
            guard
                counts.ofPort[port, default: 0]
                    < min(StateLimits.namesPerPort, free - counts.ofTenant[terms.tenant, default: 0])
            else { return false }
            return terms.isMatched
                || counts.total < StateLimits.names / 4
                    && counts.unmatched[port, default: 0] < StateLimits.unmatchedNamesPerPort
        }
    }
}

extension StateTable {
    package func names(of answer: ResolvedName.Answer, at port: Tag) -> [String] {
        names.keys(of: Tag.names(of: answer, at: port).bits).compactMap {
            $0.port == port && $0.answer == answer ? $0.name : nil
        }
    }

    package func hasNames(at port: Tag) -> Bool { nameShares.count(of: port) > 0 }

    /// The addresses that a port has resolved for a name, the most recently used first. If there are none, those that are stored
    /// under a pattern that matches it. It reads the whole table.
    package func addresses(of name: String, at port: Tag) -> [IPAddress] {
        var found: [(used: UInt64, address: IPAddress, isExact: Bool)] = []
        names.visit { row in
            if row.key.port == port, case .address(let address) = row.key.answer,
                DomainPattern.longest(matching: name, where: { $0.description == row.key.name }) != nil
            {
                found.append((row.used, address, row.key.name == name))
            }
            return true
        }
        if found.contains(where: \.isExact) { found.removeAll { !$0.isExact } }
        return found.sorted { ($0.used, $0.address) > ($1.used, $1.address) }.map(\.address)
    }

    /// Stores the result of a lookup. It is news only if the row is new, because flows don't depend on its terms.
    package func learn(
        _ row: ResolvedName, _ terms: ResolvedName.Terms, now: UInt64, newEntries: inout NewLogEntries
    ) -> LearnOutcome {
        let known = names[row]
        guard known != nil || nameShares.hasRoom(at: row.port, terms) else { return .refused }
        var terms = terms
        if nameShares.count(of: row.port) > StateLimits.namesPerPort / 2 {
            terms.grace = min(terms.grace, known?.grace ?? StateLimits.crowdedNameGrace)
        }
        // A cached reply has a shorter TTL each second, and each change of the terms would have to be replicated.
        terms.ttl = max(terms.ttl, known?.ttl ?? 0)
        let outcome = names.learn(row, terms, now: now, &newEntries)
        return known == nil ? outcome : .known
    }

    /// Restarts the lifetimes of the rows with a ``ResolvedName/tag``.
    package func renewNames(_ tag: Tag, now: UInt64, newEntries: inout NewLogEntries) {
        for row in names.keys(of: tag.bits) {
            if let terms = names[row] { _ = names.learn(row, terms, now: now, &newEntries) }
        }
    }
}
