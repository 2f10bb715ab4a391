// SPDX-License-Identifier: Apache-2.0
import Linux
import NIOHTTP1
import Store
import TLS
import Wire

/// The identity behind a request.
package struct Caller: Sendable {
    /// A name for the log.
    package var name: String
    /// `nil` for an unauthenticated caller.
    package var role: AccessRole?

    package init(name: String, role: AccessRole?) { (self.name, self.role) = (name, role) }

    /// Identifies the caller by API key or client certificate.
    package static func identify(
        _ headers: HTTPHeaders, _ certificate: Certificate?, _ replica: Replica
    ) throws(APIError) -> Caller {
        // OpenStack's clients have a field of their own.
        if let header = headers.first(name: "authorization")
            ?? headers.first(name: "x-auth-token").map({ "Bearer \($0)" })
        {
            var parts = header.pieces(between: " ")
            parts.removeAll { $0.isEmpty }
            guard parts.count == 2, parts[0] == "Bearer" || parts[0].lowercased() == "bearer",
                let caller = AccessKeys.caller(parts[1], replica)
            else {
                throw APIError(401, "unauthorized", "Not authenticated", "the key is invalid or has expired")
            }
            return caller
        }
        guard let certificate else { return Caller(name: "you", role: nil) }
        let state = replica.state
        if let peer = PeerIdentity(certificate) {
            // A removed node still has its certificate, but must not get access.
            let isMember = peer.cluster == state.cluster?.id && state.nodes[peer.node] != nil
            // Nodes only read here. They propose changes over their own connections, as cluster members.
            return Caller(name: "node \(peer.node)", role: isMember ? .viewer : nil)
        }
        guard let client = ClientIdentity(certificate), client.cluster == state.cluster?.id else {
            return Caller(name: "you", role: nil)
        }
        return Caller(name: client.name, role: client.role)
    }
}

/// API keys for programs, in the form `selvage.NAME.SECRET`.
package enum AccessKeys {
    package static func text(name: String, secret: [UInt8]) -> String { "selvage.\(name).\(hexadecimal(secret))" }

    static func caller(_ text: String, _ replica: Replica) -> Caller? {
        let parts = text.pieces(between: ".")
        guard parts.count >= 3, parts[0] == "selvage" else { return nil }
        let name = parts.count == 3 ? parts[1] : parts[1..<parts.count - 1].joined(separator: ".")
        guard let key = replica.withState({ $0.keys[name] }), let secret = parts[parts.count - 1].hexadecimalBytes,
            Cryptography.areEqual(Cryptography.sha256(secret), key.secretHash),
            key.expires == 0 || key.expires > wallSeconds()
        else { return nil }
        return Caller(name: "key \(name)", role: key.role)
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
