// SPDX-License-Identifier: Apache-2.0
import Consensus
import Endpoints
import Founding
import Linux
import Node
import Store
import TLS
import Testing
import Topology

/// When credentials lose their rights, and which secrets removed nodes know.
@Suite struct CredentialTests {
    private var state = ClusterState()
    private let authority: AuthorityRecord

    init() throws {
        let made = try Founding.makeAuthority(ofCluster: "c").certificate
        authority = AuthorityRecord(fingerprint: "aa", certificate: try made.pem(), state: .active, notAfter: 1000)
        try apply(
            .setCluster(ClusterRecord(id: "c", name: "c")), .putAuthority(authority), .putNode(Self.node(1, .voter)),
            .putNode(Self.node(2, .voter)), .putNode(Self.node(3, .learner)))
    }

    private static func node(_ id: UInt64, _ role: NodeRecord.Role) -> NodeRecord {
        NodeRecord(
            id: NodeID(id), name: "n\(id)", role: role, peerAddress: "192.0.2.\(id):7420",
            apiAddress: "192.0.2.\(id):7421", version: "0.4.0")
    }

    private mutating func apply(_ operations: Transaction.Operation..., at time: Int64 = 0) throws {
        let command = Transaction(time: time, operations: operations).encode()
        let applied = try state.apply(Entry(term: 1, index: state.applied.index + 1, content: .command(command)))
        #expect(applied.outcome == .done(state.topology.revision))
    }

    private func role(_ credential: Credential, at now: Int64 = 10) -> AccessRole? {
        try? credential.caller(in: state, now: now).get().role
    }

    private func client(_ serial: String, cluster: String = "c", authority: String = "aa", until: Int64 = 5000)
        -> Credential
    {
        .client(
            ClientIdentity(cluster: cluster, name: "ann", role: .operator),
            CertificateValidity(serial: serial, authority: authority, notAfter: until))
    }

    @Test mutating func `a certificate counts until it expires, is revoked, or its authority ends`() throws {
        #expect(role(client("01"), at: 999) == .operator && role(client("01"), at: 1000) == nil)
        #expect(role(client("01", until: 10)) == .operator && role(client("01", until: 9)) == nil)
        #expect(role(client("01", cluster: "d")) == nil && role(client("01", authority: "bb")) == nil)
        try apply(.revokeClient(ClientRecord(serial: "01", notAfter: 5000)))
        #expect(role(client("01")) == nil && role(client("02")) == .operator)
        try apply(.deleteAuthority("aa"))
        #expect(role(client("02")) == nil)
    }

    @Test mutating func `a node reads until it is removed`() throws {
        let node = Credential.node(
            PeerIdentity(cluster: "c", node: NodeID(3)),
            CertificateValidity(serial: "03", authority: "aa", notAfter: 20))
        #expect(role(node) == .viewer && role(node, at: 21) == nil)
        try apply(.removeNode(NodeID(3)))
        #expect(role(node) == nil)
    }

    @Test mutating func `a key counts until it expires, is replaced or is deleted`() throws {
        let key = Credential.key((name: "k", secretHash: [1]))
        try apply(.putKey(AccessKey(name: "k", role: .viewer, secretHash: [1], created: 0, expires: 20)))
        #expect(role(key, at: 19) == .viewer && role(key, at: 20) == nil)
        try apply(.putKey(AccessKey(name: "k", role: .viewer, secretHash: [2], created: 0, expires: 0)))
        #expect(role(key) == nil)
        try apply(.deleteKey("k"))
        #expect(role(.key((name: "k", secretHash: [2]))) == nil)
    }

    private mutating func noteSecrets(_ id: UInt64) throws {
        try apply(.putKnownSecrets(NodeSecrets(state).known(by: try #require(state.nodes[NodeID(id)]))))
    }

    @Test mutating func `only a node that was a voter exposes the authority, until that is deleted`() throws {
        try noteSecrets(3)
        try apply(.removeNode(NodeID(3)), at: wallSeconds() + 100)
        try noteSecrets(2)
        try apply(.setRole(NodeID(2), .learner))
        #expect(NodeSecrets(state).authorityAlarm == nil)
        try noteSecrets(2)
        try apply(.removeNode(NodeID(2)))
        #expect(NodeSecrets(state).authorityAlarm?.text.contains("is known to removed nodes (n2)") == true)
        var next = authority
        next.fingerprint = "bb"
        try apply(.putAuthority(next))
        #expect(NodeSecrets(state).authorityAlarm != nil)
        try apply(.deleteAuthority("aa"))
        #expect(NodeSecrets(state).authorityAlarm == nil)
    }

    @Test mutating func `a removal without a record counts for the authorities that are older`() throws {
        try apply(.removeNode(NodeID(2)), at: wallSeconds() - 100)
        #expect(NodeSecrets(state).authorityAlarm == nil)
        try apply(.removeNode(NodeID(3)), at: wallSeconds() + 100)
        #expect(NodeSecrets(state).authorityAlarm?.text.contains("may be known to removed nodes (n3)") == true)
    }
}
