// SPDX-License-Identifier: Apache-2.0
import Consensus
import HashTreeCollections
import Topology
import Wire

/// The key of a state row in the database and in snapshots.
enum RowKey: Hashable, Sendable {
    case meta
    case counters
    case cluster
    case object(ObjectKey)
    case node(NodeID)
    case removed(NodeID)
    case token(String)
    case authority(String)
    case key(String)
    case session(UInt64)
    case lease(String)
    case stateKey(UInt8)
    case client(String)
    case knownSecrets(NodeID)
    case nodeKeys(NodeID)
    case change(UInt64)
    case trial(UInt64)
    /// A stored answer to a client.
    case answer(UInt64, UInt64)

    /// See ``ClusterState/sum``.
    var isInSum: Bool {
        switch self {
        case .meta, .counters, .change: false
        default: true
        }
    }

    /// The kind, as in the database.
    var code: UInt8 {
        switch self {
        case .meta: 0
        case .counters: 1
        case .cluster: 2
        case .object: 3
        case .node: 4
        case .removed: 5
        case .token: 6
        case .authority: 7
        case .key: 8
        case .session: 9
        case .lease: 10
        case .answer: 11
        case .stateKey: 12
        case .client: 13
        case .knownSecrets: 14
        case .change: 15
        case .trial: 16
        case .nodeKeys: 17
        }
    }

    /// The name, as in the database.
    var name: String {
        switch self {
        case .meta, .counters, .cluster: ""
        case .object(let key): key.description
        case .node(let id), .removed(let id), .knownSecrets(let id), .nodeKeys(let id): id.description
        case .session(let client): String(client, radix: 16)
        case .change(let revision), .trial(let revision): String(revision)
        case .stateKey(let number): String(number)
        case .answer(let client, let serial): String(client, radix: 16) + " " + String(serial)
        case .token(let name), .authority(let name), .key(let name), .lease(let name), .client(let name): name
        }
    }

    /// Hashes the prefix that precedes the row's bytes.
    func feed(_ hasher: inout DigestHasher) {
        hasher.add(UInt64(code))
        switch self {
        case .meta, .counters, .cluster: break
        case .object(let key):
            hasher.add(UInt64(key.kind.code))
            for index in 0..<key.kind.naming.rawValue { hasher.add(key.part(index)) }
        case .node(let id), .removed(let id), .knownSecrets(let id), .nodeKeys(let id): hasher.add(id.value)
        case .session(let number), .change(let number), .trial(let number): hasher.add(number)
        case .stateKey(let number): hasher.add(UInt64(number))
        case .answer(let client, let serial):
            hasher.add(client)
            hasher.add(serial)
        case .token(let name), .authority(let name), .key(let name), .lease(let name), .client(let name):
            hasher.add(name)
        }
    }
}

extension ClusterState {
    static let rowFormat: UInt8 = 1
    /// Stands for no ``AccessKey/lastUsed``.
    private static let neverUsed = Int64.min

