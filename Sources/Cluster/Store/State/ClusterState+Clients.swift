// SPDX-License-Identifier: Apache-2.0
import Topology

/// Operations on the records of clients' certificates.
extension ClusterState {
    /// Records up to which certificates are issued. Revocations may add as many again, so a full table doesn't prevent
    /// them.
    package static let clientLimit = 10_000
    /// Time for which a record outlasts its certificate, in seconds. A node whose clock is behind still needs a
    /// revocation.
    static let clientRecordMargin: Int64 = 86_400

    mutating func addClient(_ client: ClientRecord, _ time: Int64, _ change: inout Change) -> Outcome? {
        dropClients(&change) { $0.notAfter < time - ClusterState.clientRecordMargin }
        // Issuing must never undo a revocation.
        guard clients[client.serial] == nil else { return refuse(client, "already exists", "issue it again") }
        guard clients.count < ClusterState.clientLimit else { return tooManyClients(client) }
        var client = client
        client.issued = .init(time: time, caller: change.caller)
        client.revoked = nil
        touch(.client(client.serial), &change)
        clients[client.serial] = client
        return nil
    }

    /// - Parameter client: the record to use if the cluster has none.
    mutating func revokeClient(_ client: ClientRecord, _ time: Int64, _ change: inout Change) -> Outcome? {
        dropClients(&change) { $0.notAfter < time - ClusterState.clientRecordMargin }
        guard clients[client.serial] != nil || clients.count < 2 * ClusterState.clientLimit else {
            return tooManyClients(client)
        }
        var record = clients[client.serial] ?? client
        record.revoked = record.revoked ?? .init(time: time, caller: change.caller)
        touch(.client(client.serial), &change)
        clients[client.serial] = record
        return nil
    }

    mutating func dropClients(_ change: inout Change, where hasEnded: (ClientRecord) -> Bool) {
        for client in clients.values where hasEnded(client) {
            touch(.client(client.serial), &change)
            clients[client.serial] = nil
        }
    }

    private func tooManyClients(_ client: ClientRecord) -> Outcome {
        refuse(
            client, "the cluster already has records of \(clients.count) client certificates",
            "wait until some expire, or invalidate all of them: selvage cluster certs --rotate")
    }

    private func refuse(_ client: ClientRecord, _ reason: String, _ remedy: String) -> Outcome {
        .failed(.refused, [Problem("certificate \(client.serial)", reason, remedy: remedy)])
    }
}
