// SPDX-License-Identifier: Apache-2.0
import Consensus
import TestSupport
import Testing
import Topology
import Wire

@testable import Store

/// Clusters of two versions: what the older one doesn't know is not logged.
@Suite struct FormatTests {
    private func node(_ id: UInt64, format: UInt8) -> NodeRecord {
        NodeRecord(
            id: NodeID(id), name: "n\(id)", role: .voter, peerAddress: "192.0.2.\(id):7420",
            apiAddress: "192.0.2.\(id):7421", version: format < 3 ? "0.2.0" : "0.3.0", format: format)
    }

    private func state(_ formats: [UInt8]) throws -> ClusterState {
        var state = ClusterState()
        var operations: [Transaction.Operation] = [
            .setCluster(ClusterRecord(id: "c", name: "c")), .put(.host(Host(name: "n1"))),
        ]
        for (place, format) in formats.enumerated() {
            operations.append(.putNode(node(UInt64(place + 1), format: format)))
        }
        _ = try apply(operations, to: &state)
        return state
    }

    private func apply(_ operations: [Transaction.Operation], to state: inout ClusterState) throws -> Outcome? {
        let bytes = Transaction(time: 0, operations: operations).encode()
        return try state.apply(Entry(term: 1, index: state.applied.index + 1, content: .command(bytes))).outcome
    }

    private var recording: Transaction {
        var port = Port(path: PortPath(device: DevicePath(tenant: "t", name: "b"), name: "vm"), kind: .bridge)
        port.attachment = .exterior(host: "n1", interface: "tap0")
        port.learnedAt = 1
        return Transaction(time: 0, operations: [.put(.bridge(Bridge(path: port.path.device))), .put(.port(port))])
    }

    @Test func `a change that a node doesn't know is refused and names the node`() throws {
        var state = try state([3, 2])
        #expect(recording.format == 3)
        guard case .refused(let reason, let remedy)? = Replica.refusal(of: recording, state) else {
            Issue.record("it was let through")
            return
        }
        #expect(reason.hasPrefix("n2 runs version 0.2.0") && remedy.contains("upgrade n2"))
        // So is the end of the upgrade, also where the log has it already.
        #expect(Replica.refusal(of: Transaction(time: 0, operations: [.setFormat(3)]), state) != nil)
        guard case .failed(.refused, let problems)? = try apply([.setFormat(3)], to: &state) else {
            Issue.record("the upgrade was finished")
            return
        }
        #expect(
            problems.first?.reason.hasPrefix("n2 runs version 0.2.0") == true && state.format == Transaction.baseFormat)
    }

    @Test func `what only the new version knows waits until the upgrade is finished`() throws {
        var state = try state([3, 3])
        #expect(Replica.refusal(of: recording, state) != nil)
        #expect(Replica.refusal(of: Transaction(time: 0, operations: [.setFormat(3)]), state) == nil)
        #expect(try apply([.setFormat(3)], to: &state) == .done(state.topology.revision))
        #expect(state.format == 3 && Replica.refusal(of: recording, state) == nil)
        // It outlives a restart, and no older node joins any more.
        var read = ClusterState()
        for key in state.rowKeys { try read.take(code: key.code, try #require(state.row(key))) }
        #expect(read.format == 3 && read.digest == state.digest)
        let token = JoinToken(id: "t", secretHash: [1], expires: 9, role: nil)
        _ = try apply([.putToken(token)], to: &state)
        guard
            case .failed(.refused, _)? = try apply(
                [.join(token: "t", secretHash: [1], node(3, format: 2), nil)], to: &state)
        else {
            Issue.record("an older node joined")
            return
        }
        #expect(
            try apply([.join(token: "t", secretHash: [1], node(3, format: 3), nil)], to: &state)
                == .done(state.topology.revision))
    }

    @Test func `until then every command and row is written as the version before wrote it`() throws {
        let state = try state([3, 3])
        let row = try #require(state.row(.cluster))
        var reader = ByteReader(row)
        _ = try reader.number(UInt8.self)
        _ = try reader.cluster()
        #expect(reader.isAtEnd)
        let command = Transaction(time: 0, operations: [.put(.host(Host(name: "n9")))]).encode()
        #expect(command.first == 1)
    }

    @Test func `a declared field waits for its format, and its stored bytes never change`() throws {
        var bridge = Bridge(path: DevicePath(tenant: "t", name: "b"))
        bridge.quality.dscp = 8
        let change = Transaction(time: 0, operations: [.put(.bridge(bridge))])
        var state = try state([4, 3])
        _ = try apply([.setFormat(3)], to: &state)
        #expect(change.format == 4 && Replica.refusal(of: change, state) != nil)
        #expect(Replica.refusal(of: Transaction(time: 0, operations: [.setFormat(4)]), state) != nil)
        _ = try apply([.putNode(node(2, format: 4)), .setFormat(4)], to: &state)
        #expect(Replica.refusal(of: change, state) == nil)

        let frozen = "\u{1}\u{f}\u{1}\u{1}t\u{1}b\u{1}\0\0\0\0\0"
        let stored = frozen + "\u{7}\u{1}\u{3}qos\u{7}\u{1}\u{4}dscp\u{6}\u{1}\u{5}\u{1}8"
        var out = ByteWriter()
        TopologyObject(bridge).encode(&out)
        #expect(out.bytes == Array(stored.utf8))
        // Skipping a field of a later version would lose it.
        var later = ByteReader(Array(stored.replacing("qos", with: "new").utf8))
        #expect(throws: MalformedBytes.self) { try TopologyObject(from: &later) }
    }

    @Test func `digests don't depend on the wording of refusals`() {
        func digest(_ failure: Outcome.Failure, _ reason: String) -> StateDigest {
            StateDigest(
                of: ClusterState.row(7, 300, .failed(failure, [Problem("p", reason, remedy: "")])),
                named: .answer(7, 300))
        }
        #expect(
            digest(.invalid, "old") == digest(.invalid, "newer") && digest(.invalid, "old") != digest(.conflict, "old"))
    }

    @Test func `a version tells which commands it knows`() {
        #expect(Transaction.format(ofVersion: "0.7.0") == 16)
        for version in ["0.10.0", "1.0"] { #expect(Transaction.format(ofVersion: version) == Transaction.format) }
        for version in ["0.2.0", "0.6.9", ""] { #expect(Transaction.format(ofVersion: version) == nil) }
    }
}