    /// The bytes of a row; `nil` when there is none.
    func row(_ key: RowKey) -> [UInt8]? {
        var out = ByteWriter()
        out.number(ClusterState.rowFormat)
        switch key {
        case .meta:
            out.number(applied.term)
            out.number(applied.index)
            out.data(EntryCodec.encode(members))
        case .counters:
            // The initial state omits this row; otherwise it would differ after saving and loading.
            guard nextTunnelKey != TunnelKeys.first || topology.revision != 0 else { return nil }
            out.number(nextTunnelKey)
            out.number(topology.revision)
        case .cluster:
            guard let cluster else { return nil }
            out.cluster(cluster)
            if format != Transaction.baseFormat { out.number(format) }
        case .object(let key):
            guard let object = topology[key], let stamp = versions[key] else { return nil }
            return ClusterState.row(object, stamp.version)
        case .node(let id):
            guard let node = nodes[id] else { return nil }
            out.node(node)
        case .removed(let id):
            guard let node = removed[id] else { return nil }
            out.number(node.id.value)
            out.text(node.name)
            out.number(UInt64(bitPattern: node.at))
        case .token(let id):
            guard let token = tokens[id] else { return nil }
            out.token(token)
            if !token.issuers.isEmpty {
                if !token.isReusable { out.number(token.uses) }
                out.nodeIDs(token.issuers)
            }
        case .authority(let fingerprint):
            guard let authority = authorities[fingerprint] else { return nil }
            out.authority(authority)
            if authority.requiresRecords { out.flag(true) }
        case .key(let name):
            guard let key = keys[name] else { return nil }
            out.key(key)
            // Each later format has appended a field. A row ends with the last one that is set.
            let fields = !key.issuers.isEmpty ? 3 : key.lastUsed != nil ? 2 : key.createdBy != nil ? 1 : 0
            if fields >= 1 { out.text(key.createdBy ?? "") }
            if fields >= 2 { out.number(UInt64(bitPattern: key.lastUsed ?? Self.neverUsed)) }
            if fields >= 3 { out.nodeIDs(key.issuers) }
        case .change(let revision):
            guard let record = changeLog[revision] else { return nil }
            record.encode(&out)
        case .trial(let revision):
            guard let trial = trials[revision] else { return nil }
            out.count(revision)
            trial.encode(&out)
        case .client(let serial):
            guard let client = clients[serial] else { return nil }
            out.client(client)
            if !client.fingerprint.isEmpty || !client.issuers.isEmpty {
                out.text(client.fingerprint)
                out.nodeIDs(client.issuers)
            }
        case .nodeKeys(let id):
            guard let hashes = nodeKeys[id] else { return nil }
            out.number(id.value)
            out.list(hashes) { $0.text($1) }
        case .knownSecrets(let id):
            guard let known = knownSecrets[id] else { return nil }
            out.knownSecrets(known)
        case .session(let client):
            return sessions.clients[client].map { ClusterState.row(client, floor: $0.floor, used: $0.used) }
        case .answer(let client, let serial):
            guard let outcome = sessions.answer(client, serial) else { return nil }
            return ClusterState.row(client, serial, outcome)
        case .stateKey(let number):
            guard let key = stateKeys[number] else { return nil }
            out.stateKey(key)
        case .lease(let pool):
            guard let list = leases[pool] else { return nil }
            out.text(pool)
            out.list(list) { out, lease in
                out.number(lease.owner.value)
                out.list(lease.blocks) { $0.number($1) }
            }
        }
        return out.bytes
    }

    static func row(_ client: UInt64, floor: UInt64, used: LogIndex) -> [UInt8] {
        var out = ByteWriter()
        out.number(rowFormat)
        out.number(client)
        out.count(floor)
        out.count(used)
        return out.bytes
    }

    static func row(_ object: TopologyObject, _ version: Version) -> [UInt8] {
        var out = ByteWriter()
        out.number(rowFormat)
        out.count(version.created)
        out.count(version.modified)
        object.encode(&out)
        return out.bytes
    }

    static func row(_ client: UInt64, _ serial: UInt64, _ outcome: Outcome) -> [UInt8] {
        var out = ByteWriter()
        out.number(rowFormat)
        out.number(client)
        out.count(serial)
        out.outcome(outcome)
        return out.bytes
    }

    /// Names of all rows, in an order that is the same everywhere.
    var rowKeys: [RowKey] {
        var keys: [RowKey] = [.meta, .counters]
        if cluster != nil { keys.append(.cluster) }
        keys += topology.keys.sorted().map(RowKey.object)
        keys += nodes.keys.sorted().map(RowKey.node)
        keys += removed.keys.sorted().map(RowKey.removed)
        keys += tokens.keys.sorted().map(RowKey.token)
        keys += authorities.keys.sorted().map(RowKey.authority)
        keys += self.keys.keys.sorted().map(RowKey.key)
        keys += sessions.clients.keys.sorted().map(RowKey.session)
        keys += sessions.clients.keys.sorted().flatMap(sessions.answerKeys)
        keys += leases.keys.sorted().map(RowKey.lease)
        keys += stateKeys.keys.sorted().map(RowKey.stateKey)
        keys += clients.keys.sorted().map(RowKey.client)
        keys += knownSecrets.keys.sorted().map(RowKey.knownSecrets)
        keys += nodeKeys.keys.sorted().map(RowKey.nodeKeys)
        keys += changeLog.revisions.map(RowKey.change)
        keys += trials.keys.sorted().map(RowKey.trial)
        return keys
    }

