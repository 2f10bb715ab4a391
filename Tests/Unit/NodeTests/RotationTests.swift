// SPDX-License-Identifier: Apache-2.0
import Consensus
import Founding
import Node
import Store
import TLS
import Testing
import Topology

private let today: Int64 = 1_800_000_000
private let day: Int64 = 86_400
private let year = 365 * day

extension ClusterState {
    /// Voters 1 and 2, and learners 3 and 4.
    fileprivate static func ofFour() throws -> ClusterState {
        var state = ClusterState()
        try state.propose(.setCluster(ClusterRecord(id: "c", name: "c")))
        for id in UInt64(1)...4 {
            try state.propose(
                .putNode(
                    NodeRecord(
                        id: NodeID(id), name: "n\(id)", role: id < 3 ? .voter : .learner,
                        peerAddress: "192.0.2.\(id):7420", apiAddress: "192.0.2.\(id):7421", version: "0.4.0")))
        }
        return state
    }

    fileprivate mutating func propose(_ operations: Transaction.Operation..., at now: Int64 = today) throws {
        let command = dated(operations, now: now).encode()
        let result = try apply(Entry(term: 1, index: applied.index + 1, content: .command(command)))
        #expect(result.outcome == .done(topology.revision))
    }
}

@Suite struct AuthorityRotationTests {
    private var state: ClusterState
    private var rotation = AuthorityRotation()
    private let ready = Dictionary(
        uniqueKeysWithValues: (UInt64(1)...4).map {
            (NodeID($0), AuthorityRotation.Answer(trusts: true, hasKey: $0 < 3))
        })

    init() throws {
        state = try .ofFour()
        try state.propose(.putAuthority(try Self.authority("old", .active, made: today - year)))
    }

    private static func authority(_ name: String, _ stage: AuthorityRecord.State, made: Int64) throws -> AuthorityRecord
    {
        let certificate = try Founding.makeAuthority(ofCluster: "c", now: made).certificate
        return AuthorityRecord(
            fingerprint: name, certificate: try certificate.pem(), state: stage, notAfter: certificate.notAfter)
    }

    private mutating func begin(graceDays: Int, at now: Int64 = today) throws {
        var old = try #require(state.activeAuthority)
        old.notAfter = try AuthorityRotation.end(of: old, graceDays: graceDays, creation: now, now: now)
        try state.propose(.putAuthority(old), .putAuthority(try Self.authority("new", .trusted, made: now)))
    }

    private mutating func step(at time: Int64, uptime: Int64, _ answers: [NodeID: AuthorityRotation.Answer]? = nil)
        throws
        -> AuthorityRotation.Step
    {
        try rotation.next(state, answers: answers, now: Moment(time: time, uptime: uptime))
    }

    @Test mutating func `the new authority signs when all trust it, and the old one goes when nobody uses it`() throws {
        #expect(try step(at: today, uptime: 0) == .wait)
        try begin(graceDays: 0)
        #expect(try step(at: today, uptime: 0) == .ask("new"))
        let lacking: [(UInt64, AuthorityRotation.Answer?)] = [
            (4, nil), (3, .init(trusts: false, hasKey: false)), (2, .init(trusts: true, hasKey: false)),
        ]
        for (id, answer) in lacking {
            var answers = ready
            answers[NodeID(id)] = answer
            #expect(try step(at: today, uptime: 0, answers) == .wait)
        }
        var active = try #require(state.authorities["new"])
        active.state = .active
        #expect(try step(at: today, uptime: 0, ready) == .activate(active))
        try state.propose(.putAuthority(active))
        for var node in state.nodes.values {
            #expect(try step(at: today, uptime: 0) == .wait)
            node.certificate.authority = "new"
            try state.propose(.putNode(node))
        }
        #expect(try step(at: today, uptime: 0) == .delete("old"))
    }

    @Test mutating func `no jump of the clocks shortens or prolongs the grace time`() throws {
        try begin(graceDays: 7)
        #expect(try step(at: today, uptime: 0) == .wait)
        #expect(try step(at: today + 20 * year, uptime: 7 * day - 1) == .wait)
        #expect(try step(at: today - 20 * year, uptime: 7 * day) == .ask("new"))
    }

    @Test mutating func `a node that starts meanwhile waits for the rest`() throws {
        try begin(graceDays: 7)
        #expect(try step(at: today + 5 * day, uptime: 0) == .wait)
        #expect(try step(at: today + 7 * day - 1, uptime: 2 * day) == .wait)
        #expect(try step(at: today + 7 * day, uptime: 2 * day) == .ask("new"))
    }

