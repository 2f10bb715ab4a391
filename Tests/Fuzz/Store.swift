// SPDX-License-Identifier: Apache-2.0
import Agent
import Consensus
import Endpoints
import Fields
import FlowState
import Foundation
import Founding
import Machines
import NIOCore
import NIOEmbedded
import Neutron
import TLS
import Topology
import Wire

@testable import API
@testable import Node
@testable import Store

/// What nodes, clients and disks give each other.
func fuzzStore(_ kind: UInt8, _ bytes: [UInt8]) {
    switch kind % 8 {
    case 0: _ = try? Transaction(decoding: bytes)
    case 1: fuzzFrames(bytes)
    case 2: fuzzMember(bytes)
    case 3:
        // What a checksum does not keep out.
        let content = Array("SELVSNAP".utf8) + bytes
        _ = try? SnapshotFile.decode(content + Cryptography.sha256(content))
        _ = try? SnapshotFile.check(content + Cryptography.sha256(content))
        _ = try? SnapshotFile.leases(in: content + Cryptography.sha256(content))
        try? StateTable().restoreLeases(bytes, of: Topology(), now: 1)
        _ = (try? Reattachments(host: "h1", bytes: bytes))?.applied(to: Topology())
    case 4: fuzzState(bytes)
    case 5:
        let text = String(decoding: bytes, as: UTF8.self)
        _ = try? Certificate(pem: text)
        _ = try? PrivateKey(pem: text)
        _ = Founding.Token(text)
        if let token = RemoteToken(text) { precondition(RemoteToken(token.text) == token) }
        _ = splitAddress(text)
        _ = OutdatedStart(refusal: text)
        _ = try? MemberCheck.decode(bytes)
        _ = ClientRecord.serial(from: text)
        precondition(isPrintable(printable(text, limit: 20), limit: 20))
    case 6:
        guard let value = try? Value(json: bytes) else { return }
        precondition((try? Value(json: value.json))?.members.count == value.members.count)
        _ = try? InterfaceRequest(checking: value, as: "fuzz")
        var edit = TopologyEdit(Topology())
        for (method, path) in [
            ("POST", "mirror"), ("PUT", "mirror/comparison"), ("POST", "v2.0/subnets"),
            ("POST", "v2.0/ports"), ("POST", "v2.0/routers"),
        ] {
            var request = NeutronRequest(method, path)
            request.body = value
            _ = try? request.answer(&edit)
        }
        for kind in ObjectKind.all {
            _ = Schemas.object(kind).problem(value)
            guard let key = ObjectKey(kind, kind.naming.parts.joined(separator: "/")) else { continue }
            for dialect in Dialect.allCases {
                _ = TopologyObject(key, from: value, Reading(dialect), in: Topology()).value(Style(dialect))
            }
        }
    default:
        _ = try? EntryCodec.decodeMembers(bytes)
        _ = try? PeerCalls.awaitRevision.request.decode(bytes)
        _ = try? PeerCalls.digests.response.decode(bytes)
        _ = try? PeerCalls.compareState.request.decode(bytes)
        _ = try? PeerCalls.exposure.response.decode(bytes)
        _ = try? PeerCalls.encryptionObstacle.request.decode(bytes)
    }
}

/// A stream of frames, from a stranger and from a member. Where TCP cuts it must not matter.
private func fuzzFrames(_ bytes: [UInt8]) {
    _ = try? PeerFrame(decoding: bytes)
    for isTrusted in [false, true] {
        let cut = Int(bytes.last ?? 0) % (bytes.count + 1)
        let whole = frames(in: [bytes[...]], isTrusted: isTrusted)
        let pieces = frames(in: [bytes[..<cut], bytes[cut...]], isTrusted: isTrusted)
        precondition(whole == pieces, "a stream has \(whole) frames, and \(pieces) in two pieces")
    }
}

/// Counts the frames that a connection's decoder finds before the first error.
private func frames(in pieces: [ArraySlice<UInt8>], isTrusted: Bool) -> Int {
    let decoder = FrameDecoder()
    if isTrusted {
        decoder.trust()
    }
    let channel = EmbeddedChannel(handler: ByteToMessageHandler(decoder))
    for piece in pieces {
        guard (try? channel.writeInbound(ByteBuffer(bytes: piece))) != nil else { break }
    }
    var count = 0
    while (try? channel.readInbound(as: PeerFrame.self)) != nil {
        count += 1
    }
    _ = try? channel.finish()
    return count
}

/// Messages, one after the other, for a member that follows.
private func fuzzMember(_ bytes: [UInt8]) {
    let ids = (1...3).map { NodeID($0) }
    var raft = Raft(
        id: ids[0], hard: HardState(term: 2), snapshot: SnapshotInfo(position: .zero, members: Members()),
        entries: [
            Entry(term: 1, index: 1, content: .members(Members(voters: ids))),
            Entry(term: 2, index: 2, content: .nothing),
        ], applied: 0, options: RaftOptions(), seed: 1)
    var effects: [Effect] = []
    var rest = bytes[...]
    while let size = rest.popFirst() {
        let message = Array(rest.prefix(Int(size)))
        rest = rest.dropFirst(Int(size))
        // As from a member: who it is was proven before.
        guard var read = try? MessageCodec.decode([1] + message) else {
            raft.step(.tick, &effects)
            continue
        }
        read.from = ids[1 + Int(size & 1)]
        read.to = ids[0]
        raft.step(.receive(read), &effects)
        for effect in effects {
            if case .write(let write) = effect { raft.step(.written(write.number), &effects) }
        }
        effects.removeAll()
    }
}

/// Commands and rows for a state.
private func fuzzState(_ bytes: [UInt8]) {
    var state = ClusterState()
    var rest = bytes[...]
    var index: UInt64 = 1
    while let size = rest.popFirst() {
        let part = Array(rest.prefix(Int(size)))
        rest = rest.dropFirst(Int(size))
        if let code = part.first, code & 0x80 != 0 {
            var other = state
            try? other.take(code: code & 0x7f, Array(part.dropFirst()))
            continue
        }
        guard (try? state.apply(Entry(term: 1, index: index, content: .command(part)))) != nil else { continue }
        index += 1
    }
    // What came out is what its rows make.
    if let (copy, _) = try? SnapshotFile.decode(SnapshotFile.encode(state)) {
        precondition(copy.digest == state.digest, "a state that was read is not the one that was written")
    }
}
