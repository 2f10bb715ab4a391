// SPDX-License-Identifier: Apache-2.0
import HTTP
import Store
import TLS
import Topology
import Wire

/// The identity behind a request.
package struct Caller: Sendable {
    package var principal: Principal
    /// `nil` for an unauthenticated caller.
    package var role: AccessRole?
    /// See ``HTTPClient/origin``.
    package var origin: String?
    /// The node's host, for a caller at its socket.
    private var host: String?

    /// Anyone who reaches the port of `--metrics-port`.
    package static let metricsPort = Caller(.other("the metrics port"), role: .viewer)

    /// A name for errors and the log, such as `key deploy` or `certificate ann`.
    package var name: String { principal.description }

    /// The name that is stored with a change, such as `key deploy (192.0.2.7)`.
    package var author: String {
        let suffix = host.map { " on " + $0 } ?? ""
        return ChangeAuthor(principal, origin: origin.map { $0 + suffix }).description
    }

    package init(_ principal: Principal, role: AccessRole?, host: String? = nil) {
        (self.principal, self.role, self.host) = (principal, role, host)
    }

    /// Checks a credential against the cluster's current state.
    package init(_ credential: Credential, _ replica: Replica) throws(APIError) {
        let now = replica.timeOfDay.now
        self = try replica.withState { credential.caller(in: $0, now: now) }.get()
    }
}

/// The identity that a request claims, with its proof. It follows from the request alone, so a connection can keep it.
package enum Credential: Sendable {
    case none
    /// `nil` if the text isn't a key.
    case key((name: String, secretHash: [UInt8])?)
    case node(PeerIdentity, CertificateValidity)
    case client(ClientIdentity, CertificateValidity)

    package init(key: String) { self = .key(AccessKeys.read(key)) }

    /// - Parameter authorization: the header field. It takes precedence over the certificate.
    init(authorization: String?, _ client: HTTPClient) {
        if let authorization {
            let parts = authorization.pieces(between: " ").filter { !$0.isEmpty }
            self = .key(parts.count == 2 && parts[0].lowercased() == "bearer" ? AccessKeys.read(parts[1]) : nil)
        } else if let certificate = client.certificate {
            let validity = CertificateValidity(certificate, signedBy: client.authority)
            self =
                PeerIdentity(certificate).map { .node($0, validity) }
                ?? ClientIdentity(certificate).map { .client($0, validity) } ?? .none
        } else {
            self = .none
        }
    }

    /// The claimed identity, for the log. It has text from outside, but no secret.
    package var claim: String {
        switch self {
        case .none: "a client without credentials"
        case .key(let shown): shown.map { "key " + printable($0.name, limit: 64) } ?? "a malformed key"
        case .node(let peer, _): "node \(peer.node)"
        case .client(let client, let validity): "certificate \(client.name) with serial \(validity.serial)"
        }
    }

    /// The caller that this credential stands for at one moment. Every request checks that anew: keys and certificates
    /// expire or are withdrawn, authorities end, and nodes are removed.
    ///
    /// - Parameter now: seconds since the Unix epoch.
    package func caller(in state: borrowing ClusterState, now: Int64) -> Result<Caller, APIError> {
        switch self {
        case .none: return .success(Caller(.other("you"), role: nil))
        case .key(let shown):
            guard let shown, let key = state.keys[shown.name], Cryptography.areEqual(shown.secretHash, key.secretHash),
                key.expires == 0 || key.expires > now
            else { return .failure(.unauthorized("the key is invalid or has expired")) }
            return .success(Caller(.key(shown.name), role: key.role))
        case .node(let peer, let validity):
            if let problem = Self.problem(of: validity, peer.cluster, state, now) { return .failure(problem) }
            guard let node = state.nodes[peer.node] else {
                return .failure(.unauthorized("node \(peer.node) isn't a member of this cluster: join it first"))
            }
            if state.isExposed(validity.authority), state.nodeKeys[node.id]?.contains(validity.keyHash) != true {
                return .failure(.unrecorded)
            }
            // Nodes only read here. They propose changes over their own connections, as cluster members.
            return .success(Caller(.node(node.name), role: .viewer))
        case .client(let client, let validity):
            if let problem = Self.problem(of: validity, client.cluster, state, now) { return .failure(problem) }
            // Whoever has the CA's key can choose any serial, so only the fingerprint counts.
            if state.isExposed(validity.authority), state.clients[validity.serial]?.fingerprint != validity.fingerprint
            {
                return .failure(.unrecorded)
            }
            return .success(Caller(.certificate(client.name), role: client.role))
        }
    }

    private static func problem(
        of certificate: CertificateValidity, _ cluster: String, _ state: borrowing ClusterState, _ now: Int64
    ) -> APIError? {
        let reason: String
        if cluster != state.cluster?.id {
            reason = "is for another cluster"
        } else if certificate.notAfter < now {
            reason = "has expired"
        } else if (state.authorities[certificate.authority]?.notAfter ?? .min) <= now {
            reason = "was issued by a CA that is no longer trusted"
        } else if state.clients[certificate.serial]?.revoked != nil {
            reason = "was revoked"
        } else {
            return nil
        }
        return .unauthorized("the certificate \(reason): ask an operator for a new one")
    }
}

extension APIError {
    package static func unauthorized(_ detail: String) -> APIError {
        .init(401, "unauthorized", "Not authenticated", detail)
    }

    fileprivate static let unrecorded = unauthorized(
        "the cluster has no record of the certificate, and a former voter has its CA's key: ask an operator for a new one"
    )

    static let lagging = APIError(
        503, "no-quorum", "This node is behind",
        "this node lacks recent changes, so it can't check credentials: use another node, or run selvage status on its host"
    )

    /// The error for a request or stream whose credential was valid at its start.
    package static let credentialEnded = unauthorized(
        "the key or certificate is no longer valid, or this node has fallen too far behind to tell")
}

/// API keys for programs, in the form `selvage.NAME.SECRET`.
package enum AccessKeys {
    package static func text(name: String, secret: [UInt8]) -> String { "selvage.\(name).\(hexadecimal(secret))" }

    fileprivate static func read(_ text: String) -> (name: String, secretHash: [UInt8])? {
        let parts = text.pieces(between: ".")
        guard parts.count >= 3, parts[0] == "selvage", let secret = parts[parts.count - 1].hexadecimalBytes else {
            return nil
        }
        return (parts[1..<parts.count - 1].joined(separator: "."), Cryptography.sha256(secret))
    }
}

/// The identity and role in a client's certificate.
package struct ClientIdentity: Sendable, Equatable {
    package var cluster: String
    package var name: String
    package var role: AccessRole

    package init(cluster: String, name: String, role: AccessRole) {
        self.cluster = cluster
        self.name = name
        self.role = role
    }

    /// The URI in the certificate: `selvage://CLUSTER/client/NAME/ROLE`.
    package var uri: String { "selvage://\(cluster)/client/\(name)/\(role)" }

    package init?(_ certificate: Certificate) {
        for uri in certificate.uris where uri.hasPrefix("selvage://") {
            let parts = uri.dropFirst(10).split(separator: "/", omittingEmptySubsequences: false)
            guard parts.count == 4, parts[1] == "client", let role = AccessRole(String(parts[3])) else { continue }
            self.init(cluster: String(parts[0]), name: String(parts[2]), role: role)
            return
        }
        return nil
    }
}
