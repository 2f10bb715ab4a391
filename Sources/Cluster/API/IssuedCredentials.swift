// SPDX-License-Identifier: Apache-2.0
import Consensus
import Endpoints
import Store
import Topology

/// The valid credentials that a host may know: those that its node made, and those that were later created with one of them.
package struct IssuedCredentials {
    /// Each list is sorted.
    package let keys: [AccessKey]
    package let clients: [ClientRecord]
    package let tokens: [JoinToken]

    /// - Parameters:
    ///   - nodes: the IDs that the host's node has had.
    ///   - until: the time of its removal, in seconds since the Unix epoch.
    package init(by nodes: Set<NodeID>, on host: String, until: Int64 = .max, in state: ClusterState) {
        // Before command format 16, only callers at a node's socket name the host.
        func matches(_ issuers: [NodeID], author: String?, time: Int64) -> Bool {
            guard issuers.isEmpty else { return issuers.contains(where: nodes.contains) }
            return time <= until && author.flatMap { ChangeAuthor(stored: $0).origin }?.hasSuffix(" on \(host)") == true
        }
        keys = state.keys.values.filter { matches($0.issuers, author: $0.createdBy, time: $0.created) }
            .sorted { $0.name < $1.name }
        clients = state.clients.values
            .filter { $0.revoked == nil && matches($0.issuers, author: $0.issued?.caller, time: $0.issued?.time ?? 0) }
            .sorted { ($0.name, $0.serial) < ($1.name, $1.serial) }
        tokens = state.tokens.values.filter { !$0.isExhausted && $0.issuers.contains(where: nodes.contains) }
            .sorted { $0.id < $1.id }
    }

    var revocations: [Transaction.Operation] {
        keys.map { .deleteKey($0.name) } + clients.map { .revokeClient($0) } + tokens.map { .deleteToken($0.id) }
    }
}

extension NodeInterface {
    /// The operation that records this node as the maker of a new credential, and the issuers of the caller's own.
    package func noteIssuers(of credential: CredentialName, for caller: Caller) -> Transaction.Operation {
        let state = replica.state
        let inherited: [NodeID] =
            switch caller.principal {
            case .key(let name): state.keys[name]?.issuers ?? []
            case .certificate(let name):
                state.clients.values.filter { $0.name == name && $0.revoked == nil }.flatMap(\.issuers)
            default: []
            }
        return .noteIssuers(credential, [replica.id] + Set(inherited).subtracting([replica.id]).sorted())
    }
}
