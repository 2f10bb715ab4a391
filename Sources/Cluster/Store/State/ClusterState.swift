// SPDX-License-Identifier: Apache-2.0
import Consensus
import HashTreeCollections
import Topology
import Wire

/// The replicated state of the cluster as of one log entry. A value: a reader keeps an unchanged copy. The same entries
/// produce the same state on every node; ``digest`` checks that.
///
/// Readers hold a copy while the next entry is applied. Data that grows with the number of ports therefore lies in trees
/// with structural sharing, or in dictionaries by device.
package struct ClusterState: Sendable {
    /// The last entry that was applied.
    package internal(set) var applied = LogPosition.zero
    /// The Raft members as of that entry.
    package internal(set) var members = Members()
    /// `nil` before the cluster's first entry.
    package internal(set) var cluster: ClusterRecord?
    /// The newest command format that the cluster logs. An operator raises it with `selvage cluster upgrade`. Until then
    /// every node can return to its previous version.
    package internal(set) var format = Transaction.baseFormat
    /// The configured virtual network. Its revision is the log index of the entry that changed it last.
    package internal(set) var topology = Topology()
    /// Versions of all objects, each with the object's share of the digest.
    var versions = TreeDictionary<ObjectKey, Stamp>()
    package internal(set) var nodes: [NodeID: NodeRecord] = [:]
    /// Removed nodes. Their ids are never used again.
    package internal(set) var removed: [NodeID: RemovedNode] = [:]
    package internal(set) var tokens: [String: JoinToken] = [:]
    /// Keys that encrypt replicated flow state, by number.
    package internal(set) var stateKeys: [UInt8: StateKeyRecord] = [:]
    package internal(set) var authorities: [String: AuthorityRecord] = [:]
    /// API keys by name.
    package internal(set) var keys: [String: AccessKey] = [:]
    /// Certificates of clients by serial, until they expire.
    package internal(set) var clients: [String: ClientRecord] = [:]
    /// Secrets of demoted and removed nodes. Nodes that were removed before command format 5 have no entry.
    package internal(set) var knownSecrets: [NodeID: KnownSecrets] = [:]
    /// SHA-256 of each node's public keys in hexadecimal, from command format 16 on. Removed nodes keep their entries.
    package internal(set) var nodeKeys: [NodeID: [String]] = [:]
    /// Leased blocks by pool.
    package internal(set) var leases: [String: [BlockLease]] = [:]
    package internal(set) var changeLog = ChangeLog()
    /// Changes that wait for a confirmation, by revision.
    package internal(set) var trials: [UInt64: Trial] = [:]
    /// Outcomes that clients may still request again.
    var sessions = SessionTable()
    /// The search for a free tunnel key starts here. Keys are reused as late as possible: frames in flight to a deleted
    /// port must not reach another port.
    var nextTunnelKey = TunnelKeys.first
    var takenTunnelKeys = TreeSet<UInt32>()
    /// The digest without the counters. Nearly every entry changes them, so they are added only when needed.
    var sum = StateDigest()

    /// Sum over all rows. Two nodes that applied the same entry have the same digest; otherwise a node raises an alarm.
    package var digest: StateDigest {
        var digest = sum
        if let counters = row(.counters) { digest.add(StateDigest(of: counters, named: .counters)) }
        return digest
    }

    package init() {}

    /// The revisions that created and last changed an object.
    package struct Version: Sendable, Hashable {
        package var created: UInt64
        package var modified: UInt64

        package init(created: UInt64, modified: UInt64) {
            self.created = created
            self.modified = modified
        }
    }

    /// Returns an object's version, or `nil` if the object doesn't exist.
    package func version(of key: ObjectKey) -> Version? { versions[key]?.version }

    /// A version, and the hash of the object's row.
    struct Stamp: Sendable, Hashable {
        var version: Version
        var hash: StateDigest
        /// Of the row, in bytes.
        var size: Int
    }

    package internal(set) var tenants = TenantTotals()

    /// Nodes whose version doesn't support a command format, sorted by name.
    package func nodes(without format: UInt8) -> [NodeRecord] {
        nodes.values.filter { $0.format < format }.sorted { $0.name < $1.name }
    }

    /// The reason to refuse a change of this format: a node that doesn't support it would have to stop. `nil` if all nodes do.
    func problem(ofFormat format: UInt8) -> (reason: String, remedy: String)? {
        let behind = nodes(without: format)
        if behind.isEmpty { return nil }
        return (
            behind.map { "\($0.name) runs version \($0.version)" }.joined(separator: ", ")
                + ", which doesn't support this change",
            """
            upgrade \(behind.map(\.name).joined(separator: ", ")), or remove nodes that are permanently lost; \
            then selvage cluster upgrade
            """
        )
    }

    /// The authority that signs new certificates.
    package var activeAuthority: AuthorityRecord? { authorities.values.first { $0.state == .active } }

    /// The hosts whose node was removed, and that haven't joined again.
    package var removedHosts: Set<String> { Set(removed.values.map(\.name)).subtracting(nodes.values.map(\.name)) }

    package func node(named name: String) -> NodeRecord? { nodes.values.first { $0.name == name } }
}

