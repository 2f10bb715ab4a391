// SPDX-License-Identifier: Apache-2.0
import Consensus
import NIOCore
import Synchronization
import TestSupport
import Testing
import Topology
import Wire

@testable import Store

/// Callers of commands, records of certificates, and snapshots that hold them.
@Suite struct CredentialStateTests {
    private static let day: Int64 = 86_400

    private func node(_ id: UInt64, _ role: NodeRecord.Role, name: String? = nil) -> NodeRecord {
        NodeRecord(
            id: NodeID(id), name: name ?? "n\(id)", role: role, peerAddress: "192.0.2.\(id):7420",
            apiAddress: "192.0.2.\(id):7421", version: "0.4.0")
    }

    private func state(format: UInt8 = Transaction.callerFormat) throws -> ClusterState {
        var state = ClusterState()
        try apply(
            [
                .setCluster(ClusterRecord(id: "c", name: "c")), .putNode(node(1, .voter)), .putNode(node(2, .learner)),
                .putAuthority(AuthorityRecord(fingerprint: "aa", certificate: "PEM", state: .active, notAfter: .max)),
                .setFormat(format), bridge("b"),
            ], to: &state)
        return state
    }

    @discardableResult
    private func apply(
        _ operations: [Transaction.Operation], to state: inout ClusterState, at time: Int64 = 0,
        by caller: String = "ann"
    ) throws -> Bool {
        var command = Transaction(time: time, operations: operations)
        command.setCaller(caller, clusterFormat: state.format)
        let entry = Entry(term: 1, index: state.applied.index + 1, content: .command(command.encode()))
        return try state.apply(entry).outcome.map(wasDone) ?? false
    }

    private func client(_ serial: String, until notAfter: Int64 = 100) -> ClientRecord {
        ClientRecord(serial: serial, name: "bob", role: "viewer", authority: "aa", notAfter: notAfter)
    }

    @Test(arguments: [2, 3, 4] as [UInt8]) func `a caller changes no byte before the upgrade is finished`(
        _ format: UInt8
    ) {
        let plain = Transaction(time: 1, operations: [bridge("b")])
        var command = plain
        command.setCaller("ann", clusterFormat: format)
        #expect(command.encode() == plain.encode())
    }

    @Test func `the command that finishes the upgrade names its caller`() throws {
        var command = Transaction(time: 1, operations: [.setFormat(Transaction.callerFormat)])
        command.setCaller("ann", clusterFormat: 4)
        #expect(try Transaction(decoding: command.encode()).caller == "ann")
    }

    @Test func `a leader that lags drops the caller instead of refusing the change`() throws {
        let plain = Transaction(time: 1, operations: [bridge("x")])
        var command = plain
        command.setCaller("ann", clusterFormat: Transaction.callerFormat)
        #expect(Replica.loggable(command.encode(), try state(format: 4)) == plain.encode())
        #expect(Replica.loggable(command.encode(), try state()) == command.encode())
        let revocation = Transaction(time: 1, operations: [.revokeClient(client("01"))])
        #expect(Replica.loggable(revocation.encode(), try state(format: 4)) == nil)
    }

    @Test func `a command can't claim a format that older nodes would stop at`() throws {
        let plain = Transaction(time: 1, operations: [bridge("x")]).encode()
        #expect(Replica.loggable([3] + plain.dropFirst(), try state(format: 2)) == plain)
    }

