// SPDX-License-Identifier: Apache-2.0
import API
import Answers
import Consensus
import Endpoints
import Fields
import Founding
import Store
import TLS
import Topology

/// Requests that concern certificates and secrets.
extension NodeResponder {
    /// Starts to replace the secret that encrypts flow state. ``FlowStateKeyController`` completes it.
    func rotateStateSecret(by caller: Caller) async throws {
        try await replica.barrier()
        let state = replica.state
        guard state.stateKeys.values.allSatisfy({ $0.state == .active }) else {
            throw StoreRefusal.refused(
                "the secret is already being rotated",
                "selvage state peers shows the progress; try again in a few minutes")
        }
        // The cluster accepts changes of secrets from voters only.
        guard state.nodes[replica.id]?.role == .voter else {
            throw StoreRefusal.refused("\(name) isn't a voter", "use a voter; selvage cluster list shows them")
        }
        try await stateKeys.installSecret(state, caller: caller.author)
    }

    /// Starts to replace the signing authority. ``AuthorityRotation`` completes it.
    func rotateAuthority(days: Int?, by caller: Caller) async throws {
        try await replica.barrier()
        let state = replica.state
        guard state.nodes[replica.id]?.role == .voter, try certificates.signer(state) != nil,
            let active = state.activeAuthority
        else {
            throw Certificates.noKey
        }
        let days = days ?? 7
        let now = replica.timeOfDay.now
        if days > 0 { try Certificates.checkClock(now) }
        var old = active
        for other in state.authorities.values where other.state != .active {
            let made = Founding.creation(of: try Certificate(pem: other.certificate))
            let isExposed =
                days == 0
                && state.removed.values.contains { node in
                    // Older formats don't record what a removed node knew.
                    state.knownSecrets[node.id]?.authorities.contains(other.fingerprint) ?? (node.at >= made)
                }
            if other.state == .trusted, await !isKeyKept(other) || isExposed {
                // No reachable node has its key, so it can never sign; or a removed node may have it, so it must not.
                try await submit([.deleteAuthority(other.fingerprint)], by: caller)
                continue
            }
            // A rotation that waits for clients can be brought forward. If the leader has just advanced it, storing both
            // records takes it back by that step. The old one alone would undo it.
            old.notAfter = try AuthorityRotation.end(of: active, graceDays: days, creation: made, now: now)
            if other.state == .trusted, old.notAfter < active.notAfter {
                return try await submit([.putAuthority(old), .putAuthority(other)], by: caller)
            }
            throw StoreRefusal.refused(
                "CA \(other.fingerprint.prefix(16)) is \(other.state.word): a rotation is in progress",
                "selvage cluster certs shows what it waits for")
        }
        let authority = try Founding.makeAuthority(ofCluster: state.cluster?.name ?? "", now: now)
        old.notAfter = try AuthorityRotation.end(
            of: active, graceDays: days, creation: Founding.creation(of: authority.certificate), now: now)
        try await certificates.keep(authority)
        let new = AuthorityRecord(
            fingerprint: hexadecimal(authority.certificate.fingerprint), certificate: try authority.certificate.pem(),
            state: .trusted, notAfter: authority.certificate.notAfter)
        try await submit(
            [.putAuthority(old), .putAuthority(new)] + state.ifSupported([.requireRecords(authority: new.fingerprint)]),
            by: caller)
    }

    /// Whether any node that answers has the key of an authority.
    ///
    /// - Parameter left: node that isn't considered.
    func isKeyKept(_ authority: AuthorityRecord, without left: NodeID? = nil) async -> Bool {
        if left != replica.id, certificates.hasKey(authority.fingerprint) { return true }
        for other in replica.state.nodes.values where other.id != replica.id && other.id != left {
            if (try? await rpc.call(other.id, PeerCalls.hasCAKey, authority.fingerprint)) == true { return true }
        }
        return false
    }

    func signClient(_ request: ClientCertificateRequest, by caller: Caller) async throws -> ClientCertificateAnswer {
        let state = replica.state
        guard isValidName(request.name) else {
            throw APIError(.invalid, [Problem("\"\(request.name)\"", "isn't a valid name", remedy: nameRule)])
        }
        guard let role = AccessRole(request.role) else {
            throw APIError(
                .invalid, [Problem(request.role, "isn't a role", remedy: "use viewer, tenant:NAME or operator")])
        }
        let client = ClientIdentity(cluster: identity.cluster, name: request.name, role: role)
        let certificate: Certificate
        do {
            certificate = try certificates.sign(
                CertificateRequest(pem: request.certificateRequest), client: client, days: request.days ?? 365, state,
                now: replica.timeOfDay.now)
        } catch let error as TLSError { throw APIError(422, "invalid", "Invalid object", "\(error)") }
        let signer = try state.authorities.values.first {
            try Certificate(pem: $0.certificate).hasSigned(certificate)
        }
        let record = ClientRecord(
            serial: certificate.serial, name: client.name, role: role.description,
            authority: signer?.fingerprint ?? "", notAfter: certificate.notAfter)
        let records = state.ifSupported([
            .recordFingerprint(serial: record.serial, hexadecimal(certificate.fingerprint)),
            noteIssuers(of: .client(serial: record.serial), for: caller),
        ])
        try await submit([.addClient(record)] + records, by: caller)
        caller.audit("certificate \(client.name) (\(role)) with serial \(certificate.serial) was issued")
        return ClientCertificateAnswer(
            certificate: try certificate.pem(), authorities: state.authorities.values.map(\.certificate).joined(),
            serial: certificate.serial)
    }
}