    /// Loads a row from a database or snapshot.
    mutating func take(code: UInt8, _ bytes: [UInt8]) throws(MalformedBytes) {
        var reader = ByteReader(bytes)
        let format: UInt8 = try reader.number()
        guard format == ClusterState.rowFormat else {
            throw MalformedBytes("a row of format \(format), which a later version wrote")
        }
        let key: RowKey
        switch code {
        case 0:
            applied = LogPosition(term: try reader.number(), index: try reader.number())
            do { members = try EntryCodec.decodeMembers(try reader.data()) } catch {
                throw MalformedBytes("\(error)")
            }
            key = .meta
        case 1:
            nextTunnelKey = try reader.number()
            topology.revision = try reader.number()
            key = .counters
        case 2:
            cluster = try reader.cluster()
            self.format = reader.isAtEnd ? Transaction.baseFormat : try reader.number()
            guard self.format <= Transaction.format else {
                throw MalformedBytes(
                    "a state of format \(self.format); this version supports up to \(Transaction.format)")
            }
            key = .cluster
        case 3:
            let version = Version(created: try reader.longCount(), modified: try reader.longCount())
            let object = try TopologyObject(from: &reader)
            let name = object.key
            let hash = StateDigest(of: bytes, named: .object(name))
            topology[name] = object
            let stamp = Stamp(version: version, hash: hash, size: bytes.count)
            versions[name] = stamp
            tenants.count(object, stamp, of: name.tenant, sign: 1)
            hold(object)
            sum.add(hash)
            return try reader.finish()
        case 4:
            let node = try reader.node()
            nodes[node.id] = node
            key = .node(node.id)
        case 5:
            let node = RemovedNode(id: NodeID(try reader.number()), name: try reader.text(), at: try reader.time())
            removed[node.id] = node
            key = .removed(node.id)
        case 6:
            var token = try reader.token()
            if !reader.isAtEnd { try reader.uses(of: &token, mayBeSingle: true) }
            if !reader.isAtEnd { token.issuers = try reader.nodeIDs() }
            tokens[token.id] = token
            key = .token(token.id)
        case 7:
            var authority = try reader.authority()
            if !reader.isAtEnd { authority.requiresRecords = try reader.flag() }
            authorities[authority.fingerprint] = authority
            key = .authority(authority.fingerprint)
        case 8:
            var access = try reader.key()
            access.createdBy = reader.isAtEnd ? nil : try reader.caller()
            if !reader.isAtEnd, case let time = try reader.time(), time != Self.neverUsed { access.lastUsed = time }
            if !reader.isAtEnd { access.issuers = try reader.nodeIDs() }
            keys[access.name] = access
            key = .key(access.name)
        case 9:
            let client: UInt64 = try reader.number()
            var session = sessions.clients[client] ?? .init()
            key = .session(client)
            (session.floor, session.used) = (try reader.longCount(), try reader.longCount())
            session.hash = StateDigest(of: bytes, named: key)
            sessions.clients[client] = session
        case 10: key = .lease(try takeLease(&reader))
        case 11: key = try takeAnswer(&reader, of: bytes)
        case 12:
            let secret = try reader.stateKey()
            stateKeys[secret.number] = secret
            key = .stateKey(secret.number)
        case 13:
            var client = try reader.client()
            if !reader.isAtEnd { (client.fingerprint, client.issuers) = (try reader.text(), try reader.nodeIDs()) }
            clients[client.serial] = client
            key = .client(client.serial)
        case 14:
            let known = try reader.knownSecrets()
            knownSecrets[known.node] = known
            key = .knownSecrets(known.node)
        case 15:
            let record = try ChangeRecord(from: &reader)
            changeLog.insert(record)
            key = .change(record.revision)
        case 16:
            let revision = try reader.longCount()
            trials[revision] = try Trial(from: &reader)
            key = .trial(revision)
        case 17:
            let node = NodeID(try reader.number())
            nodeKeys[node] = try reader.keyHashes()
            key = .nodeKeys(node)
        default: throw MalformedBytes("a row of kind \(code), which a later version wrote")
        }
        try reader.finish()
        if key.isInSum { sum.add(StateDigest(of: bytes, named: key)) }
    }

    private mutating func takeAnswer(_ reader: inout ByteReader, of row: [UInt8]) throws(MalformedBytes) -> RowKey {
        let client: UInt64 = try reader.number()
        let serial = try reader.longCount()
        let outcome = try reader.outcome()
        var session = sessions.clients[client] ?? .init()
        let hash = StateDigest(of: row, named: .answer(client, serial))
        session.answers.insert((serial, outcome, hash), at: session.place(of: serial))
        sessions.clients[client] = session
        return .answer(client, serial)
    }

    private mutating func takeLease(_ reader: inout ByteReader) throws(MalformedBytes) -> String {
        let pool = try reader.text()
        leases[pool] = try reader.list { reader throws(MalformedBytes) in
            BlockLease(
                owner: NodeID(try reader.number()),
                blocks: try reader.list { reader throws(MalformedBytes) in try reader.number(UInt32.self) })
        }
        return pool
    }
}