    @Test func `a caller is printable and bounded`() throws {
        var command = Transaction(time: 1, operations: [])
        command.setCaller("a\n\u{1b}é" + String(repeating: "x", count: 999), clusterFormat: Transaction.callerFormat)
        let caller = try #require(try Transaction(decoding: command.encode()).caller)
        #expect(
            caller.hasPrefix("a%0A%1B%C3%A9x") && caller.hasSuffix("...")
                && caller.utf8.count == StoreLimits.callerBytes)
        let forged = command.encode().map { $0 == UInt8(ascii: "x") ? 10 : $0 }
        #expect(throws: MalformedBytes.self) { try Transaction(decoding: forged) }
    }

    @Test func `a revocation keeps the record, and can't be undone`() throws {
        var state = try state()
        try apply([.addClient(client("01"))], to: &state, at: 5)
        try apply([.revokeClient(ClientRecord(serial: "01", notAfter: 9))], to: &state, at: 6, by: "eve")
        try apply([.revokeClient(client("01"))], to: &state, at: 7)
        #expect(try !apply([.addClient(client("01"))], to: &state, at: 8))
        let record = try #require(state.clients["01"])
        #expect(record.name == "bob" && record.notAfter == 100)
        #expect(record.issued == .init(time: 5, caller: "ann") && record.revoked == .init(time: 6, caller: "eve"))
    }

    @Test func `records end a day after their certificates, or with their authority`() throws {
        var state = try state()
        try apply([.revokeClient(client("01")), .revokeClient(ClientRecord(serial: "02", notAfter: .max))], to: &state)
        try apply([.addClient(client("03", until: .max))], to: &state, at: 100 + Self.day)
        #expect(state.clients["01"] != nil)
        try apply([.addClient(client("04", until: .max))], to: &state, at: 101 + Self.day)
        #expect(state.clients.keys.sorted() == ["02", "03", "04"])
        #expect(try !apply([.deleteAuthority("aa"), .deleteKey("none")], to: &state) && state.clients.count == 3)
        try apply([.deleteAuthority("aa")], to: &state)
        #expect(Array(state.clients.keys) == ["02"])
        #expect(try SnapshotFile.decode(SnapshotFile.encode(state)).state.digest == state.digest)
    }

    @Test func `a full table refuses new certificates, but not revocations`() throws {
        var state = try state()
        for number in 0..<ClusterState.clientLimit { state.clients["f\(number)"] = client("f\(number)") }
        #expect(try !apply([.addClient(client("01"))], to: &state))
        #expect(try apply([.revokeClient(client("01"))], to: &state))
    }

    @Test func `serials are read as tools print them`() {
        for text in ["0abc", "ABC", "00:0A:BC"] { #expect(ClientRecord.serial(from: text) == "0abc") }
        for text in ["", "00", "xyz", "１２", String(repeating: "1", count: 41)] {
            #expect(ClientRecord.serial(from: text) == nil)
        }
    }

    @Test func `a learner may change only the topology and its own record, and a removed node nothing`() throws {
        var state = try state()
        func may(_ operation: Transaction.Operation, _ id: UInt64) -> Bool {
            Replica.mayPropose(Transaction(time: 0, operations: [operation]), by: NodeID(id), state)
        }
        #expect(may(bridge("x"), 2) && may(.putNode(node(2, .learner)), 2) && may(.revokeClient(client("01")), 1))
        #expect(!may(.addClient(client("01")), 2) && !may(.revokeClient(client("01")), 2))
        #expect(!may(.putKnownSecrets(KnownSecrets(node: NodeID(2), authorities: [], passwords: [])), 2))
        #expect(!may(.putNode(node(2, .learner, name: "gateway")), 2) && !may(.putNode(node(9, .voter)), 9))
        try apply([.removeNode(NodeID(2))], to: &state)
        #expect(!may(bridge("x"), 2))
    }

    @Test func `a backup has only rows of the first format, and holds the whole state`() throws {
        var state = try state()
        let key = AccessKey(name: "k", role: .viewer, secretHash: [1], created: 1, expires: 0)
        try apply([.revokeClient(client("01")), .putKey(key)], to: &state)
        let file = SnapshotFile.backup(of: state)
        let wrapper = try SnapshotFile.decodeRows(file).state
        #expect(wrapper.format == Transaction.baseFormat && wrapper.rowKeys.map(\.code) == [0, 1, 2, 6])
        let read = try SnapshotFile.decode(file).state
        #expect(SnapshotFile.encode(read) == SnapshotFile.encode(state))
        #expect(read.clients["01"]?.revoked != nil && read.keys["k"]?.createdBy == "ann")
        let outline = SnapshotFile.Outline(
            size: file.count, revision: state.topology.revision, rows: state.rowKeys.count)
        #expect(try SnapshotFile.check(file) == outline)
    }

    @Test func `a backup stays plain while the previous version may have to restore it`() throws {
        let state = try state(format: 4)
        #expect(SnapshotFile.backup(of: state) == SnapshotFile.encode(state))
    }

    @Test func `a snapshot of a later version is checked without being decoded`() throws {
        var state = try state()
        state.format = Transaction.format + 1
        for file in [SnapshotFile.encode(state), SnapshotFile.backup(of: state)] {
            #expect(throws: StoreError.self) { try SnapshotFile.decode(file) }
            #expect(try SnapshotFile.check(file).revision == state.topology.revision)
            #expect(throws: StoreError.self) { try SnapshotFile.check(file.dropLast()) }
        }
    }

    @Test func `open connections of nodes end with the trust in their authority`() async throws {
        let cluster = try await TestCluster.of(2)
        let (first, second) = (try cluster[1], try cluster[2])
        first.closeOutdatedConnections()
        #expect(wasDone(try await second.submit([bridge("before")])))
        #expect(!cluster.log.lines.contains { $0.contains("has expired") })
        first.use(try TestCluster().credentials(1))
        first.closeOutdatedConnections()
        await #expect(throws: StoreRefusal.self) { try await second.submit([bridge("shut")], timeout: .seconds(1)) }
        first.use(try cluster.credentials(1))
        #expect(wasDone(try await second.submit([bridge("after")])))
        await cluster.stopAll()
    }
}
