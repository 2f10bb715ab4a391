// SPDX-License-Identifier: Apache-2.0
import Consensus
import Topology
import Wire

/// A log command that changes the cluster's state. All of its operations are applied, or none.
package struct Transaction: Sendable, Equatable {
    /// The newest command format that this version supports. Each command is written in the oldest format that can hold it,
    /// so that a cluster of two versions keeps working. A leader logs no format newer than ``ClusterState/format``: a node
    /// that doesn't support it would have to stop.
    ///
    /// The declarations of kinds and fields raise it by their `since`.
    package static let format = ObjectKind.all.reduce(Migration.format) { max($0, $1.newestFormat) }
    /// The first format whose commands name their caller.
    package static let callerFormat: UInt8 = 5
    /// The first format with ``Precondition/tenant(_:fingerprint:)``.
    package static let tenantPinFormat: UInt8 = 10
    /// The first format with join tokens for several nodes.
    package static let reusableTokenFormat: UInt8 = 12
    /// The first format with flow state keys.
    fileprivate static let stateKeysFormat: UInt8 = 2
    /// The format in which every log begins; the one of version 0.2.0.
    package static let baseFormat: UInt8 = 2
    private static let firstFormat: UInt8 = 1

    /// The newest format that a program version supports; `nil` if the version is too old to be in a cluster with this one.
    /// Newer versions than this one support at least this one's format.
    package static func format(ofVersion version: String) -> UInt8? {
        let parts = version.split(separator: ".").map { Int($0) ?? 0 }
        switch (parts.first ?? 0, parts.dropFirst().first ?? 0) {
        case (0, ..<7): return nil
        case (0, 7): return 16
        default: return format
        }
    }

    /// The oldest format that can hold the command.
    package var format: UInt8 {
        var format = caller == nil ? Transaction.firstFormat : Transaction.callerFormat
        for case .revision(let key, _) in preconditions { format = max(format, key.kind.since) }
        for case .atMost in preconditions { format = max(format, TenantDefaults.kind.since) }
        for case .tenant in preconditions { format = max(format, Self.tenantPinFormat) }
        for operation in operations { format = max(format, operation.format) }
        return format
    }

    static func format(of bytes: [UInt8]) -> UInt8 { bytes.first ?? .max }

    /// Identifies the request, so that a repeated one is applied only once.
    package var session: SessionID
    /// Time of the request, in seconds since the Unix epoch. Token expiry is checked against it, so all nodes decide alike.
    package var time: Int64
    /// The change's author, as the node that proposed it reports. `nil` in clusters of formats that lack it.
    package private(set) var caller: String?
    package var preconditions: [Precondition]
    /// Applied in order.
    package var operations: [Operation]

    package init(
        session: SessionID = SessionID(client: 0, serial: 0, floor: 0), time: Int64, preconditions: [Precondition] = [],
        operations: [Operation]
    ) {
        self.session = session
        self.time = time
        self.preconditions = preconditions
        self.operations = operations
    }

    /// Names the caller, if the cluster logs callers or this command makes it do so. A caller never raises the format
    /// that the cluster needs, so it is never the reason for a refusal.
    package mutating func setCaller(_ name: String, clusterFormat: UInt8) {
        caller = nil
        guard clusterFormat >= Transaction.callerFormat || format >= Transaction.callerFormat, !name.isEmpty else {
            return
        }
        caller = printable(name, limit: StoreLimits.callerBytes)
    }

    /// Permanent identifier of a request. A retry uses the same one.
    package struct SessionID: Sendable, Hashable {
        /// Random client number. 0: no session, so a retry may be applied twice.
        package var client: UInt64
        /// Number of the client's request, from 1.
        package var serial: UInt64
        /// The client has received the answers to all lower serials.
        package var floor: UInt64

        package init(client: UInt64, serial: UInt64, floor: UInt64) {
            self.client = client
            self.serial = serial
            self.floor = floor
        }
    }

    /// A condition for applying the transaction.
    package enum Precondition: Sendable, Equatable {
        /// The object was last changed at this revision. 0: the object doesn't exist.
        case revision(ObjectKey, UInt64)
        /// The topology hasn't changed since this revision.
        case topology(UInt64)
        /// After the operations, the tenant's ``Topology/usage(_:of:)`` doesn't exceed the number.
        case atMost(UInt32, TenantSettings.Limit, tenant: String)
        /// The tenant's ``TenantTotals/Totals/fingerprint`` is still this.
        case tenant(String, fingerprint: UInt64)
    }

    /// A single step of a transaction. Large cases are indirect, so that the frequent `put` is cheap to copy.
    package enum Operation: Sendable, Equatable {
        /// Creates or replaces an object. The cluster assigns its tunnel key.
        case put(TopologyObject)
        /// Deletes an object. With `cascade`, also a device's ports and the other end of a link.
        indirect case delete(ObjectKey, cascade: Bool)
        indirect case setCluster(ClusterRecord)
        /// Adds a node that has a valid join token, with its host.
        indirect case join(token: String, secretHash: [UInt8], NodeRecord, Host?)
        /// Adds or updates a node. An existing node keeps its role.
        indirect case putNode(NodeRecord)
        case setRole(NodeID, NodeRecord.Role)
        /// Removes a node. Its id can't join again.
        case removeNode(NodeID)
        indirect case putToken(JoinToken)
        indirect case deleteToken(String)
        indirect case putAuthority(AuthorityRecord)
        indirect case deleteAuthority(String)
        /// Creates or replaces an API key.
        indirect case putKey(AccessKey)
        indirect case deleteKey(String)
        /// Leases up to `count` free blocks of a pool to a node. `blocks` is the whole pool. Fails if no block is free.
        indirect case lease(pool: String, blocks: Range<UInt32>, count: UInt32, NodeID)
        /// Creates or replaces a key for flow state.
        indirect case putStateKey(StateKeyRecord)
        case deleteStateKey(UInt8)
        indirect case release(pool: String, [UInt32], NodeID)
        /// Finishes an upgrade: commands up to this format can be logged afterwards.
        case setFormat(UInt8)
        /// Records a certificate that was issued to a client.
        indirect case addClient(ClientRecord)
        /// Revokes a client's certificate. The record is used if the cluster has none with its serial.
        indirect case revokeClient(ClientRecord)
        /// Records the secrets that a node knew.
        indirect case putKnownSecrets(KnownSecrets)
        /// Makes the preceding operations a trial, unless they changed nothing.
        indirect case beginTrial(Trial)
        case endTrial(UInt64)
        /// Notes that a key was used.
        indirect case useKey(String)
        /// Says that the preceding operations take a revision back.
        case undoes(UInt64)
        /// Records the SHA-256 of the public keys that a node uses.
        indirect case recordKeys(NodeID, [String])
        /// Records the SHA-256 of a client certificate that the same command adds.
        indirect case recordFingerprint(serial: String, String)
        /// Lets only a CA's recorded certificates count, as soon as a former voter has its key.
        indirect case requireRecords(authority: String)
        /// Records the node that made a credential, followed by the issuers of the credential that asked for it.
        indirect case noteIssuers(CredentialName, [NodeID])
    }
}

