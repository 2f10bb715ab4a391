// SPDX-License-Identifier: Apache-2.0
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
    /// Waits until every node that the leader can reach has applied a revision, including its flows.
    func wait(for revision: UInt64, seconds: Double) async -> WaitAnswer
    /// Problems of new bindings that would cut their host off. Hosts that don't answer, or run an older version, have none.
    func bindingProblems(_ bindings: [(port: String, place: HostInterface)]) async -> [Problem]
    /// Problems of hosts that can't switch their encryption. Hosts that don't answer have none.
    func encryptionProblems(_ hosts: [String: TunnelDemand]) async -> [Problem]
    /// Waits until no zone switches its encryption.
    ///
    /// - Returns: the hosts that it still waits for at the end, each with the reason.
    func waitForEncryption(until deadline: ContinuousClock.Instant) async -> [String: String]
}

/// Progress of a revision on the cluster's nodes.
package struct WaitAnswer: Codable, Sendable, Equatable {
    package var revision: UInt64
    /// Nodes that have applied the revision, including their flows.
    package var applied: [String] = []
    /// Reachable nodes that didn't apply the revision in time.
    package var lagging: [String] = []
    package var unreachable: [String] = []
    /// The reason for each lagging node that holds up a switch of encryption.
    package var reasons: [String: String]?

    package init(revision: UInt64) { self.revision = revision }
}

/// The result of a change.
package struct ChangeAnswer: Codable, Sendable {
    /// The topology revision after the change.
    package var revision: UInt64
    /// The nodes' progress, if the request waited.
    package var wait: WaitAnswer?
    /// The objects that a deletion with `cascade` took with it.
    package var dependents: [String]?

    package init(revision: UInt64, wait: WaitAnswer?, dependents: [String]? = nil) {
        (self.revision, self.wait, self.dependents) = (revision, wait, dependents)
    }
}
