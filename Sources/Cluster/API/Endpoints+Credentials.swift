// SPDX-License-Identifier: Apache-2.0
import Answers
import Endpoints
import Fields
import HTTP
import Linux
import Store
import TLS
import Topology
import Wire

/// Endpoints for the credentials of clients: API keys and certificates.
struct CredentialEndpoints {
    let node: any NodeInterface

    /// The longest lifetime of a client's certificate.
    static let longestCertificateDays = 825

    var all: [Endpoint] { [clients, signClient, revokeClient, keys, makeKey, deleteKey] }

    // MARK: - Certificates

    private var clients: Endpoint {
        Endpoint(
            method: .get, path: "/v1/cluster/clients", id: "list-clients", tag: "cluster",
            summary:
                "Unexpired client certificates. Those issued before version 0.4 are listed only if revoked.",
            access: .operator, parameters: [.stale],
            answers: [.init(status: 200, text: "Certificates.", schema: .array(Schemas.clientRecord))], problems: [503]
        ) { [node] call in
            let state = try await node.state(for: call)
            let now = node.replica.timeOfDay.now
            let current = state.clients.values.filter { state.end(of: $0) > now }
            return try .json(
                current.sorted { ($0.name, $0.notAfter, $0.serial) < ($1.name, $1.notAfter, $1.serial) }
                    .map { ClientAnswer($0, state) })
        }
    }

    private var revokeClient: Endpoint {
        Endpoint(
            method: .post, path: "/v1/cluster/clients/revoke", id: "revoke-client", tag: "cluster",
            summary: "Revoke a client certificate. Takes effect immediately, even on open connections.",
            access: .operator, body: .init(type: "application/json", schema: Schemas.revocationRequest),
            answers: [.init(status: 200, text: "The revoked certificate.", schema: Schemas.clientRecord)],
            problems: [409, 422, 503]
        ) { [node] call in
            let record = try Self.record(for: try call.decode(), in: try await node.state(for: call))
            try await node.submit([.revokeClient(record)], by: call.caller)
            let state = node.replica.state
            let revoked = state.clients[record.serial] ?? record
            let name = revoked.name.isEmpty ? "" : revoked.name + " "
            call.caller.audit("certificate \(name)with serial \(record.serial) was revoked")
            return try .json(ClientAnswer(revoked, state))
        }
    }

    /// Describes the certificate to revoke, as far as the request tells.
    private static func record(for request: RevocationRequest, in state: ClusterState) throws(APIError) -> ClientRecord
    {
        let record: ClientRecord
        switch (request.serial, request.certificate) {
        case (let text?, nil):
            guard let serial = ClientRecord.serial(from: text) else {
                throw .invalid(
                    "serial", "isn't a number of up to 40 hexadecimal digits", "selvage cluster certs lists serials")
            }
            // During a rotation, either authority may have signed it.
            let authority = state.authorities.count == 1 ? state.authorities.keys.first : nil
            record = ClientRecord(
                serial: serial, authority: authority ?? "",
                notAfter: wallSeconds() + Int64(longestCertificateDays) * 86_400)
        case (nil, let pem?): record = try Self.record(ofPEM: pem, in: state)
        default: throw .invalid("request", "needs either serial or certificate", "send one of them")
        }
        if let owner = state.nodes.values.first(where: { $0.certificate.serial == record.serial }) {
            throw .invalid(
                "certificate \(record.serial)", "belongs to node \(owner.name)",
                "remove the node: selvage cluster remove \(owner.name)")
        }
        return record
    }

    private static func record(ofPEM pem: String, in state: ClusterState) throws(APIError) -> ClientRecord {
        guard let certificate = try? Certificate(pem: pem), let client = ClientIdentity(certificate) else {
            throw .invalid(
                "certificate", "isn't a client certificate", "use the file NAME.crt; to revoke a node, remove it")
        }
        let signer = state.authorities.values.first {
            (try? Certificate(pem: $0.certificate))?.hasSigned(certificate) == true
        }
        guard let signer else {
            throw .invalid(
                "certificate \(certificate.serial)", "wasn't signed by this cluster's CA",
                "nothing to do here: this cluster refuses it already")
        }
        return ClientRecord(
            serial: certificate.serial, name: printable(client.name, limit: 64), role: client.role.description,
            authority: signer.fingerprint, notAfter: certificate.notAfter)
    }