/// An order-independent sum of row hashes. Rows can be added and subtracted one by one.
package struct StateDigest: Sendable, Hashable, CustomStringConvertible {
    /// Nodes compare digests of the same version only. Raise it when the same entry produces other rows than before.
    package static let version: UInt8 = 2

    private var a: UInt64 = 0
    private var b: UInt64 = 0

    /// The digest of a single row.
    init(of row: [UInt8], named key: RowKey) {
        var hasher = DigestHasher()
        key.feed(&hasher)
        var row = row
        if case .answer = key { row = StateDigest.withoutMessages(answer: row) }
        hasher.add(row.span.bytes)
        (a, b) = (hasher.a, hasher.b)
    }

    /// A refusal counts by its kind alone: versions word their messages differently, and that is no corruption.
    private static func withoutMessages(answer row: [UInt8]) -> [UInt8] {
        // Format and client, then serial, then 0 or the kind of failure.
        var reader = ByteReader(row, from: 9)
        guard (try? reader.longCount()) != nil, let failure = try? reader.number(UInt8.self), failure != 0 else {
            return row
        }
        return row.dropLast(reader.left)
    }

    init() {}

    mutating func add(_ other: StateDigest) {
        a &+= other.a
        b &+= other.b
    }

    mutating func subtract(_ other: StateDigest) {
        a &-= other.a
        b &-= other.b
    }

    /// 32 hexadecimal digits.
    package var description: String {
        func digits(_ value: UInt64) -> String {
            let text = String(value, radix: 16)
            return String(repeating: "0", count: 16 - text.count) + text
        }
        return digits(a) + digits(b)
    }
}

/// Two 64-bit hashes with different multipliers. They detect faults, not attacks, and are the same on every machine.
struct DigestHasher {
    private(set) var a: UInt64 = 0xcbf2_9ce4_8422_2325
    private(set) var b: UInt64 = 0x9e37_79b9_7f4a_7c15

    mutating func add(_ word: UInt64) {
        a = (a ^ word) &* 0x9fb2_1c65_1e98_df25
        a ^= a >> 32
        b = (b &+ word) &* 0xff51_afd7_ed55_8ccd
        b ^= b >> 29
    }

    mutating func add(_ bytes: RawSpan) {
        add(UInt64(bytes.byteCount))
        var at = 0
        while at + 8 <= bytes.byteCount {
            add(UInt64(littleEndian: bytes.unsafeLoadUnaligned(fromByteOffset: at, as: UInt64.self)))
            at += 8
        }
        var rest: UInt64 = 0
        while at < bytes.byteCount {
            rest = rest << 8 | UInt64(bytes.unsafeLoad(fromByteOffset: at, as: UInt8.self))
            at += 1
        }
        add(rest)
    }

    mutating func add(_ text: String) { add(text.utf8Span.span.bytes) }
}