/// The result of a transaction.
package enum Outcome: Sendable, Equatable {
    /// Applied. The value is the topology's revision afterwards.
    case done(UInt64)
    case failed(Failure, [Problem])

    /// The reason why nothing was changed.
    package enum Failure: UInt8, Sendable {
        /// A precondition doesn't hold.
        case conflict = 1
        /// The resulting topology would be invalid.
        case invalid = 2
        /// The object, node or other record doesn't exist.
        case notFound = 3
        case refused = 4
        /// The session was dropped, so it is unknown whether the transaction was applied earlier.
        case sessionExpired = 5
    }
}

// MARK: - Bytes

extension Transaction {
    /// Encodes the command for the log.
    package func encode() -> [UInt8] {
        var out = ByteWriter()
        let format = format
        out.number(format)
        out.number(session.client)
        out.count(session.serial)
        out.count(session.floor)
        out.number(UInt64(bitPattern: time))
        if format >= Transaction.callerFormat { out.text(caller ?? "") }
        // Loops, because `list` would run unspecialized.
        out.count(preconditions.count)
        for condition in preconditions {
            switch condition {
            case .revision(let key, let revision):
                out.number(UInt8(1))
                key.encode(&out)
                out.count(revision)
            case .topology(let revision):
                out.number(UInt8(2))
                out.count(revision)
            case .tenant(let name, let fingerprint):
                out.number(UInt8(4))
                out.text(name)
                out.number(fingerprint)
            case .atMost(let most, let limit, let tenant):
                out.number(UInt8(3))
                out.number(most)
                out.text(limit.rawValue)
                out.text(tenant)
            }
        }
        out.count(operations.count)
        for operation in operations { operation.encode(&out) }
        return out.bytes
    }