    private var signClient: Endpoint {
        Endpoint(
            method: .post, path: "/v1/cluster/clients", id: "sign-client", tag: "cluster",
            summary: "Create a certificate for a client of this API.", access: .operator,
            body: .init(type: "application/json", schema: Schemas.clientRequest),
            answers: [.init(status: 201, text: "The certificate.", schema: Schemas.client)],
            problems: [409, 422, 502, 503]
        ) { [node] call in try .json(try await node.signClient(try call.decode(), by: call.caller), status: 201) }
    }

    // MARK: - Keys

    private static func answer(_ key: AccessKey, _ text: String? = nil) -> KeyAnswer {
        var answer = KeyAnswer(
            name: key.name, role: key.role.description, created: rfc3339(key.created), createdBy: key.createdBy,
            lastUsed: key.lastUsed.map(rfc3339),
            expires: key.expires == 0 ? nil : rfc3339(key.expires), key: text)
        if key.expires > 0 { answer.days = Int(max(1, (key.expires - key.created) / 86_400)) }
        return answer
    }

    private var keys: Endpoint {
        Endpoint(
            method: .get, path: "/v1/cluster/keys", id: "list-keys", tag: "cluster",
            summary: "API keys, without their secrets.", access: .operator, parameters: [.stale],
            answers: [.init(status: 200, text: "Keys.", schema: .array(Schemas.key))], problems: [503]
        ) { [node] call in
            let state = try await node.state(for: call)
            return try .json(state.keys.values.sorted { $0.name < $1.name }.map { Self.answer($0) })
        }
    }

    private var makeKey: Endpoint {
        Endpoint(
            method: .post, path: "/v1/cluster/keys", id: "create-key", tag: "cluster",
            summary: "Create an API key, or replace the secret of an existing one.", access: .operator,
            body: .init(type: "application/json", schema: Schemas.keyRequest),
            answers: [.init(status: 201, text: "The key.", schema: Schemas.key)], problems: [422, 503]
        ) { [node] call in
            let request: KeyRequest = try call.decode()
            guard isValidName(request.name) else {
                throw APIError.invalid(request.name, "isn't a valid name", nameRule)
            }
            guard let role = AccessRole(request.role) else {
                throw APIError.invalid(
                    request.name, "role is \"\(request.role)\"", "use viewer, tenant:NAME or operator")
            }
            let secret = Cryptography.random(24)
            let now = node.replica.timeOfDay.now
            let key = AccessKey(
                name: request.name, role: role, secretHash: Cryptography.sha256(secret), created: now,
                expires: request.days.map { now + Int64($0) * 86_400 } ?? 0)
            let state = try await node.state(for: call)
            let exists = state.keys[key.name] != nil
            let issuers = state.ifSupported([node.noteIssuers(of: .key(key.name), for: call.caller)])
            try await node.submit([.putKey(key)] + issuers, by: call.caller)
            call.caller.audit("key \(key.name) (\(role)) was \(exists ? "replaced" : "created")")
            let text = AccessKeys.text(name: key.name, secret: secret)
            var answer = Self.answer(key, text)
            answer.createdBy = node.replica.withState { $0.keys[key.name]?.createdBy }
            answer.replaced = exists
            return try .json(answer, status: 201)
        }
    }

    private var deleteKey: Endpoint {
        Endpoint(
            method: .delete, path: "/v1/cluster/keys/{name}", id: "delete-key", tag: "cluster",
            summary: "Delete an API key.", access: .operator, parameters: [.path("name", "The key's name.")],
            answers: [.init(status: 204, text: "Deleted.")], problems: [404, 503]
        ) { [node] call in
            try await node.submit([.deleteKey(call.part("name"))], by: call.caller)
            call.caller.audit("key \(call.part("name")) was deleted")
            return .empty
        }
    }
}

extension ClusterState {
    /// The time at which a client's certificate or its authority ends, in seconds since the Unix epoch.
    fileprivate func end(of client: ClientRecord) -> Int64 {
        min(client.notAfter, authorities[client.authority]?.notAfter ?? .max)
    }
}

extension ClientAnswer {
    fileprivate init(_ record: ClientRecord, _ state: ClusterState) {
        self.init(
            serial: record.serial, name: record.name.isEmpty ? nil : record.name,
            role: record.role.isEmpty ? nil : record.role, expires: rfc3339(state.end(of: record)),
            issued: record.issued.map { rfc3339($0.time) }, issuedBy: record.issued?.caller,
            revoked: record.revoked.map { rfc3339($0.time) }, revokedBy: record.revoked?.caller)
    }
}
