// SPDX-License-Identifier: Apache-2.0
import Linux
import Store
import TLS
import Wire

/// The identity behind a request.
package struct Caller: Sendable {
    /// A name for errors and the log, such as `key deploy` or `certificate ann`.
    package var name: String
    /// `nil` for an unauthenticated caller.
    package var role: AccessRole?
    /// See ``HTTPClient/origin``.
    package var origin: String?

    /// The name that is stored with a change, such as `key deploy (192.0.2.7)`.
    package var author: String { origin.map { "\(name) (\($0))" } ?? name }

    package init(name: String, role: AccessRole?) { (self.name, self.role) = (name, role) }

    /// Checks a credential against the cluster's current state: keys expire or are deleted, and nodes are removed.
    package init(_ credential: Credential, _ replica: Replica) throws(APIError) {
        (name, role) = ("you", nil)
        switch credential {
        case .none: break
        case .key(let shown):
            guard let shown, let key = replica.withState({ $0.keys[shown.name] }),
                Cryptography.areEqual(shown.secretHash, key.secretHash), key.expires == 0 || key.expires > wallSeconds()
            else { throw APIError(401, "unauthorized", "Not authenticated", "the key is invalid or has expired") }
            (name, role) = ("key " + shown.name, key.role)
        case .node(let peer):
            let isMember = replica.withState { peer.cluster == $0.cluster?.id && $0.nodes[peer.node] != nil }
            // Nodes only read here. They propose changes over their own connections, as cluster members.
            (name, role) = ("node \(peer.node)", isMember ? .viewer : nil)
        case .client(let client):
            if replica.withState({ client.cluster == $0.cluster?.id }) {
                (name, role) = ("certificate " + client.name, client.role)
            }
        }
    }
}

/// The identity that a request claims, with its proof. It follows from the request alone, so a connection can keep it.
package enum Credential: Sendable {
    case none
    /// `nil` if the text isn't a key.
    case key((name: String, secretHash: [UInt8])?)
    case node(PeerIdentity)
    case client(ClientIdentity)

    /// - Parameter authorization: the header field. It takes precedence over the certificate.
    init(authorization: String?, _ certificate: Certificate?) {
        guard let authorization else {
            self =
                certificate.flatMap {
                    PeerIdentity($0).map(Credential.node) ?? ClientIdentity($0).map(Credential.client)
                }
                ?? .none
            return
        }
        let parts = authorization.pieces(between: " ").filter { !$0.isEmpty }
        self = .key(parts.count == 2 && parts[0].lowercased() == "bearer" ? AccessKeys.read(parts[1]) : nil)
    }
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
