// SPDX-License-Identifier: Apache-2.0
import Consensus
import Topology
import Wire

/// The binary form of operations in the log.
extension Transaction.Operation {
    func encode(_ out: inout ByteWriter) {
        switch self {
        case .put(let object):
            out.number(UInt8(1))
            object.encode(&out)
        case .delete(let key, let cascade):
            out.number(UInt8(2))
            key.encode(&out)
            out.flag(cascade)
        case .setCluster(let record):
            out.number(UInt8(3))
            out.cluster(record)
        case .join(let token, let secretHash, let node, let host):
            out.number(UInt8(4))
            out.text(token)
            out.data(secretHash)
            out.node(node)
            out.flag(host != nil)
            if let host { TopologyObject(host).encode(&out) }
        case .putNode(let node):
            out.number(UInt8(5))
            out.node(node)
        case .setRole(let id, let role):
            out.number(UInt8(15))
            out.number(id.value)
            out.number(role.rawValue)
        case .removeNode(let id):
            out.number(UInt8(6))
            out.number(id.value)
        case .putToken(let token):
            out.number(UInt8(token.isReusable ? 27 : 7))
            out.token(token)
        case .deleteToken(let id):
            out.number(UInt8(8))
            out.text(id)
        case .putAuthority(let authority):
            out.number(UInt8(9))
            out.authority(authority)
        case .deleteAuthority(let fingerprint):
            out.number(UInt8(10))
            out.text(fingerprint)
        case .putKey(let key):
            out.number(UInt8(11))
            out.key(key)
        case .deleteKey(let name):
            out.number(UInt8(12))
            out.text(name)
        case .lease(let pool, let blocks, let count, let node):
            // Pools that start at 0 keep the encoding of the first versions.
            out.number(UInt8(blocks.lowerBound == 0 ? 13 : 16))
            out.text(pool)
            if blocks.lowerBound != 0 { out.number(blocks.lowerBound) }
            out.number(blocks.upperBound)
            out.number(count)
            out.number(node.value)
        case .putStateKey(let key):
            out.number(UInt8(17))
            out.stateKey(key)
        case .deleteStateKey(let number):
            out.number(UInt8(18))
            out.number(number)
        case .setFormat(let format):
            out.number(UInt8(19))
            out.number(format)
        case .addClient(let client):
            out.number(UInt8(20))
            out.client(client)
        case .revokeClient(let client):
            out.number(UInt8(21))
            out.client(client)
        case .putKnownSecrets(let known):
            out.number(UInt8(22))
            out.knownSecrets(known)
        case .beginTrial(let trial):
            out.number(UInt8(23))
            trial.encode(&out)
        case .endTrial(let revision):
            out.number(UInt8(24))
            out.count(revision)
        case .undoes(let revision):
            out.number(UInt8(26))
            out.count(revision)
        case .useKey(let name):
            out.number(UInt8(25))
            out.text(name)
        case .recordKeys(let node, let hashes):
            out.number(UInt8(28))
            out.number(node.value)
            out.list(hashes) { $0.text($1) }
        case .recordFingerprint(let serial, let fingerprint):
            out.number(UInt8(29))
            out.text(serial)
            out.text(fingerprint)
        case .requireRecords(let authority):
            out.number(UInt8(30))
            out.text(authority)
        case .noteIssuers(let credential, let issuers):
            out.number(UInt8(31))
            out.credential(credential)
            out.nodeIDs(issuers)
        case .release(let pool, let blocks, let node):
            out.number(UInt8(14))
            out.text(pool)
            out.list(blocks) { $0.number($1) }
            out.number(node.value)
        }
    }

    init(from reader: inout ByteReader) throws(MalformedBytes) {
        switch try reader.number(UInt8.self) {
        case 1: self = .put(try TopologyObject(from: &reader))
        case 2: self = .delete(try ObjectKey(from: &reader), cascade: try reader.flag())
        case 3: self = .setCluster(try reader.cluster())
        case 4:
            let token = try reader.text()
            let hash = try reader.data()
            let node = try reader.node()
            var host: Host?
            if try reader.flag() {
                guard let record = try TopologyObject(from: &reader).as(Host.self) else {
                    throw MalformedBytes("another kind of object where a host is expected")
                }
                host = record
            }
            self = .join(token: token, secretHash: hash, node, host)
        case 5: self = .putNode(try reader.node())
        case 6: self = .removeNode(NodeID(try reader.number()))
        case 7: self = .putToken(try reader.token())
        case 8: self = .deleteToken(try reader.text())
        case 9: self = .putAuthority(try reader.authority())
        case 10: self = .deleteAuthority(try reader.text())
        case 11: self = .putKey(try reader.key())
        case 12: self = .deleteKey(try reader.text())
        case 13:
            self = .lease(
                pool: try reader.text(), blocks: 0..<(try reader.number()), count: try reader.number(),
                NodeID(try reader.number()))
        case 16:
            let pool = try reader.text()
            let (first, end): (UInt32, UInt32) = (try reader.number(), try reader.number())
            guard first <= end else { throw MalformedBytes("an invalid block range") }
            self = .lease(
                pool: pool, blocks: first..<end, count: try reader.number(), NodeID(try reader.number()))
        case 14:
            self = .release(
                pool: try reader.text(),
                try reader.list { reader throws(MalformedBytes) in try reader.number(UInt32.self) },
                NodeID(try reader.number()))
        case 15:
            let id = NodeID(try reader.number())
            guard let role = NodeRecord.Role(rawValue: try reader.number()) else {
                throw MalformedBytes("a role that a later version wrote")
            }
            self = .setRole(id, role)
        case 17: self = .putStateKey(try reader.stateKey())
        case 18: self = .deleteStateKey(try reader.number())
        case 19: self = .setFormat(try reader.number())
        case 20: self = .addClient(try reader.client())
        case 21: self = .revokeClient(try reader.client())
        case 22: self = .putKnownSecrets(try reader.knownSecrets())
        case 23: self = .beginTrial(try Trial(from: &reader))
        case 24: self = .endTrial(try reader.longCount())
        case 25: self = .useKey(try reader.text())
        case 26: self = .undoes(try reader.longCount())
        case 27:
            var token = try reader.token()
            try reader.uses(of: &token)
            self = .putToken(token)
        case 28: self = .recordKeys(NodeID(try reader.number()), try reader.keyHashes())
        case 29: self = .recordFingerprint(serial: try reader.text(), try reader.text())
        case 30: self = .requireRecords(authority: try reader.text())
        case 31: self = .noteIssuers(try reader.credential(), try reader.nodeIDs())
        case let code: throw MalformedBytes("an operation of kind \(code), which a later version wrote")
        }
    }
}
