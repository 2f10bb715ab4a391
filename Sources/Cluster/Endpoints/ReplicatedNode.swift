// SPDX-License-Identifier: Apache-2.0
import Answers
import Store
import Topology
import Wire

/// The parts of a node that requests for objects use.
package protocol ReplicatedNode: Sendable {
    var replica: Replica { get }
    /// Runs a job that may take seconds, on a thread for such jobs.
    func search<Value: Sendable>(for caller: Caller, _ job: @escaping @Sendable () throws -> Value) async throws
        -> Value
    /// The open connections of some devices, as their clients began them.
    func openConnections(in zones: Set<Tag>) -> [(zone: Tag, tuple: ConnectionTuple)]
    /// A topology with what an analysis needs of the running cluster: leases, and how hosts publish ports.
    func forAnalysis(_ topology: Topology) -> Topology
    /// Waits until every node that the leader can reach has applied a revision, including its flows.
    func wait(for revision: UInt64, seconds: Double) async -> WaitAnswer
    /// Problems of new bindings that would cut their host off. Hosts that don't answer have none.
    func bindingProblems(_ bindings: [(port: String, place: HostInterface)]) async -> [Problem]
    /// Problems of new host bridges, given by name, that a host uses itself. Hosts that don't answer have none.
    func hostBridgeProblems(_ bridges: [String: DevicePath]) async -> [Problem]
    /// Problems of hosts that can't switch their encryption. Hosts that don't answer have none.
    func encryptionProblems(_ hosts: [String: TunnelDemand]) async -> [Problem]
    /// Waits until no zone switches its encryption.
    ///
    /// - Returns: the hosts that it still waits for at the end, each with the reason.
    func waitForEncryption(until deadline: ContinuousClock.Instant) async -> [String: String]
}

extension ReplicatedNode {
    /// For a node that doesn't forward.
    package func forAnalysis(_ topology: Topology) -> Topology { topology }
    package func hostBridgeProblems(_ bridges: [String: DevicePath]) async -> [Problem] { [] }
}
