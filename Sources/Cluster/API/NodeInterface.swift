// SPDX-License-Identifier: Apache-2.0
import Answers
import Diagnosis
import Endpoints
import Fields
import Linux
import Log
import Store
import Topology

/// The operations of a node that the HTTP API uses.
package protocol NodeInterface: ReplicatedNode {
    var name: String { get }
    var reports: any ReportSource { get }
    var refusals: RefusalLog { get }
    /// Runs calls of the kernel that block, such as those that make interfaces.
    var hostThread: SerialThread { get }

    /// Sends an encoded ``NodeQuestion`` to the node of another host, and returns its response.
    func forward(_ question: [UInt8], to host: String) async throws -> [UInt8]
    /// Returns the cluster's status as seen by this node and by the leader.
    func clusterStatus() async throws -> ClusterAnswer
    /// Has the node of a host measure that host and its paths to all other nodes.
    func examine(_ host: String) async throws -> HostFacts
    /// Sends a probe to another host's port for encrypted tunnels, and tells whether one from there has arrived.
    func exchangeProbes(_ nonce: UInt64, with host: String) throws -> ProbeAnswer

    /// Whether an interface of this host leads to a machine.
    func isPresent(_ interface: String) -> Bool
    /// Makes the host's own network match the topology. Throws if that fails for a port, which has just been connected.
    func updateHost(for port: Port?) async throws
    /// The ports of this host that are published, or that its own servers have.
    func takenPorts(_ transport: PublishedPort.Transport) async throws -> [PublishedPort]
    /// The reason why a port that belongs on this host isn't bound.
    func problem(of port: PortPath) async -> String?
    /// Gives a closed interface back to its host. Returns false if it wasn't closed.
    func release(_ interface: String, on host: String) async throws -> Bool

    /// Returns the log level of a host's node, after setting it if `level` is given.
    func logLevel(of host: String, settingTo level: LogLevel?) async throws -> LogLevel

    func makeToken(_ request: TokenRequest, by caller: Caller) async throws -> TokenAnswer
    func join(_ request: JoinRequest, by caller: Caller) async throws -> JoinAnswer
    func setRole(of node: String, to role: NodeRecord.Role, force: Bool, by caller: Caller) async throws
    /// The secrets that a node has or had, which must be replaced if it is removed.
    func secrets(of node: String) async throws -> [SecretAnswer]
    /// Removes a node. Its id can't join again.
    func remove(_ node: String, force: Bool, by caller: Caller) async throws
    /// Continues the cluster without nodes that are gone for good, although they were a majority of the voters.
    func recover(without lost: [String], force: Bool, by caller: Caller) async throws -> RecoveryAnswer
    /// Transfers leadership to a voter; by default to the one with the most up-to-date log. Returns the new leader's name.
    func transferLeadership(to node: String?) async throws -> String
    /// Switches the cluster to this version's formats. After that, no node can return to an older version.
    func finishUpgrade(force: Bool, by caller: Caller) async throws -> UpgradeAnswer
    /// Replaces the key that encrypts flow state.
    func rotateStateSecret(by caller: Caller) async throws
    /// Replaces the authority that signs certificates, after clients have had some days to trust the new one.
    func rotateAuthority(days: Int?, by caller: Caller) async throws
    func signClient(_ request: ClientCertificateRequest, by caller: Caller) async throws -> ClientCertificateAnswer
    /// The reason why this node isn't ready, or `nil` if it is.
    func whyNotReady() async -> String?
}

extension NodeInterface {
    /// Commits a change of the cluster's own records, such as nodes and keys.
    package func submit(_ operations: [Transaction.Operation], by caller: Caller) async throws {
        try await replica.write(operations, by: caller.author).get()
    }
}
