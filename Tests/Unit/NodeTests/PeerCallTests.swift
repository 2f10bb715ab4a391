// SPDX-License-Identifier: Apache-2.0
import Consensus
import Store
import Testing

@testable import Node

/// The numbers and bytes are those of release 0.4.0.
struct PeerCallTests {
    private func expect<Message>(
        _ codec: PeerCodec<Message>, _ message: Message, is bytes: [UInt8],
        at location: SourceLocation = #_sourceLocation
    ) throws {
        #expect(try codec.encode(message) == bytes, sourceLocation: location)
        #expect(try codec.encode(codec.decode(bytes)) == bytes, sourceLocation: location)
    }

    @Test func `calls keep their numbers`() {
        typealias Calls = PeerCalls
        let numbers: [UInt8] = [
            Calls.awaitRevision.number, Calls.replicationStatus.number, Calls.signCertificate.number,
            Calls.caKey.number, Calls.transferLeadership.number, Calls.report.number, Calls.digests.number,
            Calls.hasCAKey.number, Calls.trustsCA.number, Calls.compareState.number, Calls.offerState.number,
            Calls.stateKey.number, Calls.hasStateKey.number, Calls.vitalInterfaces.number,
            Calls.releaseInterface.number, Calls.exposure.number, Calls.clock.number, Calls.examine.number,
            Calls.listenForProbes.number, Calls.addresses.number, Calls.standing.number, Calls.streamState.number,
            Calls.tunnelKey.number, Calls.encryptionObstacle.number, Calls.tryEncryption.number,
            Calls.neutronCompared.number,
        ]
        #expect(
            numbers == [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 20, 21, 22, 31, 50, 51, 60, 70, 80, 90, 91, 92, 100])
    }

    @Test func `messages keep their bytes`() throws {
        let seven: [UInt8] = [0, 0, 0, 0, 0, 0, 0, 7]
        let z: [UInt8] = [1, 122]
        try expect(PeerCalls.awaitRevision.request, (7, 1000), is: seven + [0, 0, 3, 232])
        try expect(PeerCalls.awaitRevision.response, true, is: [1])
        try expect(PeerCalls.transferLeadership.request, NodeID(7), is: seven)
        try expect(PeerCalls.digests.response, [(7, "z")], is: [StateDigest.version, 1] + seven + z)
        try expect(PeerCalls.hasCAKey.request, "z", is: [122])
        try expect(PeerCalls.compareState.request, (7, [122]), is: seven + z)
        try expect(PeerCalls.clock.request, 7, is: seven)
        try expect(PeerCalls.encryptionObstacle.request, ("z", 7), is: z + seven)
        try expect(PeerCalls.encryptionObstacle.response, nil, is: [])
        try expect(PeerCalls.tryEncryption.response, nil, is: [])
        try expect(
            PeerCalls.releaseInterface.response, .done(wasClosed: true), is: Array(#"{"done":{"wasClosed":true}}"#.utf8)
        )
    }

    @Test func `a call to all nodes tells an empty reply from none`() async {
        let client = PeerClient(own: NodeID(1)) { node, number, bytes, _ in
            node == NodeID(3) ? try await PeerRouter(role: { _ in .voter }).respond(to: node, number, bytes) : []
        }
        let replies = await client.callAll([1, 2, 3].map { NodeID($0) }, PeerCalls.encryptionObstacle, ("z", 7))
        #expect(replies == [NodeID(2): nil])
    }
}