    /// Decodes a command.
    ///
    /// - Throws: ``MalformedBytes``, also for commands that only a newer version supports.
    package init(decoding bytes: [UInt8]) throws(MalformedBytes) {
        var reader = ByteReader(bytes)
        let format: UInt8 = try reader.number()
        guard (Transaction.firstFormat...Transaction.format).contains(format) else {
            throw MalformedBytes("a command of format \(format); this version supports up to \(Transaction.format)")
        }
        session = SessionID(
            client: try reader.number(), serial: try reader.longCount(), floor: try reader.longCount())
        time = Int64(bitPattern: try reader.number())
        caller = format >= Transaction.callerFormat ? try reader.caller() : nil
        preconditions = []
        for _ in 0..<(try reader.count()) {
            switch try reader.number(UInt8.self) {
            case 1: preconditions.append(.revision(try ObjectKey(from: &reader), try reader.longCount()))
            case 2: preconditions.append(.topology(try reader.longCount()))
            case 3:
                let most: UInt32 = try reader.number()
                guard let limit = TenantSettings.Limit(rawValue: try reader.text()) else {
                    throw MalformedBytes("a limit that a later version wrote")
                }
                preconditions.append(.atMost(most, limit, tenant: try reader.text()))
            case 4: preconditions.append(.tenant(try reader.text(), fingerprint: try reader.number()))
            case let code: throw MalformedBytes("a precondition of kind \(code), which a later version wrote")
            }
        }
        operations = []
        for _ in 0..<(try reader.count()) { operations.append(try Operation(from: &reader)) }
        try reader.finish()
    }
}

extension Transaction.Operation {
    /// The oldest command format that can hold the operation.
    fileprivate var format: UInt8 {
        switch self {
        case .setFormat(let format): max(3, format)
        case .put(let object): object.commandFormat
        case .delete(let key, _): max(1, key.kind.since)
        case .join(_, _, _, let host?): TopologyObject(host).commandFormat
        case .putStateKey, .deleteStateKey: Transaction.stateKeysFormat
        case .addClient, .revokeClient, .putKnownSecrets: Transaction.callerFormat
        case .beginTrial, .endTrial, .useKey, .undoes: ChangeLog.format
        case .recordKeys, .recordFingerprint, .requireRecords, .noteIssuers: ClusterSettings.format
        case .putToken(let token) where token.isReusable: Transaction.reusableTokenFormat
        default: 1
        }
    }

    /// Whether it gives a node's record another name. Certificates and hosts go by the name, which never changes.
    func renames(in state: borrowing ClusterState) -> Bool {
        guard case .putNode(let record) = self else { return false }
        return state.nodes[record.id]?.name != record.name
    }

    /// Whether only voters may propose it. A learner may change the topology, its own record and its own leases. So its
    /// proposals can neither issue certificates nor change the members.
    func needsVote(of node: NodeID) -> Bool {
        switch self {
        case .put, .delete, .beginTrial, .endTrial, .useKey, .undoes: false
        case .putNode(let record): record.id != node
        case .lease(_, _, _, let owner), .release(_, _, let owner), .recordKeys(let owner, _): owner != node
        default: true
        }
    }
}