    @Test mutating func `a node that starts after the grace time waits an hour, because its clock may be ahead`() throws
    {
        try begin(graceDays: 7)
        #expect(try step(at: today + year, uptime: 0) == .wait)
        #expect(try step(at: today + 3600, uptime: 3600) == .wait)
        #expect(try step(at: today + year, uptime: 3600) == .ask("new"))
    }

    @Test mutating func `a rotation that is brought forward waits for no clock`() throws {
        try begin(graceDays: 7)
        #expect(try step(at: today, uptime: 0) == .wait)
        var old = try #require(state.activeAuthority)
        old.notAfter = try AuthorityRotation.end(of: old, graceDays: 0, creation: today, now: today + day)
        try state.propose(.putAuthority(old))
        #expect(try step(at: today - year, uptime: 1) == .ask("new"))
    }

    @Test mutating func `an authority that has expired gets no grace time`() throws {
        try begin(graceDays: 7, at: today + 11 * year)
        #expect(try step(at: today + 11 * year, uptime: 0) == .ask("new"))
    }

    @Test mutating func `a revocation outlasts a certificate that is issued while the clocks are ahead`() throws {
        try state.propose(.addClient(ClientRecord(serial: "01", notAfter: today + day)))
        try state.propose(.revokeClient(ClientRecord(serial: "02", notAfter: today + day)))
        try state.propose(.revokeClient(ClientRecord(serial: "03", notAfter: today + day)))
        try state.propose(.addClient(ClientRecord(serial: "04", notAfter: today + 3 * year)), at: today + 2 * year)
        #expect(state.clients.mapValues { $0.revoked?.time } == ["02": today, "03": today, "04": nil])
    }
}

@Suite struct SecretRotationTests {
    private var state: ClusterState
    private var rotation = SecretRotation()
    private var own: Set<String> = ["a", "b"]

    init() throws { state = try .ofFour() }

    private mutating func install(_ fingerprint: String, at now: Int64 = today) throws {
        let record = try #require(SecretRotation.record(fingerprint, in: state, now: now))
        try state.propose(.putStateKey(record))
    }

    /// - Parameter answers: of nodes 2, 3 and so on.
    private mutating func step(uptime: Int64, _ answers: [Bool]? = nil) -> SecretRotation.Step {
        let byNode = answers.map { Dictionary(uniqueKeysWithValues: zip((UInt64(2)...4).map { NodeID($0) }, $0)) }
        return rotation.next(state, own: own, answers: byNode, now: Moment(time: today, uptime: uptime))
    }

    private mutating func activate(uptime: Int64, _ answers: [Bool]) throws {
        guard case .activate(let record) = step(uptime: uptime, answers) else {
            Issue.record("the secret doesn't become active")
            return
        }
        try state.propose(.putStateKey(record))
    }

    @Test(arguments: [-20 * year, 0, 20 * year])
    mutating func `a secret is replaced in the same time, whatever the clock showed`(_ shift: Int64) throws {
        #expect(step(uptime: 0) == .install)
        try install("a")
        #expect(step(uptime: 0) == .wait)
        try install("b", at: today + shift)
        #expect(step(uptime: 0) == .ask("b"))
        #expect(step(uptime: 30, [true, true]) == .wait)
        try activate(uptime: 31, [true, true])
        #expect(step(uptime: 40) == .wait)
        #expect(step(uptime: 160) == .wait)
        #expect(step(uptime: 161) == .delete(1))
    }

    @Test(arguments: [-20 * year, 0, 20 * year])
    mutating func `a removal replaces the secret once, whatever the clock showed`(_ shift: Int64) throws {
        try install("a")
        try state.propose(.removeNode(NodeID(4)), at: today + shift)
        #expect(step(uptime: 0) == .install)
        try install("b")
        try activate(uptime: 0, [true, true])
        try state.propose(.deleteStateKey(1))
        #expect(step(uptime: 0) == .wait)
        try state.propose(.removeNode(NodeID(3)))
        #expect(step(uptime: 0) == .install)
    }

    @Test mutating func `a secret that nobody has is given up`() throws {
        try install("lost")
        #expect(step(uptime: 0) == .ask("lost"))
        #expect(step(uptime: 0, [false, false]) == .wait)
        #expect(step(uptime: 0, [false, false, true]) == .wait)
        #expect(step(uptime: 0, [false, false, false]) == .install)
        try install("lost too")
        #expect(step(uptime: 0) == .wait)
        #expect(step(uptime: 31) == .delete(2))
    }

    @Test mutating func `numbers ascend, and begin again after the last`() throws {
        for (used, next) in [(UInt8(7), UInt8(8)), (255, 1)] {
            try state.propose(
                .putStateKey(StateKeyRecord(number: used, fingerprint: "\(used)", state: .active, since: 0)))
            #expect(SecretRotation.record("a", in: state, now: today)?.number == next)
        }
    }
}
